//! Tests growing, repairing, shrinking and rebuilding a group of processes through the admin port.

use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rustls::ClientConfig;
use serde_json::{Value, json};

use crate::{
    http::{Response, Tenant, admin_request, is_ready, tls},
    member::{Member, bootstrap_args, eventually, free_ports, generate_certs},
    replacement::moved_aside,
};

/// Data, health, metrics, admin and peer port.
const PORTS_PER_MEMBER: u16 = 5;

struct TestGroup {
    base_port: u16,
    cluster: String,
    operator: Arc<ClientConfig>,
    members: Vec<Option<Member>>,
    acme: Tenant,
    // Dropped last, because the processes write to it until they exit.
    directory: tempfile::TempDir,
}

impl TestGroup {
    /// Starts a group of one member that others can join.
    fn single_member() -> TestGroup {
        let directory = tempfile::tempdir().expect("a directory");
        let certs = directory.path().join("certs");
        let cluster = generate_certs(&certs);
        std::fs::write(
            directory.path().join("tenants.yaml"),
            "tenants:\n  - name: acme\n    rateLimit: {requestsPerSecond: 1000000}\n",
        )
        .expect("written");
        let mut group = TestGroup {
            base_port: free_ports(4 * PORTS_PER_MEMBER),
            operator: tls(&certs, "operator", &cluster),
            cluster,
            members: vec![None, None, None],
            acme: Tenant::default(),
            directory,
        };
        group.start(0);
        group.acme = Tenant::load(group.directory.path(), "acme");
        group
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn address(&self, index: usize, port: u16) -> SocketAddr {
        let index = u16::try_from(index).expect("a small index");
        ([127, 0, 0, 1], self.base_port + PORTS_PER_MEMBER * index + port).into()
    }

    fn start(&mut self, index: usize) {
        let name = format!("m{index}");
        let base_port = self.address(index, 0).port();
        let extra_args = if index == 0 { bootstrap_args(&name, base_port) } else { Vec::new() };
        let member = Member::in_cluster(self.directory.path(), &self.cluster, [&name, &name], base_port, &extra_args);
        self.members[index] = Some(member);
    }

    fn admin_request(&self, index: usize, method: &str, path: &str, body: Option<&Value>) -> io::Result<Response> {
        admin_request(self.address(index, 3), &self.operator, method, path, body)
    }

    /// Returns a member's report about itself.
    fn report(&self, index: usize) -> Value {
        self.admin_request(index, "GET", "/admin/members", None).expect("a response").json()
    }

    fn id(&self, index: usize) -> String {
        self.report(index)["id"].as_str().expect("an id").to_owned()
    }

    /// Waits until the member reports that it is blank, and returns its id.
    fn wait_blank(&self, index: usize) -> String {
        eventually("a blank member", || {
            let report = self.admin_request(index, "GET", "/admin/members", None).ok()?.json();
            (report["state"] == "Blank").then(|| report["id"].as_str().expect("an id").to_owned())
        })
    }

    fn new_member(&self, index: usize, id: &str) -> Value {
        json!({"id": id, "name": format!("m{index}"), "peer": self.address(index, 4).to_string()})
    }

    /// Repeats an admin request until it reports completion.
    fn retry_until_done(&self, index: usize, method: &str, path: &str, body: Option<&Value>) -> Value {
        eventually(path, || {
            let response = self.admin_request(index, method, path, body).ok()?;
            match response.status {
                200 => Some(response.json()),
                202 if response.json()["done"] == true => Some(response.json()),
                202 => None,
                409 if response.json()["retryable"] == true => None,
                _ => panic!("{method} {path}: {response:?}"),
            }
        })
    }

    fn wait_ready(&self, index: usize) {
        eventually("a ready member", || is_ready(self.address(index, 1)).then_some(()));
    }

    fn voters(&self, index: usize) -> usize {
        let report = self.report(index);
        let members = report["members"].as_array().expect("a list");
        members.iter().filter(|member| member["voter"] == true).count()
    }
}

/// covers rows 67, 70, 113
#[test]
fn group_grows_replaces_a_member_and_shrinks() {
    let mut group = TestGroup::single_member();
    group.wait_ready(0);
    let stop = AtomicBool::new(false);

    // Grow from one voter to three.
    for index in [1, 2] {
        group.start(index);
        let id = group.wait_blank(index);
        let early = group.admin_request(0, "POST", &format!("/admin/members/{id}/promote"), None);
        early.expect("a response").assert_refused(409, "conflict");
        let added = group.retry_until_done(0, "POST", "/admin/members", Some(&group.new_member(index, &id)));
        assert!(added["note"].as_str().is_some_and(|note| note.contains("learner")), "{added}");
        let promoted = group.retry_until_done(index, "POST", &format!("/admin/members/{id}/promote"), None);
        let voters = index + 1;
        let note = promoted["note"].as_str();
        assert_eq!(note.is_some(), voters == 2, "an even number of voters produces a note: {promoted}");
        group.wait_ready(index);
    }
    eventually("three voters", || (group.voters(0) == 3).then_some(()));

    let written = std::thread::scope(|scope| {
        let (stop, port, acme) = (&stop, group.address(0, 0), group.acme.clone());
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
        let old = group.id(2);
        group.members[2].take().expect("it runs").kill();
        std::fs::remove_dir_all(group.path("m2")).expect("removed");
        group.start(2);
        let new = group.wait_blank(2);
        assert_ne!(new, old);
        let body = group.new_member(2, &new);
        let taken = group.admin_request(1, "POST", "/admin/members", Some(&body)).expect("a response");
        assert_eq!(taken.status, 409, "the lost member still holds the address: {taken:?}");
        group.retry_until_done(1, "POST", &format!("/admin/members/{old}/replace"), Some(&body));
        group.wait_ready(2);
        let members = group.report(0)["members"].clone();
        assert!(!members.to_string().contains(&old), "{members}");
        assert_eq!(group.voters(0), 3);

        // Shrink to two voters, then one. A removed member becomes blank under a new id, with its data moved aside.
        for index in [2, 1] {
            let id = group.id(index);
            group.retry_until_done(0, "DELETE", &format!("/admin/members/{id}"), None);
            assert_ne!(group.wait_blank(index), id, "an id is never reused");
            let moved = moved_aside(&group.path(&format!("m{index}")), "removed-");
            assert!(!moved.is_empty(), "its data is moved aside");
        }
        let last = group.admin_request(0, "DELETE", &format!("/admin/members/{}", group.id(0)), None);
        let last = last.expect("a response");
        assert_eq!((last.status, last.json()["retryable"].as_bool()), (409, Some(false)), "{last:?}");

        // A removed member can rejoin under its new id.
        let id = group.wait_blank(1);
        group.retry_until_done(0, "POST", "/admin/members", Some(&group.new_member(1, &id)));
        group.retry_until_done(0, "POST", &format!("/admin/members/{id}/promote"), None);
        group.wait_ready(1);
        stop.store(true, Ordering::Relaxed);
        writer.join().expect("no panic")
    });
    assert!(written.len() > 50, "{} writes", written.len());
    for key in written.iter().step_by(7).chain(written.last()) {
        let stored = group.acme.request(group.address(1, 0), "GET", &format!("keys/{key}"), &[], b"");
        assert_eq!(stored.expect("a response").text(), *key);
    }
}

impl TestGroup {
    fn add_voter(&self, leader: usize, index: usize) {
        let id = self.wait_blank(index);
        self.retry_until_done(leader, "POST", "/admin/members", Some(&self.new_member(index, &id)));
        self.retry_until_done(leader, "POST", &format!("/admin/members/{id}/promote"), None);
        self.wait_ready(index);
    }

    fn kill(&mut self, index: usize) {
        self.members[index].take().expect("it runs").kill();
    }

    /// Returns the status of the first response that is not a 5xx.
    fn key_status(&self, index: usize, method: &str, key: &str) -> u16 {
        let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
        eventually("a response for a key", || {
            let response = self.acme.request(self.address(index, 0), method, &format!("keys/{key}"), &[], body);
            response.ok().map(|response| response.status).filter(|status| *status < 500)
        })
    }
}

#[test]
fn rebuild_from_survivor_fences_the_old_majority() {
    let mut group = TestGroup::single_member();
    for index in [1, 2] {
        group.start(index);
        group.add_voter(0, index);
    }
    assert!(group.key_status(0, "PUT", "before") < 300);
    assert_eq!(group.key_status(2, "GET", "before"), 200);
    let old_id = group.id(2);
    let body = json!({"clusterId": group.cluster, "survivor": old_id, "term": 1_000_000_000});
    let rebuild = |group: &TestGroup| {
        group
            .admin_request(2, "POST", "/admin/membership/rebuild", Some(&body))
            .expect("a response")
    };
    rebuild(&group).assert_refused(409, "conflict");

    group.kill(0);
    group.kill(1);
    std::fs::write(group.path("certs/fence-s0.json"), body.to_string()).expect("written");
    // The fence spares the survivor.
    group.kill(2);
    group.start(2);
    eventually("the admin port", || group.admin_request(2, "GET", "/admin/members", None).ok());
    assert_eq!(rebuild(&group).status, 204);
    assert!(group.members[2].take().expect("it ran").wait().success());
    let pending = std::fs::read(group.path("m2/rebuild.json")).expect("the order");
    group.start(2);
    assert!(group.key_status(2, "PUT", "after") < 300);
    assert_ne!(group.id(2), old_id, "frames of the old group must not reach it");
    assert_eq!(rebuild(&group).status, 204, "repeated");
    group.kill(2);

    // A majority of the old group returns while the new group is unreachable.
    for index in [0, 1] {
        group.start(index);
        let report = eventually("the admin port", || group.admin_request(index, "GET", "/admin/members", None).ok()).json();
        assert_eq!(report["state"], "Quarantined", "{report}");
    }
    // Simulate a crash before the pending rebuild was removed.
    std::fs::write(group.path("m2/rebuild.json"), pending).expect("written");
    group.start(2);
    group.wait_ready(2);
    group.retry_until_done(1, "POST", "/admin/release", None);
    group.add_voter(2, 1);
    // The fence spares members of the new group.
    group.kill(1);
    group.start(1);
    assert_eq!(
        (group.key_status(1, "GET", "before"), group.key_status(1, "GET", "after")),
        (200, 200)
    );
}
