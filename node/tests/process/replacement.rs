//! Tests the replacement of members that have lost their data, both automatic and triggered by the operator.

use std::path::{Path, PathBuf};

use crate::{
    harness::{Cluster, builder},
    member::eventually,
    quarantine::{damage_log, restart_damaged},
};

fn self_replacing() -> Cluster {
    Cluster::start_with(builder(3).env("KVNODE_SELF_REPLACE", "true"))
}

fn identity(cluster: &Cluster, index: usize) -> Option<serde_json::Value> {
    let text = std::fs::read(cluster.members[index].data.join("identity.json")).ok()?;
    serde_json::from_slice(&text).ok()
}

fn id(cluster: &Cluster, index: usize) -> String {
    identity(cluster, index).expect("an identity")["memberId"]
        .as_str()
        .expect("text")
        .to_owned()
}

/// Lists the moved-aside directories whose names start with `prefix`.
pub fn moved_aside(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let items = std::fs::read_dir(directory).expect("the directory");
    let paths = items.map(|item| item.expect("an item").path());
    paths
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix)))
        .collect()
}

/// Waits until the member is a voter under a new id and `old_id` has left the group. Returns the new id.
fn wait_replaced(cluster: &Cluster, index: usize, old_id: &str) -> String {
    eventually("a replaced member", || {
        let found = identity(cluster, index)?;
        let id = found["memberId"].as_str()?.to_owned();
        let settled = id != old_id && found.get("replaces").is_none_or(serde_json::Value::is_null);
        if !settled || !cluster.members[index].is_ready() {
            return None;
        }
        let voters = cluster.wait_for_voters(index, 3);
        (voters.iter().any(|voter| *voter == id) && !voters.iter().any(|voter| voter == old_id)).then_some(id)
    })
}

#[test]
#[ignore = "slow"]
fn damaged_member_is_replaced_automatically() {
    let mut cluster = self_replacing();
    cluster.write(&[0, 1, 2], 20);
    let victim = (cluster.leader() + 1) % 3;
    let others: Vec<usize> = (0..3).filter(|index| *index != victim).collect();
    let old = id(&cluster, victim);
    restart_damaged(&mut cluster, victim);
    cluster.write(&others, 10);

    wait_replaced(&cluster, victim, &old);
    cluster.write(&[victim], 5);
    cluster.assert_written(victim);
    assert_eq!(moved_aside(&cluster.members[victim].data, "damaged-").len(), 1);

    // The new member counts towards the quorum: with another member down, the remaining two accept writes.
    cluster.kill(others[0]);
    cluster.write(&[victim, others[1]], 5);
    cluster.spawn_ready(others[0], &[]);
    cluster.assert_written(others[0]);
}

#[test]
fn member_with_empty_volume_replaces_its_former_self() {
    let mut cluster = self_replacing();
    cluster.write(&[0, 1, 2], 20);
    // Member 0 has `--bootstrap`, and must not form a second group.
    for victim in [0, 2] {
        let old = id(&cluster, victim);
        cluster.kill(victim);
        std::fs::remove_dir_all(&cluster.members[victim].data).expect("removed");
        cluster.spawn(victim, &[]);
        wait_replaced(&cluster, victim, &old);
        cluster.assert_written(victim);
    }
}

/// Simulates a rolling restart of an in-memory cluster. Each member returns empty, and the next one stops as soon as `/readyz` succeeds,
/// which is all that a node drain waits for.
#[test]
#[ignore = "slow"]
fn rolling_data_loss_loses_no_writes() {
    let mut cluster = self_replacing();
    for victim in [0, 1, 2] {
        cluster.write(&[0, 1, 2], 20);
        let old = id(&cluster, victim);
        cluster.terminate(victim);
        std::fs::remove_dir_all(&cluster.members[victim].data).expect("removed");
        let others: Vec<usize> = (0..3).filter(|index| *index != victim).collect();
        cluster.write(&others, 20);
        cluster.spawn_ready(victim, &[]);
        assert_ne!(id(&cluster, victim), old, "it has lost its vote, so it needs a new id");
    }
    for index in 0..3 {
        cluster.assert_written(index);
    }
}

/// Kills the member after each step of its replacement.
#[test]
fn replacement_resumes_after_crashes() {
    let mut cluster = self_replacing();
    cluster.write(&[0, 1, 2], 20);
    let victim = (cluster.leader() + 1) % 3;
    let old = id(&cluster, victim);
    cluster.assert_written(victim);
    cluster.kill(victim);
    damage_log(&cluster.members[victim].data);
    let directory = cluster.members[victim].data.clone();
    // Each run is killed as soon as it completes one more step.
    let steps: [fn(&Path) -> bool; 3] = [
        |directory| directory.join("aside.json").exists() || !moved_aside(directory, "damaged-").is_empty(),
        |directory| std::fs::read_to_string(directory.join("identity.json")).is_ok_and(|text| text.contains("replaces")),
        |directory| directory.join("members.json").exists(),
    ];
    for step in steps {
        cluster.spawn(victim, &[]);
        eventually("a step of the replacement", || step(&directory).then_some(()));
        cluster.kill(victim);
    }
    cluster.spawn(victim, &[]);
    wait_replaced(&cluster, victim, &old);
    cluster.assert_written(victim);
}

/// Without `selfReplace` a member never discards its own data, and the operator's release needs the leader's permission.
#[test]
fn operator_release_requires_all_other_voters() {
    let mut cluster = Cluster::start();
    cluster.write(&[0, 1, 2], 20);
    let not_quarantined = cluster.admin(0, "POST", "/admin/release", None);
    assert_eq!(not_quarantined.status, 409, "{not_quarantined:?}");
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let old = id(&cluster, victim);
    restart_damaged(&mut cluster, victim);
    cluster.wait_for_report(victim, |report| report["state"] == "Quarantined");

    // While another voter is down, no copy of the data can be spared.
    cluster.kill(other);
    let refused = cluster.admin(victim, "POST", "/admin/release", None);
    refused.assert_refused(409, "conflict");
    assert_eq!(id(&cluster, victim), old);
    assert!(moved_aside(&cluster.members[victim].data, "damaged-").is_empty());

    cluster.spawn_ready(other, &[]);
    let released = eventually("the release", || {
        Some(cluster.admin(victim, "POST", "/admin/release", None)).filter(|response| response.status == 200)
    });
    let new = wait_replaced(&cluster, victim, &old);
    assert_eq!(released.json()["id"], new);
    cluster.assert_written(victim);
}

#[test]
fn member_removed_while_down_restarts_as_new_member() {
    let mut cluster = Cluster::start();
    cluster.write(&[0, 1, 2], 5);
    let victim = (cluster.leader() + 1) % 3;
    let others: Vec<usize> = (0..3).filter(|index| *index != victim).collect();
    let old = id(&cluster, victim);
    cluster.kill(victim);
    cluster.admin_until_done(others[0], "DELETE", &format!("/admin/members/{old}"), None);
    cluster.spawn(victim, &[]);
    let report = cluster.wait_for_report(victim, |report| report["state"] == "Blank" && report["id"] != old);
    assert_eq!(report["id"], id(&cluster, victim));
    assert_eq!(moved_aside(&cluster.members[victim].data, "removed-").len(), 1);
    cluster.assert_written(others[0]);
}

/// A named way to damage a member's files.
type Damage = (&'static str, fn(&Path));

fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let items = std::fs::read_dir(directory).expect("the directory");
    let mut paths: Vec<PathBuf> = items.map(|item| item.expect("an item").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    paths
}

fn edit_file(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).expect("the file");
    change(&mut bytes);
    std::fs::write(path, bytes).expect("written");
}

fn empty_dir(directory: &Path) {
    std::fs::remove_dir_all(directory).expect("removed");
    std::fs::create_dir(directory).expect("made");
}

/// Damage that requires replacing the member.
const FATAL_DAMAGE: &[Damage] = &[
    ("both marks are zeroed", |path| {
        let segments = files(&path.join("raft"), "seg");
        edit_file(segments.last().expect("a segment"), |bytes| bytes[4096..12288].fill(0));
    }),
    ("the newest segment is cut off", |path| {
        let segments = files(&path.join("raft"), "seg");
        edit_file(segments.last().expect("a segment"), |bytes| bytes.truncate(12288 + 400));
    }),
    ("the log is gone", |path| empty_dir(&path.join("raft"))),
    ("log and state machine are gone", |path| {
        empty_dir(&path.join("raft"));
        empty_dir(&path.join("sm"));
    }),
    ("a digit of the id is flipped", |path| {
        edit_file(&path.join("identity.json"), |bytes| {
            let text = String::from_utf8(bytes.clone()).expect("text");
            let offset = text.find("memberId").expect("the field") + "memberId\": \"".len();
            bytes[offset] ^= 1;
        });
    }),
];

/// Damage that the member recovers from under the same id.
const RECOVERABLE_DAMAGE: &[Damage] = &[
    ("the state machine is gone: the log has everything", |path| {
        empty_dir(&path.join("sm"))
    }),
    ("CURRENT is empty", |path| edit_file(&path.join("sm/CURRENT"), Vec::clear)),
    ("spare segments hold nonsense", |path| {
        for spare in files(&path.join("raft"), "spare") {
            edit_file(&spare, |bytes| bytes[4096..8192].fill(0xa5));
        }
    }),
];

#[test]
fn damage_to_one_member_loses_no_writes() {
    let mut cluster = self_replacing();
    cluster.write(&[0, 1, 2], 20);
    for (round, (name, damage)) in FATAL_DAMAGE.iter().chain(RECOVERABLE_DAMAGE).enumerate() {
        let victim = round % 3;
        let others: Vec<usize> = (0..3).filter(|index| *index != victim).collect();
        let old = id(&cluster, victim);
        cluster.assert_written(victim);
        cluster.kill(victim);
        damage(&cluster.members[victim].data);
        cluster.spawn(victim, &[]);
        cluster.write(&others, 3);
        if round < FATAL_DAMAGE.len() {
            wait_replaced(&cluster, victim, &old);
        } else {
            cluster.wait_ready(victim);
            assert_eq!(id(&cluster, victim), old, "{name}");
        }
        cluster.write(&[victim], 3);
        cluster.assert_written(victim);
        cluster.wait_for_voters(victim, 3);
    }
}
