//! Tests a cluster of three processes, started by the script in `examples/standalone`.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use kvfleet_local_cluster::{fleet::HIGH_RATE_LIMIT, group::GroupConfig, ports, process::command};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    http::{Response, Tenant, admin_request, get, is_ready, request, tls},
    member::{KVNODE, Member, eventually, new_group},
    time_limit,
};

pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// Up to three members on this machine.
pub struct Cluster {
    base_port: u16,
    /// Environment of the script that starts each member. `None` starts them without the script, and only the first forms the group.
    script_env: Option<Vec<(&'static str, &'static str)>>,
    pub group: GroupConfig,
    pub members: [Option<Member>; 3],
    pub acme: Tenant,
    /// Number of keys that [`Cluster::write`] has written.
    written: usize,
    // Dropped last, because the processes write to it until they exit.
    directory: TempDir,
}

impl Cluster {
    fn new(group: GroupConfig, directory: TempDir) -> Cluster {
        Cluster {
            base_port: ports::find_free(40).unwrap(),
            script_env: None,
            group,
            members: [None, None, None],
            acme: Tenant::default(),
            written: 0,
            directory,
        }
    }

    pub fn start() -> Cluster {
        Cluster::with_env(&[])
    }

    /// Starts three members with these environment variables.
    pub fn with_env(variables: &[(&'static str, &'static str)]) -> Cluster {
        let home = tempfile::tempdir().expect("a directory");
        // The script generates the certificates and the cluster id.
        let (id, directory) = (String::new(), home.path().to_owned());
        let mut cluster = Cluster::new(GroupConfig { id, directory }, home);
        cluster.script_env = Some(variables.to_vec());
        (0..3).for_each(|index| cluster.start_member(index));
        cluster.acme = Tenant::load(&cluster.group, "acme");
        cluster.group.id = std::fs::read_to_string(cluster.home().join("cluster-id"))
            .unwrap()
            .trim()
            .to_owned();
        (0..3).for_each(|index| cluster.wait_ready(index));
        cluster
    }

    /// Starts a group of one member. The other two start blank, and wait to be added.
    pub fn single_member() -> Cluster {
        let home = tempfile::tempdir().expect("a directory");
        let group = new_group(home.path(), &format!("- {{name: acme, {HIGH_RATE_LIMIT}}}\n"));
        let mut cluster = Cluster::new(group, home);
        cluster.start_member(0);
        cluster.acme = Tenant::load(&cluster.group, "acme");
        cluster
    }

    pub fn start_member(&mut self, index: usize) {
        if self.script_env.is_some() {
            return self.start_member_with(index, &[]);
        }
        let (name, base_port) = (NAMES[index], self.port(index, 0).port());
        let founder_args = (index == 0).then(|| self.group.founder_arguments(name, &format!("{name}={}", self.port(index, 4))));
        self.members[index] = Some(Member::in_group(
            &self.group,
            [name, name],
            base_port,
            &founder_args.unwrap_or_default(),
        ));
    }

    /// Starts a member through the script, with additional environment variables.
    pub fn start_member_with(&mut self, index: usize, extra_env: &[(&str, &str)]) {
        let (name, script_env) = (NAMES[index], self.script_env.as_ref().expect("a cluster of the script"));
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/standalone/member");
        let mut command = command(script);
        command
            .arg(name)
            .env("KVNODE", KVNODE)
            .env("KVFLEET_DIR", self.home())
            .env("KVFLEET_PORT", self.base_port.to_string())
            // The tests need only a few MB, and must pass on a nearly full disk.
            .env("KVNODE_DISK_RESERVE", "1Mi")
            .envs(script_env.iter().copied())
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

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.members[index].take().expect("it runs").kill();
    }

    /// Stops a member with SIGTERM.
    pub fn terminate(&mut self, index: usize) -> (ExitStatus, Duration) {
        self.members[index].take().expect("it runs").terminate()
    }

    /// Sends one request to a member's admin port with the operator's certificate.
    pub fn try_admin(&self, index: usize, method: &str, path: &str, body: Option<&Value>) -> std::io::Result<Response> {
        admin_request(self.port(index, 3), &self.operator_tls(), method, path, body)
    }

    pub fn operator_tls(&self) -> std::sync::Arc<rustls::ClientConfig> {
        tls(&self.home().join("certs"), "operator", &self.group.id)
    }

    /// Repeats an admin request without a body until the member responds.
    pub fn admin(&self, index: usize, method: &str, path: &str) -> Response {
        eventually("a response from the admin port", || self.try_admin(index, method, path, None).ok())
    }

    /// Returns a member's report on itself and its group.
    pub fn report(&self, index: usize) -> Value {
        self.admin(index, "GET", "/admin/members").json()
    }

    /// Returns the ids of the voters, according to this member.
    pub fn voters(&self, index: usize) -> Vec<String> {
        let report = self.report(index);
        let members = report["members"].as_array().expect("a list");
        let voters = members.iter().filter(|member| member["voter"] == true);
        voters.map(|member| member["id"].as_str().expect("text").to_owned()).collect()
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
        let load = kvfleet_local_cluster::wait::SetOnDrop(&stop);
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
        drop(load);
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
