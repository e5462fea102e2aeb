//! Tests a cluster of three processes, started by the script in `examples/standalone`.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use crate::{
    http::{Response, Tenant, admin_request, get, is_ready, request, tls},
    member::{Member, eventually, free_ports},
    time_limit,
};

pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three members on this machine.
pub struct Cluster {
    base_port: u16,
    variables: Vec<(&'static str, &'static str)>,
    pub members: Vec<Option<Member>>,
    pub acme: Tenant,
    /// Number of keys that [`Cluster::write`] has written.
    written: usize,
    // Dropped last, because the processes write to it until they exit.
    directory: tempfile::TempDir,
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::with_env(&[])
    }

    /// Starts the cluster with these environment variables on every member.
    pub fn with_env(variables: &[(&'static str, &'static str)]) -> Cluster {
        let directory = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster {
            directory,
            base_port: free_ports(40),
            variables: variables.to_vec(),
            members: vec![None, None, None],
            acme: Tenant::default(),
            written: 0,
        };
        for index in 0..3 {
            cluster.start_member(index);
        }
        cluster.acme = Tenant::load(cluster.home(), "acme");
        for index in 0..3 {
            cluster.wait_ready(index);
        }
        cluster
    }

    pub fn start_member(&mut self, index: usize) {
        self.start_member_with(index, &[]);
    }

    /// Starts a member with additional environment variables.
    pub fn start_member_with(&mut self, index: usize, extra_env: &[(&str, &str)]) {
        let name = NAMES[index];
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/standalone/member");
        let mut command = Command::new(script);
        command
            .arg(name)
            .env("KVNODE", env!("CARGO_BIN_EXE_kvnode"))
            .env("KVFLEET_DIR", self.home())
            .env("KVFLEET_PORT", self.base_port.to_string())
            // The tests need only a few MB, and must pass on a nearly full disk.
            .env("KVNODE_DISK_RESERVE", "1Mi")
            .envs(self.variables.iter().copied())
            .envs(extra_env.iter().copied());
        self.members[index] = Some(Member::start(self.home(), name, &mut command));
    }

    pub fn port(&self, index: usize, offset: u16) -> SocketAddr {
        let member = u16::try_from(index).expect("three members") + 1;
        ([127, 0, 0, 1], self.base_port + 10 * member + offset).into()
    }

    pub fn wait_ready(&self, index: usize) {
        eventually("a ready member", || is_ready(self.port(index, 1)).then_some(()));
    }

    pub fn request(&self, index: usize, method: &str, key: &str, body: &str) -> std::io::Result<Response> {
        let path = format!("keys/{key}");
        self.acme.request(self.port(index, 0), method, &path, &[], body.as_bytes())
    }

    /// Reads a key through a member.
    pub fn value(&self, index: usize, key: &str) -> String {
        self.request(index, "GET", key, "").expect("a response").text()
    }

    pub fn metrics(&self, index: usize) -> Response {
        get(self.port(index, 2), "/metrics")
    }

    pub fn log_of(&self, index: usize) -> String {
        std::fs::read_to_string(self.home().join(format!("{}.err", NAMES[index]))).expect("its log")
    }

    /// The directory with the certificates, the keys and each member's data directory.
    pub fn home(&self) -> &Path {
        self.directory.path()
    }

    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.home().join(NAMES[index])
    }

    pub fn cluster_id(&self) -> String {
        let id = std::fs::read_to_string(self.home().join("cluster-id"));
        id.expect("the cluster's id").trim().to_owned()
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.members[index].take().expect("it runs").kill();
    }

    /// Stops a member with SIGTERM.
    pub fn terminate(&mut self, index: usize) -> (ExitStatus, Duration) {
        self.members[index].take().expect("it runs").terminate()
    }

    /// Sends a request to a member's admin port with the operator's certificate.
    pub fn admin(&self, index: usize, method: &str, path: &str) -> Response {
        let tls = tls(&self.home().join("certs"), "operator", &self.cluster_id());
        eventually("a response from the admin port", || {
            admin_request(self.port(index, 3), &tls, method, path, None).ok()
        })
    }

    /// Returns the index of the leader, according to the metrics.
    pub fn leader(&self) -> usize {
        eventually("a leader", || {
            (0..3).find(|index| {
                let scraped = request(self.port(*index, 2), "GET", "/metrics", &[], b"");
                scraped.is_ok_and(|response| response.text().contains("kvfleet_raft_is_leader 1"))
            })
        })
    }

    /// Writes `count` new keys, each through one of the members in `via`.
    pub fn write(&mut self, via: &[usize], count: usize) {
        for index in self.written..self.written + count {
            self.write_until_acknowledged(via, &format!("k{index}"));
        }
        self.written += count;
    }

    /// Asserts that every written key is readable through this member.
    pub fn assert_written(&self, index: usize) {
        for key in (0..self.written).map(|key| format!("k{key}")) {
            assert_eq!(self.value(index, &key), key, "through {}", NAMES[index]);
        }
    }

    /// Tries the members in `via` in order until one acknowledges the write. The value equals the key.
    pub fn write_until_acknowledged(&self, via: &[usize], key: &str) {
        let put = |index: &usize| self.request(*index, "PUT", key, key).is_ok_and(|response| response.status < 300);
        eventually("an acknowledged write", || via.iter().any(put).then_some(()));
    }
}

/// covers rows 68, 69, 70, 106, 108
#[test]
fn cluster_survives_loss_of_leader() {
    let mut cluster = Cluster::start();
    for (index, name) in NAMES.iter().enumerate() {
        let put = cluster.request(index, "PUT", &format!("through-{index}"), "v").expect("a response");
        assert_eq!(put.status, 201, "through {name}: {put:?}");
    }
    for index in 0..3 {
        for key in ["through-0", "through-1", "through-2"] {
            assert_eq!(cluster.value(index, key), "v");
        }
    }

    let leader = cluster.leader();
    cluster.kill(leader);
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    cluster.write(&others, 20);

    cluster.start_member(leader);
    cluster.wait_ready(leader);
    cluster.assert_written(leader);
    assert_eq!(cluster.value(leader, "through-0"), "v");
}

/// One writer's acknowledged writes, with their times, and its failures.
#[derive(Default)]
struct WriterLog {
    acknowledged: Vec<Instant>,
    keys: Vec<String>,
    failed: Vec<String>,
}

/// covers row 55
#[test]
fn leader_sigterm_under_load_fails_no_request() {
    // The leader abandons a transfer after 2 s, before any election timer fires, so a logged transfer cannot be an election.
    let mut cluster = Cluster::with_env(&[("KVNODE_DRAIN_DELAY", "2s"), ("KVNODE_ELECTION_TIMEOUT", "3s")]);
    let leader = cluster.leader();
    let term = cluster.metrics(leader).metric("kvfleet_raft_term");
    let leaving = cluster.members[leader].take().expect("it runs");
    let stop = AtomicBool::new(false);
    let acknowledged = AtomicUsize::new(0);
    let shared = &cluster;
    let logs: Vec<WriterLog> = std::thread::scope(|scope| {
        let write = |writer: usize| {
            let mut logs = WriterLog::default();
            // Like a load balancer, use the terminating member until it reports not ready.
            let mut via = writer % 3;
            for count in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                if !is_ready(shared.port(via, 1)) && via == leader {
                    via = (leader + 1) % 3;
                }
                let key = format!("w{writer}-{count}");
                match shared.request(via, "PUT", &key, "v") {
                    Ok(response) if response.status == 201 => {
                        logs.acknowledged.push(Instant::now());
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                        logs.keys.push(key);
                    }
                    other => logs.failed.push(format!("through {}: {other:?}", NAMES[via])),
                }
            }
            logs
        };
        let writers: Vec<_> = (0..6).map(|writer| scope.spawn(move || write(writer))).collect();
        let wait_for_writes = |count: usize| {
            let target = acknowledged.load(Ordering::Relaxed) + count;
            eventually("more writes", || (acknowledged.load(Ordering::Relaxed) >= target).then_some(()));
        };
        wait_for_writes(50);
        let (status, elapsed) = leaving.terminate();
        assert_eq!(status.code(), Some(0));
        assert!(elapsed > Duration::from_secs(2), "the drain delay was cut short: {elapsed:?}");
        wait_for_writes(50);
        stop.store(true, Ordering::Relaxed);
        time_limit::check("shutdown of the leader", elapsed, Duration::from_secs(10));
        writers.into_iter().map(|writer| writer.join().expect("no panic")).collect()
    });

    let failed: Vec<&String> = logs.iter().flat_map(|logs| &logs.failed).collect();
    assert!(failed.is_empty(), "{} writes failed: {failed:?}", failed.len());
    let mut times: Vec<Instant> = logs.iter().flat_map(|logs| logs.acknowledged.iter().copied()).collect();
    times.sort();
    let gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().expect("many writes");
    time_limit::check("largest gap between acknowledged writes", gap, Duration::from_millis(700));
    let other = (leader + 1) % 3;
    assert_eq!(cluster.metrics(other).metric("kvfleet_raft_term"), term + 1, "one change of leader");
    for key in logs.iter().flat_map(|logs| &logs.keys).step_by(17) {
        assert_eq!(
            cluster.request(other, "GET", key, "").expect("a response").status,
            200,
            "{key} is gone"
        );
    }
    let log = cluster.log_of(leader);
    assert!(log.contains("leadership handed over"), "{log}");
}

/// Returns the bytes that a member has sent to its peers, after and before compression.
fn sent_bytes(cluster: &Cluster, index: usize) -> (u64, u64) {
    let metrics = cluster.metrics(index);
    let names = ["kvfleet_peer_sent_bytes_total", "kvfleet_peer_sent_uncompressed_bytes_total"];
    names.map(|name| metrics.metric(name)).into()
}

/// covers row 117
#[test]
fn replication_is_compressed_only_above_enabled_threshold() {
    const VALUE_BYTES: usize = 200_000;
    for (threshold, compressed) in [("4Ki", true), ("0", false), ("1Mi", false)] {
        let cluster = Cluster::with_env(&[("KVNODE_COMPRESS_ABOVE", threshold)]);
        let leader = cluster.leader();
        let before = sent_bytes(&cluster, leader);
        for index in 0..5 {
            let text = "a text that repeats itself; ".repeat(VALUE_BYTES / 28);
            let put = cluster.request(leader, "PUT", &format!("text-{index}"), &text);
            assert_eq!(put.expect("a response").status, 201);
        }
        for index in 0..3 {
            assert_eq!(cluster.value(index, "text-4").len(), VALUE_BYTES / 28 * 28, "through {index}");
        }
        let after = sent_bytes(&cluster, leader);
        let (wire, plain) = (after.0 - before.0, after.1 - before.1);
        println!("compressAbove {threshold}: {wire} bytes sent for {plain}");
        // Only one follower, which completes the quorum, is certain to have received the values.
        assert!(plain > 5 * VALUE_BYTES as u64 * 9 / 10, "{threshold}: {plain}");
        if compressed {
            assert!(wire < plain / 5, "{threshold}: {wire} bytes sent for {plain}");
        } else {
            assert_eq!(wire, plain, "{threshold}");
        }
    }
}
