//! Tests growing, repairing, shrinking and rebuilding a group of processes through the admin port.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, NAMES},
    member::eventually,
    replacement::moved_aside,
};

impl Cluster {
    fn id(&self, index: usize) -> String {
        self.report(index)["id"].as_str().expect("an id").to_owned()
    }

    /// Waits until the member reports that it is blank, and returns its id.
    fn wait_blank(&self, index: usize) -> String {
        eventually("a blank member", || {
            let report = self.report(index);
            (report["state"] == "Blank").then(|| report["id"].as_str().expect("an id").to_owned())
        })
    }

    fn new_member(&self, index: usize, id: &str) -> Value {
        json!({"id": id, "name": NAMES[index], "peer": self.port(index, 4).to_string()})
    }

    /// Repeats an admin request until it reports completion.
    fn retry_until_done(&self, index: usize, method: &str, path: &str, body: Option<&Value>) -> Value {
        eventually(path, || {
            let response = self.try_admin(index, method, path, body).ok()?;
            match response.status {
                200 => Some(response.json()),
                202 if response.json()["done"] == true => Some(response.json()),
                202 => None,
                409 | 503 | 504 if response.json()["retryable"] == true => None,
                _ => panic!("{method} {path}: {response:?}"),
            }
        })
    }

    fn add_voter(&self, leader: usize, index: usize) {
        let id = self.wait_blank(index);
        self.retry_until_done(leader, "POST", "/admin/members", Some(&self.new_member(index, &id)));
        self.retry_until_done(leader, "POST", &format!("/admin/members/{id}/promote"), None);
        self.wait_ready(index);
    }

    /// Returns the status of the first response that is not a 5xx.
    fn key_status(&self, index: usize, method: &str, key: &str) -> u16 {
        let body = if method == "PUT" { "v" } else { "" };
        eventually("a response for a key", || {
            let response = self.request(index, method, key, body);
            response.ok().map(|response| response.status).filter(|status| *status < 500)
        })
    }
}

#[test]
fn group_grows_replaces_a_member_and_shrinks() {
    let mut cluster = Cluster::single_member();
    cluster.wait_ready(0);
    let stop = AtomicBool::new(false);

    // Grow from one voter to three.
    for index in [1, 2] {
        cluster.start_member(index);
        let id = cluster.wait_blank(index);
        let early = cluster.try_admin(0, "POST", &format!("/admin/members/{id}/promote"), None);
        early.expect("a response").assert_refused(409, "conflict");
        let added = cluster.retry_until_done(0, "POST", "/admin/members", Some(&cluster.new_member(index, &id)));
        assert!(added["note"].as_str().is_some_and(|note| note.contains("learner")), "{added}");
        let promoted = cluster.retry_until_done(index, "POST", &format!("/admin/members/{id}/promote"), None);
        let voters = index + 1;
        let note = promoted["note"].as_str();
        assert_eq!(note.is_some(), voters == 2, "an even number of voters produces a note: {promoted}");
        cluster.wait_ready(index);
    }
    eventually("three voters", || (cluster.voters(0).len() == 3).then_some(()));

    let written = std::thread::scope(|scope| {
        let load = kvfleet_local_cluster::wait::SetOnDrop(&stop);
        let (stop, port, acme) = (&stop, cluster.port(0, 0), cluster.acme.clone());
        let writer = scope.spawn(move || {
            let mut written = Vec::new();
            for number in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                let key = format!("k{number}");
                let response = acme.request(port, "PUT", &format!("keys/{key}"), &[], key.as_bytes());
                if response.is_ok_and(|response| response.status == 201) {
                    written.push(key);
                }
            }
            written
        });

        // The third member is lost with its disk, and is replaced at the same address.
        let old = cluster.id(2);
        cluster.kill(2);
        std::fs::remove_dir_all(cluster.data_dir(2)).expect("removed");
        cluster.start_member(2);
        let new = cluster.wait_blank(2);
        assert_ne!(new, old);
        let body = cluster.new_member(2, &new);
        let taken = cluster.try_admin(1, "POST", "/admin/members", Some(&body)).expect("a response");
        assert_eq!(taken.status, 409, "the lost member still holds the address: {taken:?}");
        cluster.retry_until_done(1, "POST", &format!("/admin/members/{old}/replace"), Some(&body));
        cluster.wait_ready(2);
        let members = cluster.report(0)["members"].clone();
        assert!(!members.to_string().contains(&old), "{members}");
        assert_eq!(cluster.voters(0).len(), 3);

        // Shrink to two voters, then one. A removed member becomes blank under a new id, with its data moved aside.
        for index in [2, 1] {
            let id = cluster.id(index);
            cluster.retry_until_done(0, "DELETE", &format!("/admin/members/{id}"), None);
            assert_ne!(cluster.wait_blank(index), id, "an id is never reused");
            let moved = moved_aside(&cluster.data_dir(index), "removed-");
            assert!(!moved.is_empty(), "its data is moved aside");
        }
        let last = cluster.try_admin(0, "DELETE", &format!("/admin/members/{}", cluster.id(0)), None);
        let last = last.expect("a response");
        assert_eq!((last.status, last.json()["retryable"].as_bool()), (409, Some(false)), "{last:?}");

        // A removed member can rejoin under its new id.
        let id = cluster.wait_blank(1);
        cluster.retry_until_done(0, "POST", "/admin/members", Some(&cluster.new_member(1, &id)));
        cluster.retry_until_done(0, "POST", &format!("/admin/members/{id}/promote"), None);
        cluster.wait_ready(1);
        drop(load);
        writer.join().expect("no panic")
    });
    assert!(written.len() > 50, "{} writes", written.len());
    for key in written.iter().step_by(7).chain(written.last()) {
        assert_eq!(cluster.value(1, key), *key);
    }
}

#[test]
fn rebuild_from_survivor_fences_the_old_majority() {
    let mut cluster = Cluster::single_member();
    for index in [1, 2] {
        cluster.start_member(index);
        cluster.add_voter(0, index);
    }
    assert!(cluster.key_status(0, "PUT", "before") < 300);
    assert_eq!(cluster.key_status(2, "GET", "before"), 200);
    let old_id = cluster.id(2);
    let body = json!({"clusterId": cluster.group.id, "survivor": old_id, "term": 1_000_000_000});
    let rebuild = |cluster: &Cluster| {
        cluster
            .try_admin(2, "POST", "/admin/membership/rebuild", Some(&body))
            .expect("a response")
    };
    rebuild(&cluster).assert_refused(409, "conflict");

    cluster.kill(0);
    cluster.kill(1);
    std::fs::write(cluster.home().join("certs/fence-s0.json"), body.to_string()).expect("written");
    // The fence spares the survivor.
    cluster.kill(2);
    cluster.start_member(2);
    cluster.admin(2, "GET", "/admin/members");
    assert_eq!(rebuild(&cluster).status, 204);
    assert!(cluster.members[2].take().expect("it ran").wait().success());
    let pending = std::fs::read(cluster.data_dir(2).join("rebuild.json")).expect("the order");
    cluster.start_member(2);
    assert!(cluster.key_status(2, "PUT", "after") < 300);
    assert_ne!(cluster.id(2), old_id, "frames of the old group must not reach it");
    assert_eq!(rebuild(&cluster).status, 204, "repeated");
    cluster.kill(2);

    // A majority of the old group returns while the new group is unreachable.
    for index in [0, 1] {
        cluster.start_member(index);
        let report = cluster.report(index);
        assert_eq!(report["state"], "Quarantined", "{report}");
    }
    // Simulate a crash before the pending rebuild was removed.
    std::fs::write(cluster.data_dir(2).join("rebuild.json"), pending).expect("written");
    cluster.start_member(2);
    cluster.wait_ready(2);
    cluster.retry_until_done(1, "POST", "/admin/release", None);
    cluster.add_voter(2, 1);
    // The fence spares members of the new group.
    cluster.kill(1);
    cluster.start_member(1);
    assert_eq!(
        (cluster.key_status(1, "GET", "before"), cluster.key_status(1, "GET", "after")),
        (200, 200)
    );
}
