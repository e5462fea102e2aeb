//! Bare processes whose group grows, loses a member with its disk, and shrinks, through the admin port, while a client writes.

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
    http::{Answer, Tenant, administer, is_ready, tls},
    member::{Member, certificates, eventually, founding, free_ports},
    replacement::aside,
};

/// Data, health, metrics, admin and peer port of each seat.
const PORTS: u16 = 5;

struct Fleet {
    base: u16,
    cluster: String,
    operator: Arc<ClientConfig>,
    seats: Vec<Option<Member>>,
    acme: Tenant,
    // Dropped last: the processes write into it until they are gone.
    directory: tempfile::TempDir,
}

impl Fleet {
    /// A group of one, which listens for others.
    fn of_one() -> Fleet {
        let directory = tempfile::tempdir().expect("a directory");
        let certs = directory.path().join("certs");
        let cluster = certificates(&certs);
        std::fs::write(
            directory.path().join("tenants.yaml"),
            "tenants:\n  - name: acme\n    rateLimit: {requestsPerSecond: 1000000}\n",
        )
        .expect("written");
        let mut fleet = Fleet {
            base: free_ports(4 * PORTS),
            operator: tls(&certs, "operator", &cluster),
            cluster,
            seats: vec![None, None, None],
            acme: Tenant::default(),
            directory,
        };
        fleet.start(0);
        fleet.acme = Tenant::of(fleet.directory.path(), "acme");
        fleet
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn address(&self, seat: usize, port: u16) -> SocketAddr {
        let seat = u16::try_from(seat).expect("a few seats");
        ([127, 0, 0, 1], self.base + PORTS * seat + port).into()
    }

    fn start(&mut self, seat: usize) {
        let name = format!("m{seat}");
        let base = self.address(seat, 0).port();
        let more = if seat == 0 { founding(&name, base) } else { Vec::new() };
        let member = Member::of_cluster(self.directory.path(), &self.cluster, [&name, &name], base, &more);
        self.seats[seat] = Some(member);
    }

    fn call(&self, seat: usize, method: &str, path: &str, body: Option<&Value>) -> io::Result<Answer> {
        administer(self.address(seat, 3), &self.operator, method, path, body)
    }

    /// What a member says of itself.
    fn report(&self, seat: usize) -> Value {
        self.call(seat, "GET", "/admin/members", None).expect("an answer").json()
    }

    fn id(&self, seat: usize) -> String {
        self.report(seat)["id"].as_str().expect("an id").to_owned()
    }

    /// The id of a member that says that it is blank.
    fn blank(&self, seat: usize) -> String {
        eventually("a blank member", || {
            let report = self.call(seat, "GET", "/admin/members", None).ok()?.json();
            (report["state"] == "Blank").then(|| report["id"].as_str().expect("an id").to_owned())
        })
    }

    fn new_member(&self, seat: usize, id: &str) -> Value {
        json!({"id": id, "name": format!("m{seat}"), "peer": self.address(seat, 4).to_string()})
    }

    /// Repeats a call until it is answered as done.
    fn until_done(&self, seat: usize, method: &str, path: &str, body: Option<&Value>) -> Value {
        eventually(path, || {
            let answer = self.call(seat, method, path, body).ok()?;
            match answer.status {
                200 => Some(answer.json()),
                202 if answer.json()["done"] == true => Some(answer.json()),
                202 => None,
                409 if answer.json()["retryable"] == true => None,
                _ => panic!("{method} {path}: {answer:?}"),
            }
        })
    }

    fn wait_ready(&self, seat: usize) {
        eventually("a ready member", || is_ready(self.address(seat, 1)).then_some(()));
    }

    fn voters(&self, seat: usize) -> usize {
        let report = self.report(seat);
        let members = report["members"].as_array().expect("a list");
        members.iter().filter(|member| member["voter"] == true).count()
    }
}

/// covers rows 67, 70, 113
#[test]
fn a_group_of_processes_grows_is_repaired_and_shrinks() {
    let mut fleet = Fleet::of_one();
    fleet.wait_ready(0);
    let stop = AtomicBool::new(false);

    // One becomes three.
    for seat in [1, 2] {
        fleet.start(seat);
        let id = fleet.blank(seat);
        let early = fleet.call(0, "POST", &format!("/admin/members/{id}/promote"), None);
        early.expect("an answer").assert_refused(409, "conflict");
        let added = fleet.until_done(0, "POST", "/admin/members", Some(&fleet.new_member(seat, &id)));
        assert!(added["note"].as_str().is_some_and(|note| note.contains("learner")), "{added}");
        let promoted = fleet.until_done(seat, "POST", &format!("/admin/members/{id}/promote"), None);
        let voters = seat + 1;
        let note = promoted["note"].as_str();
        assert_eq!(note.is_some(), voters == 2, "an even number is remarked on: {promoted}");
        fleet.wait_ready(seat);
    }
    eventually("three voters", || (fleet.voters(0) == 3).then_some(()));

    let written = std::thread::scope(|scope| {
        let (stop, port, acme) = (&stop, fleet.address(0, 0), fleet.acme.clone());
        let writer = scope.spawn(move || {
            let mut written = Vec::new();
            for number in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                let key = format!("k{number}");
                let answer = acme.ask(port, "PUT", &format!("keys/{key}"), &[], key.as_bytes());
                if answer.is_ok_and(|answer| answer.status == 201) {
                    written.push(key);
                }
            }
            written
        });

        // The third dies and its disk with it: another one takes its place, at its address.
        let old = fleet.id(2);
        fleet.seats[2].take().expect("it runs").kill();
        std::fs::remove_dir_all(fleet.path("m2")).expect("removed");
        fleet.start(2);
        let new = fleet.blank(2);
        assert_ne!(new, old);
        let body = fleet.new_member(2, &new);
        let taken = fleet.call(1, "POST", "/admin/members", Some(&body)).expect("an answer");
        assert_eq!(taken.status, 409, "the lost one still has its address: {taken:?}");
        fleet.until_done(1, "POST", &format!("/admin/members/{old}/replace"), Some(&body));
        fleet.wait_ready(2);
        let members = fleet.report(0)["members"].clone();
        assert!(!members.to_string().contains(&old), "{members}");
        assert_eq!(fleet.voters(0), 3);

        // Three become two and one; the member that left is blank again, under another id, and its data is beside it.
        for seat in [2, 1] {
            let id = fleet.id(seat);
            fleet.until_done(0, "DELETE", &format!("/admin/members/{id}"), None);
            assert_ne!(fleet.blank(seat), id, "an id is never used again");
            let kept = aside(&fleet.path(&format!("m{seat}")), "removed-");
            assert!(!kept.is_empty(), "what it held is set aside");
        }
        let last = fleet.call(0, "DELETE", &format!("/admin/members/{}", fleet.id(0)), None);
        let last = last.expect("an answer");
        assert_eq!((last.status, last.json()["retryable"].as_bool()), (409, Some(false)), "{last:?}");

        // And the member that left may come back, as another.
        let id = fleet.blank(1);
        fleet.until_done(0, "POST", "/admin/members", Some(&fleet.new_member(1, &id)));
        fleet.until_done(0, "POST", &format!("/admin/members/{id}/promote"), None);
        fleet.wait_ready(1);
        stop.store(true, Ordering::Relaxed);
        writer.join().expect("no panic")
    });
    assert!(written.len() > 50, "{} writes", written.len());
    for key in written.iter().step_by(7).chain(written.last()) {
        let found = fleet.acme.ask(fleet.address(1, 0), "GET", &format!("keys/{key}"), &[], b"");
        assert_eq!(found.expect("an answer").text(), *key);
    }
}

impl Fleet {
    fn take_in(&self, leader: usize, seat: usize) {
        let id = self.blank(seat);
        self.until_done(leader, "POST", "/admin/members", Some(&self.new_member(seat, &id)));
        self.until_done(leader, "POST", &format!("/admin/members/{id}/promote"), None);
        self.wait_ready(seat);
    }

    fn kill(&mut self, seat: usize) {
        self.seats[seat].take().expect("it runs").kill();
    }

    /// The status of the first answer that is no 5xx.
    fn key(&self, seat: usize, method: &str, key: &str) -> u16 {
        let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
        eventually("an answer about a key", || {
            let answer = self.acme.ask(self.address(seat, 0), method, &format!("keys/{key}"), &[], body);
            answer.ok().map(|answer| answer.status).filter(|status| *status < 500)
        })
    }
}

#[test]
fn a_group_is_rebuilt_from_a_survivor_and_the_old_majority_is_fenced() {
    let mut fleet = Fleet::of_one();
    for seat in [1, 2] {
        fleet.start(seat);
        fleet.take_in(0, seat);
    }
    assert!(fleet.key(0, "PUT", "before") < 300);
    assert_eq!(fleet.key(2, "GET", "before"), 200);
    let old_id = fleet.id(2);
    let order = json!({"clusterId": fleet.cluster, "survivor": old_id, "term": 1_000_000_000});
    let rebuild = |fleet: &Fleet| fleet.call(2, "POST", "/admin/membership/rebuild", Some(&order)).expect("an answer");
    rebuild(&fleet).assert_refused(409, "conflict");

    fleet.kill(0);
    fleet.kill(1);
    std::fs::write(fleet.path("certs/fence-s0.json"), order.to_string()).expect("written");
    // The fence spares the survivor.
    fleet.kill(2);
    fleet.start(2);
    eventually("the admin port", || fleet.call(2, "GET", "/admin/members", None).ok());
    assert_eq!(rebuild(&fleet).status, 204);
    assert!(fleet.seats[2].take().expect("it ran").wait().success());
    let left = std::fs::read(fleet.path("m2/rebuild.json")).expect("the order");
    fleet.start(2);
    assert!(fleet.key(2, "PUT", "after") < 300);
    assert_ne!(fleet.id(2), old_id, "frames of the old group must not reach it");
    assert_eq!(rebuild(&fleet).status, 204, "repeated");
    fleet.kill(2);

    // A majority of the old group returns while the new one cannot be asked.
    for seat in [0, 1] {
        fleet.start(seat);
        let report = eventually("the admin port", || fleet.call(seat, "GET", "/admin/members", None).ok()).json();
        assert_eq!(report["state"], "Quarantined", "{report}");
    }
    // As after a crash before the order was removed.
    std::fs::write(fleet.path("m2/rebuild.json"), left).expect("written");
    fleet.start(2);
    fleet.wait_ready(2);
    fleet.until_done(1, "POST", "/admin/release", None);
    fleet.take_in(2, 1);
    // The fence spares members of the new group.
    fleet.kill(1);
    fleet.start(1);
    assert_eq!((fleet.key(1, "GET", "before"), fleet.key(1, "GET", "after")), (200, 200));
}
