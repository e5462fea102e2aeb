//! Tests growing, repairing, shrinking and rebuilding a group of processes, through the admin port or with a join token.

use kvfleet_harness::wait::Progress;
use serde_json::{Value, json};

use crate::{
    harness::{Cluster, Port, builder},
    member::{eventually, kvnode},
    replacement::moved_aside,
};

impl Cluster {
    fn id(&self, index: usize) -> String {
        self.report(index)["id"].as_str().expect("an id").to_owned()
    }

    /// Waits until the member reports that it is blank, and returns its id.
    fn wait_blank(&self, index: usize) -> String {
        let report = self.wait_for_report(index, |report| report["state"] == "Blank");
        report["id"].as_str().expect("an id").to_owned()
    }

    fn new_member(&self, index: usize, id: &str) -> Value {
        json!({"id": id, "name": self.members[index].name, "peer": self.address(index, Port::Peer).to_string()})
    }

    fn add_voter(&mut self, leader: usize, index: usize) {
        let id = self.wait_blank(index);
        self.admin_until_done(leader, "POST", "/admin/members", Some(&self.new_member(index, &id)));
        self.admin_until_done(leader, "POST", &format!("/admin/members/{id}/promote"), None);
        self.wait_ready(index);
    }
}

#[test]
fn group_grows_replaces_a_member_and_shrinks() {
    // A member notices its removal only after two election timeouts, so this test keeps the default one.
    let mut cluster = Cluster::with_founders(builder(3), 1);
    let progress = &Progress::default();

    // Grow from one voter to three.
    for index in [1, 2] {
        cluster.spawn(index, &[]);
        let id = cluster.wait_blank(index);
        let early = cluster.admin(0, "POST", &format!("/admin/members/{id}/promote"), None);
        early.assert_refused(409, "conflict");
        let added = cluster.admin_until_done(0, "POST", "/admin/members", Some(&cluster.new_member(index, &id)));
        assert!(added["note"].as_str().is_some_and(|note| note.contains("learner")), "{added}");
        let promoted = cluster.admin_until_done(index, "POST", &format!("/admin/members/{id}/promote"), None);
        let voters = index + 1;
        let note = promoted["note"].as_str();
        assert_eq!(note.is_some(), voters == 2, "an even number of voters produces a note: {promoted}");
        cluster.wait_ready(index);
    }
    cluster.wait_for_voters(0, 3);

    let written = std::thread::scope(|scope| {
        let load = progress.stop_on_drop();
        let port = cluster.address(0, Port::Data);
        let acme = cluster.acme.clone();
        let writer = scope.spawn(move || {
            let mut written = Vec::new();
            for number in (0..).take_while(|_| progress.is_running()) {
                let key = format!("k{number}");
                let response = acme.request(port, "PUT", &format!("keys/{key}"), &[], key.as_bytes());
                if response.is_ok_and(|response| response.status == 201) {
                    written.push(key);
                    progress.record();
                }
            }
            written
        });

        progress.blocking_wait_for(20).unwrap();

        // The third member is lost with its disk, and is replaced at the same address.
        let old = cluster.id(2);
        cluster.kill(2);
        std::fs::remove_dir_all(&cluster.members[2].data).expect("removed");
        cluster.spawn(2, &[]);
        let new = cluster.wait_blank(2);
        assert_ne!(new, old);
        let body = cluster.new_member(2, &new);
        let taken = cluster.admin(1, "POST", "/admin/members", Some(&body));
        assert_eq!(taken.status, 409, "the lost member still holds the address: {taken:?}");
        cluster.admin_until_done(1, "POST", &format!("/admin/members/{old}/replace"), Some(&body));
        cluster.wait_ready(2);
        cluster.wait_for_report(0, |report| !report["members"].to_string().contains(&old));
        cluster.wait_for_voters(0, 3);
        progress.blocking_wait_for(20).unwrap();

        // Shrink to two voters, then one. A removed member becomes blank under a new id, with its data moved aside.
        for index in [2, 1] {
            let id = cluster.id(index);
            cluster.admin_until_done(0, "DELETE", &format!("/admin/members/{id}"), None);
            assert_ne!(cluster.wait_blank(index), id, "an id is never reused");
            let moved = moved_aside(&cluster.members[index].data, "removed-");
            assert!(!moved.is_empty(), "its data is moved aside");
        }
        let last = format!("/admin/members/{}", cluster.id(0));
        eventually("a final refusal", || {
            let refused = cluster.admin(0, "DELETE", &last, None);
            assert_eq!(refused.status, 409, "{}", refused.text());
            (refused.json()["retryable"] == false).then_some(())
        });

        // A removed member can rejoin under its new id.
        cluster.add_voter(0, 1);
        progress.blocking_wait_for(20).unwrap();
        drop(load);
        writer.join().expect("no panic")
    });
    for key in written.iter().step_by(7).chain(written.last()) {
        assert_eq!(cluster.value(1, key), *key);
    }
}

#[test]
fn rebuild_from_survivor_fences_the_old_majority() {
    let mut cluster = Cluster::with_founders(builder(3), 1);
    for index in [1, 2] {
        cluster.spawn(index, &[]);
        cluster.add_voter(0, index);
    }
    cluster.write(&[0], 1);
    cluster.assert_written(2);
    let old_id = cluster.id(2);
    let body = json!({"clusterId": cluster.group.id, "survivor": old_id, "term": 1_000_000_000});
    let rebuild = |cluster: &Cluster| cluster.admin(2, "POST", "/admin/membership/rebuild", Some(&body));
    rebuild(&cluster).assert_refused(409, "conflict");

    cluster.kill(0);
    cluster.kill(1);
    std::fs::write(cluster.path("certs/fence-s0.json"), body.to_string()).expect("written");
    // The fence spares the survivor.
    cluster.kill(2);
    cluster.spawn(2, &[]);
    assert_eq!(rebuild(&cluster).status, 204);
    assert!(cluster.member(2).wait_for_exit().unwrap().success());
    let pending = std::fs::read(cluster.members[2].data.join("rebuild.json")).expect("the order");
    cluster.spawn(2, &[]);
    cluster.write(&[2], 1);
    assert_ne!(cluster.id(2), old_id, "frames of the old group must not reach it");
    assert_eq!(rebuild(&cluster).status, 204, "repeated");
    cluster.kill(2);

    // A majority of the old group returns while the new group is unreachable.
    for index in [0, 1] {
        cluster.spawn(index, &[]);
        let report = cluster.report(index);
        assert_eq!(report["state"], "Quarantined", "{report}");
    }
    // Simulate a crash before the pending rebuild was removed.
    std::fs::write(cluster.members[2].data.join("rebuild.json"), pending).expect("written");
    cluster.spawn_ready(2, &[]);
    cluster.admin_until_done(1, "POST", "/admin/release", None);
    cluster.add_voter(2, 1);
    // The fence spares members of the new group.
    cluster.kill(1);
    cluster.spawn(1, &[]);
    cluster.assert_written(1);
}

/// Index of the member that joins.
const FOURTH: usize = 3;

/// Starts the fourth member with this data directory, name and join token.
fn join(cluster: &mut Cluster, directory: &str, name: &str, token: &str) {
    cluster.member(FOURTH).data = cluster.path(directory);
    cluster.member(FOURTH).name = name.to_owned();
    let advertise = format!("--peer-advertise={}", cluster.address(FOURTH, Port::Peer));
    let discover = format!("--discover={}", cluster.address(0, Port::Peer));
    cluster.spawn(FOURTH, &[&advertise, &discover, "--join-token", token]);
}

/// Asserts that the fourth member logs a rejection with `reason`, then stops it.
fn assert_join_refused(cluster: &mut Cluster, reason: &str) {
    let is_refusal = |line: &str| line.contains("does not let this member in") && line.contains(reason);
    eventually(reason, || cluster.members[FOURTH].log().lines().position(is_refusal));
    assert!(!cluster.members[FOURTH].is_ready());
    cluster.terminate(FOURTH);
}

fn join_token(cluster: &Cluster, signer: &Cluster, valid_for: &str) -> String {
    let key = signer.path("certs/jwt.pem");
    let output = kvnode(&[
        "join-token",
        &format!("--valid-for={valid_for}"),
        &format!("--cluster-id={}", cluster.group.id),
        &format!("--signing-key={}", key.display()),
    ]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

#[test]
fn join_token_admits_exactly_one_process() {
    let mut cluster = Cluster::with_founders(builder(4).stable_leader(), 3);
    cluster.write(&[0], 1);

    let expired = join_token(&cluster, &cluster, "0s");
    join(&mut cluster, "expired", "d", &expired);
    assert_join_refused(&mut cluster, "the join token has expired");
    let foreign = join_token(&cluster, &Cluster::stopped(builder(1), 1), "1h");
    join(&mut cluster, "foreign", "d", &foreign);
    assert_join_refused(&mut cluster, "the join token is invalid");

    let token = join_token(&cluster, &cluster, "1h");
    join(&mut cluster, "d", "d", &token);
    cluster.wait_ready(FOURTH);
    cluster.assert_written(FOURTH);
    cluster.wait_for_voters(0, 4);

    // A member restarts from its own directory without needing the token. A spent token admits no other directory, neither under a new name
    // nor under the name of the member that spent it, which would then vote with an empty log.
    cluster.terminate(FOURTH);
    join(&mut cluster, "d", "d", &token);
    cluster.wait_ready(FOURTH);
    cluster.terminate(FOURTH);
    for (directory, name) in [("e", "e"), ("d-lost", "d")] {
        join(&mut cluster, directory, name, &token);
        assert_join_refused(&mut cluster, "the join token has been used");
        cluster.write_until_acknowledged(&[0], directory);
    }

    // The token stays spent after the member that used it has left.
    let report = cluster.report(0);
    let members = report["members"].as_array().expect("a list");
    let joined = members.iter().find(|member| member["name"] == "d").expect("the fourth");
    let id = joined["id"].as_str().expect("text");
    cluster.admin_until_done(0, "DELETE", &format!("/admin/members/{id}"), None);
    join(&mut cluster, "f", "f", &token);
    assert_join_refused(&mut cluster, "the join token has been used");
}
