//! The fleet that the tests run.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use futures::future::join_all;
use kvfleet_api::admin::MemberAddress;
use kvfleet_identity::{Authority, ClusterId, Identity, Role};
use tempfile::TempDir;
use tokio::time::Instant;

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
/// A limit for what takes milliseconds on a quiet machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

pub(super) struct TestCluster {
    directory: TempDir,
    authority: Authority,
    pub(super) members: Vec<TestMember>,
}

/// A member that can be stopped and started again.
pub(super) struct TestMember {
    pub(super) id: u64,
    name: String,
    pub(super) address: String,
    faults: DiskFaults,
    /// What its program knows when it is started the next time.
    pub(super) levels: LevelSupport,
    /// With which setting it is started the next time.
    pub(super) max_batch: u64,
    running: Option<Group>,
}

impl TestCluster {
    /// Members that listen and are blank.
    pub(super) async fn blank(count: usize) -> Self {
        TestCluster::blank_with(vec![LevelSupport::ALL; count]).await
    }

    /// The same with programs that know these levels.
    async fn blank_with(levels: impl IntoIterator<Item = LevelSupport>) -> Self {
        let mut cluster = TestCluster {
            directory: tempfile::tempdir().unwrap(),
            authority: Authority::create(CLUSTER, None).unwrap(),
            members: Vec::new(),
        };
        for levels in levels {
            cluster.add_blank_with(levels).await;
        }
        cluster
    }

    /// A formed group with a tenant.
    pub(super) async fn formed(count: usize) -> Self {
        TestCluster::formed_with(vec![LevelSupport::ALL; count]).await
    }

    /// The same with programs that know these levels.
    pub(super) async fn formed_with(levels: impl IntoIterator<Item = LevelSupport>) -> Self {
        let cluster = TestCluster::blank_with(levels).await;
        cluster.group(0).initialize(cluster.addresses()).await.unwrap();
        for idx in 0..cluster.members.len() {
            cluster.wait_ready(idx).await;
        }
        let result = cluster.group(0).propose(put_tenant("t", 1), deadline()).await.unwrap();
        assert!(matches!(result, Response::Tenant(_)), "{result:?}");
        cluster
    }

    /// A formed group of three, who leads it, and the others.
    pub(super) async fn with_leader() -> (Self, usize, [usize; 2]) {
        let cluster = TestCluster::formed(3).await;
        let leader = cluster.leader().await;
        (cluster, leader, [1, 2].map(|next| (leader + next) % 3))
    }

    /// One more blank member.
    pub(super) async fn add_blank(&mut self) -> usize {
        self.add_blank_with(LevelSupport::ALL).await
    }

    pub(super) async fn add_blank_with(&mut self, levels: LevelSupport) -> usize {
        let name = format!("m{}", self.members.len() + 1);
        self.add_member(name, "127.0.0.1:0".to_owned(), levels).await
    }

    /// As [`TestCluster::join`], under the name and at the address of a member that is stopped.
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

    /// A directory of certificates of this fleet's CA.
    pub(super) fn certificates(&self, name: &str, identity: Identity) -> PathBuf {
        write_certificates(&self.directory.path().join(name), &self.authority, identity)
    }

    /// Where a member's files are.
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
        let settings = transport_settings(member.id, &member.name, levels);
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

    /// Starts a member and waits until clients can be sent there.
    pub(super) async fn start_ready(&mut self, idx: usize) {
        self.start(idx).await;
        self.wait_ready(idx).await;
    }

    /// Cuts a member off and stops it, as a crash looks to the others.
    pub(super) async fn stop(&mut self, idx: usize) {
        self.try_stop(idx).await.unwrap();
    }

    /// The same; answers how its log was closed.
    pub(super) async fn try_stop(&mut self, idx: usize) -> std::io::Result<()> {
        self.isolate(idx);
        let group = self.members[idx].running.take().unwrap();
        group.shutdown().await;
        // A group that has failed is down at once, sooner than its port is free for the next start.
        group.parts.core.transport.close_and_wait().await;
        let wal = group.parts.core.wal.clone();
        drop(group);
        close(wal).await
    }

    /// What a member's log meets.
    pub(super) fn faults(&self, idx: usize) -> &DiskFaults {
        &self.members[idx].faults
    }

    /// A transport in the name of a member whose group does not run.
    pub(super) async fn standalone_transport(&self, idx: usize) -> Transport {
        let certificates = self.certificates(&format!("tls-caller-{idx}"), MEMBER);
        let settings = transport_settings(self.members[idx].id, &self.members[idx].name, LevelSupport::ALL);
        let tls = TlsDirectory::open(&certificates, CLUSTER).unwrap();
        Transport::start(settings, "127.0.0.1:0", tls).await.unwrap()
    }

    /// Cuts a member off permanently; it goes on as if the others were gone.
    pub(super) fn isolate(&self, idx: usize) {
        self.transport(idx).close();
    }

    /// Takes the log away under a running member.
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

    /// Turns off the election timer of these members. They can then become leader only through a leadership transfer.
    pub(super) fn disable_election_timers(&self, members: &[usize]) {
        for idx in members {
            self.group(*idx).parts.core.raft.runtime_config().elect(false);
        }
    }

    /// Where the leader sits that all running members agree on.
    pub(super) async fn leader(&self) -> usize {
        self.leader_of(&self.running()).await
    }

    /// Where the leader sits that these members agree on.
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
            assert!(Instant::now() < limit, "no leader: {leaders:x?}");
            let _ = tokio::time::timeout(Duration::from_millis(20), self.group(running[0]).watch().changed()).await;
        }
    }

    /// Waits for a condition on a member.
    pub(super) async fn wait_for(&self, idx: usize, what: &str, condition: impl Fn(&Group) -> bool) {
        let limit = deadline();
        let mut status = self.group(idx).watch();
        while !condition(self.group(idx)) {
            assert!(Instant::now() < limit, "member {idx} is not {what}: {:?}", self.group(idx).status());
            let _ = tokio::time::timeout(Duration::from_millis(10), status.changed()).await;
        }
    }

    pub(super) async fn wait_ready(&self, idx: usize) {
        self.wait_for(idx, "ready", Group::is_ready).await;
    }

    /// Has so many clients do something at once, spread over all members, and waits for them.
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

    /// Puts so many records, through one member after the other.
    pub(super) async fn put_many(&self, count: usize) -> BTreeMap<String, String> {
        let mut written = BTreeMap::new();
        for number in 0..count {
            let (key, value) = (format!("k{number}"), format!("v{number}"));
            self.put(number % self.members.len(), &key, &value).await;
            written.insert(key, value);
        }
        written
    }

    /// What a linearizable read through a member finds.
    pub(super) async fn get(&self, idx: usize, key: &str) -> Option<String> {
        let point = self.group(idx).read_barrier(deadline()).await.unwrap();
        get(point, key).await
    }

    /// Every acknowledged write must be there, through every running member.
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
            assert!(missing.is_empty(), "acknowledged and not on member {idx}: {missing:?}");
        }
    }
}

/// Opens the rows of a member that is stopped. A reader of that moment has the files for a moment longer.
pub(super) fn open_store(path: &std::path::Path) -> FjallStore {
    let limit = std::time::Instant::now() + TIMEOUT;
    loop {
        match FjallStoreManager::open(path) {
            Err(error) if error.is_locked() && std::time::Instant::now() < limit => std::thread::yield_now(),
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
        election_timeout: Duration::from_millis(900),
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

/// Whether a put was done.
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

/// A read that must see everything acknowledged.
pub(super) async fn read(group: &Group, barrier: Barrier, deadline: Instant) -> Result<ReadPoint, ReadError> {
    match barrier {
        Barrier::Lease => group.read_barrier_for(None, Barrier::Lease, deadline).await,
        Barrier::Quorum => group.read_barrier(deadline).await,
    }
}

/// Whether an error leaves open that the write took effect.
pub(super) fn is_unknown(error: &ProposeError) -> bool {
    use kvfleet_api::error::Outcome;
    matches!(
        error,
        ProposeError::NoLeader { outcome: Outcome::Unknown }
            | ProposeError::Deadline { outcome: Outcome::Unknown }
            | ProposeError::Failed(_)
    )
}
