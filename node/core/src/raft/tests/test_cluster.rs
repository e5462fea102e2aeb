//! Test harness: a Raft group whose members run in this process, and can be stopped, restarted and isolated.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use futures::future::join_all;
use kvfleet_api::admin::MemberAddress;
use kvfleet_identity::{Authority, ClusterId, Identity, Role};
use tempfile::TempDir;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use super::{
    commands::{put, put_tenant},
    faulty_disk::{DiskFaults, FaultyDisk},
};
use crate::{
    log::{RealDisk, Wal, WalOptions},
    net::tls::TlsDirectory,
    peer::{Transport, TransportSettings},
    raft::{Barrier, Group, GroupSettings, MemberChange, ProposeError, ReadError, ReadPoint, StartError},
    state::{LevelSupport, Machine, OpResponse, Response, TenantId, View},
    storage::{FjallStore, FjallStoreManager},
};

pub(super) const CLUSTER: ClusterId = ClusterId::from_bytes([0x7b; 16]);
pub(super) const MEMBER: Identity = Identity {
    cluster: CLUSTER,
    role: Role::Member,
};
/// Generous timeout for operations that take milliseconds on an idle machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// Election timeout of tests that wait for a failover or for a lease to expire.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_millis(900);
/// Election timeout of a stable group. Its leases last 4 s, and its vote requests time out after 2 s.
pub(super) const STABLE_ELECTION_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Limits the clusters that run at once, so that the tests do not starve each other's heartbeats.
static RUNNING_CLUSTERS: Semaphore = Semaphore::const_new(4);

pub(super) struct TestCluster {
    directory: TempDir,
    authority: Authority,
    election_timeout: Duration,
    pub(super) members: Vec<TestMember>,
    _permit: SemaphorePermit<'static>,
}

/// Prints what each member was doing when the test failed.
impl Drop for TestCluster {
    fn drop(&mut self) {
        for (idx, member) in self.members.iter().enumerate().filter(|_| std::thread::panicking()) {
            println!("member {idx}: {:?}", member.running.as_ref().map(Group::status));
        }
    }
}

/// A member that can be stopped and restarted.
pub(super) struct TestMember {
    pub(super) id: u64,
    name: String,
    pub(super) address: String,
    faults: DiskFaults,
    /// Feature levels that the member supports from its next start.
    pub(super) levels: LevelSupport,
    /// Takes effect at the member's next start.
    pub(super) max_batch: u64,
    running: Option<Group>,
}

impl TestCluster {
    /// Starts `count` blank members.
    pub(super) async fn blank(count: usize) -> Self {
        TestCluster::blank_with(vec![LevelSupport::ALL; count], ELECTION_TIMEOUT).await
    }

    /// Starts one blank member for each item of `levels`.
    pub(super) async fn blank_with(levels: impl IntoIterator<Item = LevelSupport>, election_timeout: Duration) -> Self {
        let mut cluster = TestCluster {
            _permit: RUNNING_CLUSTERS.acquire().await.unwrap(),
            directory: tempfile::tempdir().unwrap(),
            authority: Authority::create(CLUSTER, None).unwrap(),
            election_timeout,
            members: Vec::new(),
        };
        for levels in levels {
            cluster.add_blank_with(levels).await;
        }
        cluster
    }

    /// Forms a group and creates the tenant `t`.
    pub(super) async fn formed(count: usize) -> Self {
        TestCluster::formed_with(vec![LevelSupport::ALL; count]).await
    }

    /// Like `formed`, with the given level support per member.
    pub(super) async fn formed_with(levels: impl IntoIterator<Item = LevelSupport>) -> Self {
        TestCluster::form(levels, ELECTION_TIMEOUT).await
    }

    /// Like `formed`, but the group keeps its leader and its leases during a stall. A failover takes seconds.
    pub(super) async fn stable(count: usize) -> Self {
        TestCluster::stable_with(vec![LevelSupport::ALL; count]).await
    }

    /// Like `stable`, with the given level support per member.
    pub(super) async fn stable_with(levels: impl IntoIterator<Item = LevelSupport>) -> Self {
        TestCluster::form(levels, STABLE_ELECTION_TIMEOUT).await
    }

    async fn form(levels: impl IntoIterator<Item = LevelSupport>, election_timeout: Duration) -> Self {
        let cluster = TestCluster::blank_with(levels, election_timeout).await;
        cluster.group(0).initialize(cluster.addresses()).await.unwrap();
        for idx in 0..cluster.members.len() {
            cluster.wait_ready(idx).await;
        }
        let result = cluster.group(0).propose(put_tenant("t", 1), deadline()).await.unwrap();
        assert!(matches!(result, Response::Tenant(_)), "{result:?}");
        for idx in cluster.running() {
            let has_tenant = |group: &Group| group.parts.core.views.latest().tenant("t").is_some();
            cluster.wait_for(idx, "aware of the tenant", has_tenant).await;
        }
        cluster
    }

    /// Forms a group of three. Also returns the indexes of the leader and the followers.
    pub(super) async fn with_leader() -> (Self, usize, [usize; 2]) {
        TestCluster::formed(3).await.into_roles().await
    }

    /// Like `with_leader`, for a [stable](TestCluster::stable) group.
    pub(super) async fn with_stable_leader() -> (Self, usize, [usize; 2]) {
        TestCluster::stable(3).await.into_roles().await
    }

    async fn into_roles(self) -> (Self, usize, [usize; 2]) {
        let leader = self.leader().await;
        (self, leader, [1, 2].map(|next| (leader + next) % 3))
    }

    /// Starts another blank member, and returns its index.
    pub(super) async fn add_blank(&mut self) -> usize {
        self.add_blank_with(LevelSupport::ALL).await
    }

    pub(super) async fn add_blank_with(&mut self, levels: LevelSupport) -> usize {
        let name = format!("m{}", self.members.len() + 1);
        // Another test could get an ephemeral port while the member is stopped.
        let port = kvfleet_harness::ports::find_free(1).unwrap();
        self.add_member(name, format!("127.0.0.1:{port}"), levels).await
    }

    /// Like [`TestCluster::add_blank`], with the name and address of a stopped member.
    pub(super) async fn add_replacement(&mut self, lost: usize) -> usize {
        let TestMember { name, address, .. } = &self.members[lost];
        self.add_member(name.clone(), address.clone(), LevelSupport::ALL).await
    }

    async fn add_member(&mut self, name: String, address: String, levels: LevelSupport) -> usize {
        let idx = self.members.len();
        self.members.push(TestMember {
            id: 0x1001 + idx as u64,
            name,
            address,
            faults: DiskFaults::new(),
            levels,
            max_batch: 4096,
            running: None,
        });
        self.start(idx).await;
        idx
    }

    pub(super) fn learner(&self, idx: usize) -> MemberAddress {
        let member = &self.members[idx];
        MemberAddress {
            id: member.id,
            name: member.name.clone(),
            peer: member.address.clone(),
            voter: false,
        }
    }

    pub(super) fn addresses(&self) -> Vec<MemberAddress> {
        let mut members: Vec<_> = (0..self.members.len()).map(|idx| self.learner(idx)).collect();
        members.iter_mut().for_each(|member| member.voter = true);
        members
    }

    /// Writes certificates issued by this cluster's CA, and returns their directory.
    pub(super) fn certificates(&self, name: &str, identity: Identity) -> PathBuf {
        write_certificates(&self.directory.path().join(name), &self.authority, identity)
    }

    /// Returns a member's data directory.
    pub(super) fn home(&self, idx: usize) -> PathBuf {
        self.directory.path().join(format!("member-{idx}"))
    }

    pub(super) async fn start(&mut self, idx: usize) {
        self.try_start(idx).await.unwrap();
    }

    pub(super) async fn try_start(&mut self, idx: usize) -> Result<(), StartError> {
        let certificates = self.certificates(&format!("tls-{idx}"), MEMBER);
        let home = self.home(idx);
        std::fs::create_dir_all(&home).unwrap();
        let member = &mut self.members[idx];
        let levels = member.levels;
        let settings = TransportSettings {
            election_timeout: self.election_timeout,
            ..transport_settings(member.id, &member.name, levels)
        };
        let tls = TlsDirectory::open(&certificates, CLUSTER).unwrap();
        let transport = Transport::start(settings, &member.address, tls).await.unwrap();
        member.address = transport.local_address().unwrap().to_string();
        let faults = member.faults.clone();
        let opened = tokio::task::spawn_blocking(move || {
            let directory = RealDisk::open(&home.join("raft")).unwrap();
            let wal = Wal::open_on(Arc::new(FaultyDisk { faults, directory }), WalOptions::default()).unwrap();
            let (machine, views) = Machine::open_with_max_level(open_store(&home.join("sm")), levels.highest).unwrap();
            (wal, machine, views)
        });
        let (wal, machine, views) = opened.await.unwrap();
        let settings = GroupSettings {
            max_batch: member.max_batch,
            election_timeout: self.election_timeout,
            ..group_settings(member.id, &member.name, &member.address)
        };
        match Group::start(settings, wal.clone(), machine, views, transport.clone()).await {
            Ok(group) => member.running = Some(group),
            Err(error) => {
                transport.close_and_wait().await;
                close(wal).await.unwrap();
                return Err(error);
            }
        }
        Ok(())
    }

    /// Starts a member and waits until it is ready.
    pub(super) async fn start_ready(&mut self, idx: usize) {
        self.start(idx).await;
        self.wait_ready(idx).await;
    }

    /// Isolates and stops a member. To its peers this looks like a crash.
    pub(super) async fn stop(&mut self, idx: usize) {
        self.try_stop(idx).await.unwrap();
    }

    /// Like `stop`, but returns the result of closing the log.
    pub(super) async fn try_stop(&mut self, idx: usize) -> std::io::Result<()> {
        self.isolate(idx);
        let group = self.members[idx].running.take().unwrap();
        group.shutdown().await;
        // A failed group shuts down at once, before its port is free for the next start.
        group.parts.core.transport.close_and_wait().await;
        let wal = group.parts.core.wal.clone();
        drop(group);
        close(wal).await
    }

    /// Returns the fault injector of a member's log.
    pub(super) fn faults(&self, idx: usize) -> &DiskFaults {
        &self.members[idx].faults
    }

    /// Starts a bare transport with the identity of a stopped member.
    pub(super) async fn standalone_transport(&self, idx: usize) -> Transport {
        let certificates = self.certificates(&format!("tls-caller-{idx}"), MEMBER);
        let settings = transport_settings(self.members[idx].id, &self.members[idx].name, LevelSupport::ALL);
        let tls = TlsDirectory::open(&certificates, CLUSTER).unwrap();
        Transport::start(settings, "127.0.0.1:0", tls).await.unwrap()
    }

    /// Permanently disconnects a member from its peers, and leaves it running.
    pub(super) fn isolate(&self, idx: usize) {
        self.transport(idx).close();
    }

    /// Closes the log of a running member.
    pub(super) async fn close_log(&self, idx: usize) {
        close(self.group(idx).parts.core.wal.clone()).await.unwrap();
    }

    pub(super) fn log_metrics(&self, idx: usize) -> crate::log::WalMetrics {
        self.group(idx).parts.core.wal.metrics()
    }

    pub(super) fn group(&self, idx: usize) -> &Group {
        self.members[idx].running.as_ref().unwrap()
    }

    pub(super) fn transport(&self, idx: usize) -> &Transport {
        &self.group(idx).parts.core.transport
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|idx| self.members[*idx].running.is_some()).collect()
    }

    /// Turns off the election timer of these members. They can then become leader only through a leadership transfer or an early
    /// election.
    pub(super) fn disable_election_timers(&self, members: &[usize]) {
        for idx in members {
            self.group(*idx).parts.core.raft.runtime_config().elect(false);
        }
    }

    pub(super) fn enable_election_timers(&self, members: &[usize]) {
        for idx in members {
            self.group(*idx).parts.core.raft.runtime_config().elect(true);
        }
    }

    /// Waits until all running members agree on a leader, and returns its index.
    pub(super) async fn leader(&self) -> usize {
        self.leader_of(&self.running()).await
    }

    /// Waits until the given members agree on a leader, and returns its index.
    pub(super) async fn leader_of(&self, running: &[usize]) -> usize {
        let limit = deadline();
        loop {
            let leader = |idx: &usize| self.group(*idx).status().leader.map(|leader| leader.id);
            let leaders: Vec<_> = running.iter().map(leader).collect();
            if let Some(leader) = leaders[0].filter(|_| leaders.iter().all(|leader| *leader == leaders[0]))
                && let Some(idx) = running.iter().find(|idx| self.members[**idx].id == leader)
                && self.group(*idx).status().role == Some(kvfleet_api::admin::Role::Primary)
            {
                return *idx;
            }
            assert!(Instant::now() < limit, "timed out: no leader: {leaders:x?}");
            let _ = tokio::time::timeout(Duration::from_millis(20), self.group(running[0]).watch().changed()).await;
        }
    }

    /// Waits for a condition on a member.
    pub(super) async fn wait_for(&self, idx: usize, what: &str, condition: impl Fn(&Group) -> bool) {
        let limit = deadline();
        let mut status = self.group(idx).watch();
        while !condition(self.group(idx)) {
            assert!(
                Instant::now() < limit,
                "timed out: member {idx} is not {what}: {:?}",
                self.group(idx).status()
            );
            let _ = tokio::time::timeout(Duration::from_millis(10), status.changed()).await;
        }
    }

    pub(super) async fn wait_ready(&self, idx: usize) {
        self.wait_for(idx, "ready", Group::is_ready).await;
    }

    /// Runs `clients` concurrent clients, spread over all members, to completion.
    pub(super) async fn run_clients<F>(&self, clients: usize, client: impl Fn(Group, usize) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let group = |number| self.group(number % self.members.len()).clone();
        let clients = (0..clients).map(|number| tokio::spawn(client(group(number), number)));
        join_all(clients).await.into_iter().for_each(Result::unwrap);
    }

    pub(super) async fn change(&self, via: usize, change: MemberChange) {
        self.group(via).change_members(change, deadline()).await.unwrap();
    }

    pub(super) async fn put(&self, idx: usize, key: &str, value: &str) -> u64 {
        let result = self.group(idx).propose(put(key, value), deadline()).await;
        match result.as_ref().map(Response::single_result) {
            Ok(Some(OpResponse::Put(written))) => written.revision,
            _ => panic!("put of {key} through member {idx}: {result:?}"),
        }
    }

    /// Puts `count` records, round-robin over the members.
    pub(super) async fn put_many(&self, count: usize) -> BTreeMap<String, String> {
        let mut written = BTreeMap::new();
        for number in 0..count {
            let key = format!("k{number}");
            let value = format!("v{number}");
            self.put(number % self.members.len(), &key, &value).await;
            written.insert(key, value);
        }
        written
    }

    /// Performs a linearizable read through a member.
    pub(super) async fn get(&self, idx: usize, key: &str) -> Option<String> {
        let point = self.group(idx).read_barrier(deadline()).await.unwrap();
        get(point, key).await
    }

    /// Asserts that every write in `written` is readable through every running member.
    pub(super) async fn assert_contains(&self, written: &BTreeMap<String, String>) {
        for idx in self.running() {
            let point = self.group(idx).read_barrier(deadline()).await.unwrap();
            let expected = written.clone();
            let missing = tokio::task::spawn_blocking(move || {
                let tenant = tenant(&point.view);
                expected
                    .into_iter()
                    .filter(|(key, value)| record(&point.view, tenant, key, point.now_ms).as_ref() != Some(value))
                    .collect::<Vec<_>>()
            });
            let missing = missing.await.unwrap();
            assert!(missing.is_empty(), "acknowledged writes are missing on member {idx}: {missing:?}");
        }
    }
}

/// Opens the store of a stopped member. Retries while it is locked, because a reader may briefly outlive the member.
pub(super) fn open_store(path: &std::path::Path) -> FjallStore {
    let limit = std::time::Instant::now() + TIMEOUT;
    loop {
        match FjallStoreManager::open(path) {
            Err(error) if error.is_locked() && std::time::Instant::now() < limit => std::thread::sleep(Duration::from_millis(1)),
            opened => return opened.unwrap(),
        }
    }
}

async fn close(wal: Wal) -> std::io::Result<()> {
    tokio::task::spawn_blocking(|| wal.close()).await.unwrap()
}

pub(super) fn transport_settings(id: u64, name: &str, levels: LevelSupport) -> TransportSettings {
    TransportSettings {
        cluster: CLUSTER,
        shard: 0,
        id,
        name: name.to_owned(),
        compress_above: 4 << 10,
        levels: levels.into(),
        election_timeout: ELECTION_TIMEOUT,
    }
}

pub(super) fn group_settings(id: u64, name: &str, address: &str) -> GroupSettings {
    GroupSettings {
        cluster_id: CLUSTER,
        shard: 0,
        id,
        name: name.to_owned(),
        peer_advertise: address.to_owned(),
        heartbeat_interval: Duration::from_millis(75),
        election_timeout: ELECTION_TIMEOUT,
        max_batch: 4096,
    }
}

pub(super) fn write_certificates(directory: &std::path::Path, authority: &Authority, identity: Identity) -> PathBuf {
    std::fs::create_dir_all(directory).unwrap();
    let issued = authority
        .issue(identity, &["localhost".to_owned(), "127.0.0.1".to_owned()], None)
        .unwrap();
    std::fs::write(directory.join("ca.crt"), &authority.pair().certificate).unwrap();
    std::fs::write(directory.join("tls.crt"), issued.certificate).unwrap();
    std::fs::write(directory.join("tls.key"), issued.key).unwrap();
    directory.to_owned()
}

/// Whether the result is a successful put.
pub(super) fn is_put(result: &Result<Response, ProposeError>) -> bool {
    matches!(result.as_ref().map(Response::single_result), Ok(Some(OpResponse::Put(_))))
}

fn tenant(view: &View) -> TenantId {
    view.tenant("t").unwrap().id
}

fn record(view: &View, tenant: TenantId, key: &str, now_ms: u64) -> Option<String> {
    view.get(tenant, key, now_ms)
        .unwrap()
        .map(|record| String::from_utf8(record.value.to_vec()).unwrap())
}

pub(super) async fn get(point: ReadPoint, key: &str) -> Option<String> {
    let key = key.to_owned();
    tokio::task::spawn_blocking(move || record(&point.view, tenant(&point.view), &key, point.now_ms))
        .await
        .unwrap()
}

/// Obtains a read point that includes all acknowledged writes.
pub(super) async fn read(group: &Group, barrier: Barrier, deadline: Instant) -> Result<ReadPoint, ReadError> {
    match barrier {
        Barrier::Lease => group.read_barrier_for(None, Barrier::Lease, deadline).await,
        Barrier::Quorum => group.read_barrier(deadline).await,
    }
}

/// Whether the write may have taken effect despite the error.
pub(super) fn is_unknown(error: &ProposeError) -> bool {
    use kvfleet_api::error::Outcome;
    matches!(
        error,
        ProposeError::NoLeader { outcome: Outcome::Unknown }
            | ProposeError::Deadline { outcome: Outcome::Unknown }
            | ProposeError::Failed(_)
    )
}
