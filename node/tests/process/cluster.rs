//! Three bare processes, started by the script of `examples/standalone`.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use crate::{
    http::{Answer, Tenant, administer, get, is_ready, request, tls},
    member::{Member, eventually, free_ports},
    time_limit,
};

pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three members on this machine.
pub struct Cluster {
    base: u16,
    variables: Vec<(&'static str, &'static str)>,
    pub members: Vec<Option<Member>>,
    pub acme: Tenant,
    /// How many keys [`Cluster::write`] has written.
    written: usize,
    // Dropped last: the processes write into it until they are gone.
    directory: tempfile::TempDir,
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::with(&[])
    }

    /// With these variables for every member.
    pub fn with(variables: &[(&'static str, &'static str)]) -> Cluster {
        let directory = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster {
            directory,
            base: free_ports(40),
            variables: variables.to_vec(),
            members: vec![None, None, None],
            acme: Tenant::default(),
            written: 0,
        };
        for number in 0..3 {
            cluster.start_member(number);
        }
        cluster.acme = Tenant::of(cluster.home(), "acme");
        for number in 0..3 {
            cluster.wait_ready(number);
        }
        cluster
    }

    pub fn start_member(&mut self, number: usize) {
        self.start_member_with(number, &[]);
    }

    /// With these variables beside those of every member.
    pub fn start_member_with(&mut self, number: usize, more: &[(&str, &str)]) {
        let name = NAMES[number];
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/standalone/member");
        let mut command = Command::new(script);
        command
            .arg(name)
            .env("KVNODE", env!("CARGO_BIN_EXE_kvnode"))
            .env("KVFLEET_DIR", self.home())
            .env("KVFLEET_PORT", self.base.to_string())
            // The tests want no more than a few MB, however full the machine is.
            .env("KVNODE_DISK_RESERVE", "1Mi")
            .envs(self.variables.iter().copied())
            .envs(more.iter().copied());
        self.members[number] = Some(Member::start(self.home(), name, &mut command));
    }

    pub fn port(&self, number: usize, offset: u16) -> SocketAddr {
        let member = u16::try_from(number).expect("three members") + 1;
        ([127, 0, 0, 1], self.base + 10 * member + offset).into()
    }

    pub fn wait_ready(&self, number: usize) {
        eventually("a ready member", || is_ready(self.port(number, 1)).then_some(()));
    }

    pub fn call(&self, number: usize, method: &str, key: &str, body: &str) -> std::io::Result<Answer> {
        let path = format!("keys/{key}");
        self.acme.ask(self.port(number, 0), method, &path, &[], body.as_bytes())
    }

    /// What a member reads.
    pub fn value(&self, number: usize, key: &str) -> String {
        self.call(number, "GET", key, "").expect("an answer").text()
    }

    pub fn metrics(&self, number: usize) -> Answer {
        get(self.port(number, 2), "/metrics")
    }

    pub fn log_of(&self, number: usize) -> String {
        std::fs::read_to_string(self.home().join(format!("{}.err", NAMES[number]))).expect("its log")
    }

    /// Certificates, keys, and a directory for each member.
    pub fn home(&self) -> &Path {
        self.directory.path()
    }

    pub fn data_dir(&self, number: usize) -> PathBuf {
        self.home().join(NAMES[number])
    }

    pub fn cluster_id(&self) -> String {
        let id = std::fs::read_to_string(self.home().join("cluster-id"));
        id.expect("the cluster's id").trim().to_owned()
    }

    /// Ends a member as a power cut does.
    pub fn kill(&mut self, number: usize) {
        self.members[number].take().expect("it runs").kill();
    }

    /// Ends a member in good order.
    pub fn end(&mut self, number: usize) -> (ExitStatus, Duration) {
        self.members[number].take().expect("it runs").end()
    }

    /// A call of a member's admin port with the operator's certificate.
    pub fn admin(&self, number: usize, method: &str, path: &str) -> Answer {
        let tls = tls(&self.home().join("certs"), "operator", &self.cluster_id());
        eventually("an answer of the admin port", || {
            administer(self.port(number, 3), &tls, method, path, None).ok()
        })
    }

    /// The number of the member whose metrics say that it leads.
    pub fn leader(&self) -> usize {
        eventually("a leader", || {
            (0..3).find(|number| {
                let scraped = request(self.port(*number, 2), "GET", "/metrics", &[], b"");
                scraped.is_ok_and(|answer| answer.text().contains("kvfleet_raft_is_leader 1"))
            })
        })
    }

    /// Writes so many more keys, each through one of these members.
    pub fn write(&mut self, through: &[usize], count: usize) {
        for number in self.written..self.written + count {
            self.write_until_acknowledged(through, &format!("k{number}"));
        }
        self.written += count;
    }

    /// Every one of them is there, read through this member.
    pub fn assert_written(&self, number: usize) {
        for key in (0..self.written).map(|key| format!("k{key}")) {
            assert_eq!(self.value(number, &key), key, "through {}", NAMES[number]);
        }
    }

    /// Writes through the members that `through` names, one after the other, until one has acknowledged; every key so written is kept.
    pub fn write_until_acknowledged(&self, through: &[usize], key: &str) {
        let put = |number: &usize| self.call(*number, "PUT", key, key).is_ok_and(|answer| answer.status < 300);
        eventually("an acknowledged write", || through.iter().any(put).then_some(()));
    }
}

/// covers rows 68, 69, 70, 106, 108
#[test]
fn three_processes_survive_the_loss_of_their_leader() {
    let mut cluster = Cluster::start();
    for (number, name) in NAMES.iter().enumerate() {
        let put = cluster.call(number, "PUT", &format!("through-{number}"), "v").expect("an answer");
        assert_eq!(put.status, 201, "through {name}: {put:?}");
    }
    for number in 0..3 {
        for key in ["through-0", "through-1", "through-2"] {
            assert_eq!(cluster.value(number, key), "v");
        }
    }

    let leader = cluster.leader();
    cluster.kill(leader);
    let others: Vec<usize> = (0..3).filter(|number| *number != leader).collect();
    cluster.write(&others, 20);

    cluster.start_member(leader);
    cluster.wait_ready(leader);
    cluster.assert_written(leader);
    assert_eq!(cluster.value(leader, "through-0"), "v");
}

/// What one writer saw: when each write was acknowledged, and what was not.
#[derive(Default)]
struct Seen {
    acknowledged: Vec<Instant>,
    keys: Vec<String>,
    failed: Vec<String>,
}

/// covers row 55
#[test]
fn sigterm_on_the_leader_under_load_fails_no_request() {
    // The leader gives up a transfer after 2 s, before any election timer fires. So a transfer that it logs was no election.
    let mut cluster = Cluster::with(&[("KVNODE_DRAIN_DELAY", "2s"), ("KVNODE_ELECTION_TIMEOUT", "3s")]);
    let leader = cluster.leader();
    let term = cluster.metrics(leader).figure("kvfleet_raft_term");
    let leaving = cluster.members[leader].take().expect("it runs");
    let stop = AtomicBool::new(false);
    let acknowledged = AtomicUsize::new(0);
    let shared = &cluster;
    let seen: Vec<Seen> = std::thread::scope(|scope| {
        let write = |writer: usize| {
            let mut seen = Seen::default();
            // As a load balancer does: the member that leaves is used until it says that it is not ready.
            let mut through = writer % 3;
            for count in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                if !is_ready(shared.port(through, 1)) && through == leader {
                    through = (leader + 1) % 3;
                }
                let key = format!("w{writer}-{count}");
                match shared.call(through, "PUT", &key, "v") {
                    Ok(answer) if answer.status == 201 => {
                        seen.acknowledged.push(Instant::now());
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                        seen.keys.push(key);
                    }
                    other => seen.failed.push(format!("through {}: {other:?}", NAMES[through])),
                }
            }
            seen
        };
        let writers: Vec<_> = (0..6).map(|writer| scope.spawn(move || write(writer))).collect();
        let more = |count: usize| {
            let wanted = acknowledged.load(Ordering::Relaxed) + count;
            eventually("more writes", || (acknowledged.load(Ordering::Relaxed) >= wanted).then_some(()));
        };
        more(50);
        let (status, took) = leaving.end();
        assert_eq!(status.code(), Some(0));
        assert!(took > Duration::from_secs(2), "the drain delay was cut short: {took:?}");
        more(50);
        stop.store(true, Ordering::Relaxed);
        time_limit::check("shutdown of the leader", took, Duration::from_secs(10));
        writers.into_iter().map(|writer| writer.join().expect("no panic")).collect()
    });

    let failed: Vec<&String> = seen.iter().flat_map(|seen| &seen.failed).collect();
    assert!(failed.is_empty(), "{} writes failed: {failed:?}", failed.len());
    let mut moments: Vec<Instant> = seen.iter().flat_map(|seen| seen.acknowledged.iter().copied()).collect();
    moments.sort();
    let gap = moments.windows(2).map(|pair| pair[1] - pair[0]).max().expect("many writes");
    time_limit::check("largest gap between acknowledged writes", gap, Duration::from_millis(700));
    let other = (leader + 1) % 3;
    assert_eq!(cluster.metrics(other).figure("kvfleet_raft_term"), term + 1, "one change of leader");
    for key in seen.iter().flat_map(|seen| &seen.keys).step_by(17) {
        assert_eq!(cluster.call(other, "GET", key, "").expect("an answer").status, 200, "{key} is gone");
    }
    let log = cluster.log_of(leader);
    assert!(log.contains("leadership handed over"), "{log}");
}

/// What a member has sent to the others, and what that was before compression.
fn sent(cluster: &Cluster, number: usize) -> (u64, u64) {
    let metrics = cluster.metrics(number);
    let names = ["kvfleet_peer_sent_bytes_total", "kvfleet_peer_sent_uncompressed_bytes_total"];
    names.map(|name| metrics.figure(name)).into()
}

/// covers row 117
#[test]
fn replication_is_compressed_above_the_threshold_and_only_if_that_is_wanted() {
    const VALUE: usize = 200_000;
    for (above, compressed) in [("4Ki", true), ("0", false), ("1Mi", false)] {
        let cluster = Cluster::with(&[("KVNODE_COMPRESS_ABOVE", above)]);
        let leader = cluster.leader();
        let before = sent(&cluster, leader);
        for number in 0..5 {
            let text = "a text that repeats itself; ".repeat(VALUE / 28);
            let put = cluster.call(leader, "PUT", &format!("text-{number}"), &text);
            assert_eq!(put.expect("an answer").status, 201);
        }
        for number in 0..3 {
            assert_eq!(cluster.value(number, "text-4").len(), VALUE / 28 * 28, "through {number}");
        }
        let after = sent(&cluster, leader);
        let (wire, plain) = (after.0 - before.0, after.1 - before.1);
        println!("compressAbove {above}: {wire} bytes sent for {plain}");
        // A quorum has them for certain: one other member.
        assert!(plain > 5 * VALUE as u64 * 9 / 10, "{above}: {plain}");
        if compressed {
            assert!(wire < plain / 5, "{above}: {wire} bytes sent for {plain}");
        } else {
            assert_eq!(wire, plain, "{above}");
        }
    }
}
