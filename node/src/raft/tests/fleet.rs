//! The fleet that the tests run.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use futures::future::join_all;
use kvfleet_api::admin::MemberAddress;
use kvfleet_identity::{Authority, ClusterId, Identity, Role};
use tempfile::TempDir;
use tokio::time::Instant;

use super::{
    commands::{put, put_tenant},
    gate::{Gate, Gated},
};
use crate::{
    log::{Directory, Options, Wal},
    net::tls::TlsDirectory,
    peer::{Transport, TransportSettings},
    raft::{Barrier, Change, Group, GroupSettings, ProposeError, ReadError, ReadPoint, StartError},
    state::{Done, Machine, Response, Supported, TenantId, View},
    storage::{FjallStore, FjallStores},
};

pub(super) const CLUSTER: ClusterId = ClusterId::from_bytes([0x7b; 16]);
pub(super) const MEMBER: Identity = Identity {
    cluster: CLUSTER,
    role: Role::Member,
};
/// A limit for what takes milliseconds on a quiet machine.
pub(super) const LIMIT: Duration = Duration::from_secs(30);

pub(super) fn soon() -> Instant {
    Instant::now() + LIMIT
}

pub(super) struct Fleet {
    directory: TempDir,
    authority: Authority,
    pub(super) seats: Vec<Seat>,
}

/// A member that can be stopped and started again.
pub(super) struct Seat {
    pub(super) id: u64,
    name: String,
    pub(super) address: String,
    gate: Gate,
    /// What its program knows when it is started the next time.
    pub(super) levels: Supported,
    /// With which setting it is started the next time.
    pub(super) max_batch: u64,
    running: Option<Group>,
}

impl Fleet {
    /// Members that listen and are blank.
    pub(super) async fn blank(count: usize) -> Self {
        Fleet::blank_of(vec![Supported::ALL; count]).await
    }

    /// The same with programs that know these levels.
    async fn blank_of(levels: impl IntoIterator<Item = Supported>) -> Self {
        let mut fleet = Fleet {
            directory: tempfile::tempdir().unwrap(),
            authority: Authority::create(CLUSTER, None).unwrap(),
            seats: Vec::new(),
        };
        for levels in levels {
            fleet.join_knowing(levels).await;
        }
        fleet
    }

    /// A formed group with a tenant.
    pub(super) async fn formed(count: usize) -> Self {
        Fleet::formed_of(vec![Supported::ALL; count]).await
    }

    /// The same with programs that know these levels.
    pub(super) async fn formed_of(levels: impl IntoIterator<Item = Supported>) -> Self {
        let fleet = Fleet::blank_of(levels).await;
        fleet.group(0).initialize(fleet.addresses()).await.unwrap();
        for at in 0..fleet.seats.len() {
            fleet.until_ready(at).await;
        }
        let answer = fleet.group(0).propose(put_tenant("t", 1), soon()).await.unwrap();
        assert!(matches!(answer, Response::Tenant(_)), "{answer:?}");
        fleet
    }

    /// A formed group of three, who leads it, and the others.
    pub(super) async fn led() -> (Self, usize, [usize; 2]) {
        let fleet = Fleet::formed(3).await;
        let leader = fleet.leader().await;
        (fleet, leader, [1, 2].map(|next| (leader + next) % 3))
    }

    /// One more blank member.
    pub(super) async fn join(&mut self) -> usize {
        self.join_knowing(Supported::ALL).await
    }

    pub(super) async fn join_knowing(&mut self, levels: Supported) -> usize {
        let name = format!("m{}", self.seats.len() + 1);
        self.join_as(name, "127.0.0.1:0".to_owned(), levels).await
    }

    /// As [`Fleet::join`], under the name and at the address of a member that is stopped.
    pub(super) async fn join_in_place_of(&mut self, lost: usize) -> usize {
        let Seat { name, address, .. } = &self.seats[lost];
        self.join_as(name.clone(), address.clone(), Supported::ALL).await
    }

    async fn join_as(&mut self, name: String, address: String, levels: Supported) -> usize {
        let at = self.seats.len();
        self.seats.push(Seat {
            id: 0x1001 + at as u64,
            name,
            address,
            gate: Gate::new(),
            levels,
            max_batch: 4096,
            running: None,
        });
        self.start(at).await;
        at
    }

    pub(super) fn learner(&self, at: usize) -> MemberAddress {
        let seat = &self.seats[at];
        MemberAddress {
            id: seat.id,
            name: seat.name.clone(),
            peer: seat.address.clone(),
            voter: false,
        }
    }

    pub(super) fn addresses(&self) -> Vec<MemberAddress> {
        let mut members: Vec<_> = (0..self.seats.len()).map(|at| self.learner(at)).collect();
        members.iter_mut().for_each(|member| member.voter = true);
        members
    }

    /// A directory of certificates of this fleet's CA.
    pub(super) fn certificates(&self, name: &str, identity: Identity) -> PathBuf {
        write_certificates(&self.directory.path().join(name), &self.authority, identity)
    }

    /// Where a member's files are.
    pub(super) fn home(&self, at: usize) -> PathBuf {
        self.directory.path().join(format!("member-{at}"))
    }

    pub(super) async fn start(&mut self, at: usize) {
        self.try_start(at).await.unwrap();
    }

    pub(super) async fn try_start(&mut self, at: usize) -> Result<(), StartError> {
        let certificates = self.certificates(&format!("tls-{at}"), MEMBER);
        let home = self.home(at);
        std::fs::create_dir_all(&home).unwrap();
        let seat = &mut self.seats[at];
        let levels = seat.levels;
        let settings = transport_settings(seat.id, &seat.name, levels);
        let tls = TlsDirectory::open(&certificates, CLUSTER).unwrap();
        let transport = Transport::start(settings, &seat.address, tls).await.unwrap();
        seat.address = transport.local_address().unwrap().to_string();
        let gate = seat.gate.clone();
        let opened = tokio::task::spawn_blocking(move || {
            let directory = Directory::open(&home.join("raft")).unwrap();
            let wal = Wal::open_on(Arc::new(Gated { gate, directory }), Options::default()).unwrap();
            let (machine, views) = Machine::open_knowing(open_rows(&home.join("sm")), levels.highest).unwrap();
            (wal, machine, views)
        });
        let (wal, machine, views) = opened.await.unwrap();
        let settings = GroupSettings {
            max_batch: seat.max_batch,
            ..settings_of(seat.id, &seat.name, &seat.address)
        };
        match Group::start(settings, wal.clone(), machine, views, transport.clone()).await {
            Ok(group) => seat.running = Some(group),
            Err(error) => {
                transport.closed().await;
                close(wal).await.unwrap();
                return Err(error);
            }
        }
        Ok(())
    }

    /// Starts a member and waits until clients can be sent there.
    pub(super) async fn bring_back(&mut self, at: usize) {
        self.start(at).await;
        self.until_ready(at).await;
    }

    /// Cuts a member off and stops it, as a crash looks to the others.
    pub(super) async fn stop(&mut self, at: usize) {
        self.end(at).await.unwrap();
    }

    /// The same; answers how its log was closed.
    pub(super) async fn end(&mut self, at: usize) -> std::io::Result<()> {
        self.cut(at);
        let group = self.seats[at].running.take().unwrap();
        group.shutdown().await;
        // A group that has failed is down at once, sooner than its port is free for the next start.
        group.parts.core.transport.closed().await;
        let wal = group.parts.core.wal.clone();
        drop(group);
        close(wal).await
    }

    /// What a member's log meets.
    pub(super) fn gate(&self, at: usize) -> &Gate {
        &self.seats[at].gate
    }

    /// A transport in the name of a member whose group does not run.
    pub(super) async fn caller(&self, at: usize) -> Transport {
        let certificates = self.certificates(&format!("tls-caller-{at}"), MEMBER);
        let settings = transport_settings(self.seats[at].id, &self.seats[at].name, Supported::ALL);
        let tls = TlsDirectory::open(&certificates, CLUSTER).unwrap();
        Transport::start(settings, "127.0.0.1:0", tls).await.unwrap()
    }

    /// Cuts a member off permanently; it goes on as if the others were gone.
    pub(super) fn cut(&self, at: usize) {
        self.transport(at).close();
    }

    /// Takes the log away under a running member.
    pub(super) async fn close_log(&self, at: usize) {
        close(self.group(at).parts.core.wal.clone()).await.unwrap();
    }

    pub(super) fn log_metrics(&self, at: usize) -> crate::log::Metrics {
        self.group(at).parts.core.wal.metrics()
    }

    pub(super) fn group(&self, at: usize) -> &Group {
        self.seats[at].running.as_ref().unwrap()
    }

    pub(super) fn transport(&self, at: usize) -> &Transport {
        &self.group(at).parts.core.transport
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.seats.len()).filter(|at| self.seats[*at].running.is_some()).collect()
    }

    /// Turns off the election timer of these members. They can then become leader only through a leadership transfer.
    pub(super) fn disable_election_timers(&self, members: &[usize]) {
        for at in members {
            self.group(*at).parts.core.raft.runtime_config().elect(false);
        }
    }

    /// Where the leader sits that all running members agree on.
    pub(super) async fn leader(&self) -> usize {
        self.leader_of(&self.running()).await
    }

    /// Where the leader sits that these members agree on.
    pub(super) async fn leader_of(&self, running: &[usize]) -> usize {
        let limit = soon();
        loop {
            let leader = |at: &usize| self.group(*at).status().leader.map(|leader| leader.id);
            let known: Vec<_> = running.iter().map(leader).collect();
            if let Some(leader) = known[0].filter(|_| known.iter().all(|leader| *leader == known[0]))
                && let Some(at) = running.iter().find(|at| self.seats[**at].id == leader)
                && self.group(*at).status().role == Some(kvfleet_api::admin::Role::Primary)
            {
                return *at;
            }
            assert!(Instant::now() < limit, "no leader: {known:x?}");
            let _ = tokio::time::timeout(Duration::from_millis(20), self.group(running[0]).watch().changed()).await;
        }
    }

    /// Waits for a condition on a member.
    pub(super) async fn until(&self, at: usize, what: &str, condition: impl Fn(&Group) -> bool) {
        let limit = soon();
        let mut news = self.group(at).watch();
        while !condition(self.group(at)) {
            assert!(Instant::now() < limit, "member {at} is not {what}: {:?}", self.group(at).status());
            let _ = tokio::time::timeout(Duration::from_millis(10), news.changed()).await;
        }
    }

    pub(super) async fn until_ready(&self, at: usize) {
        self.until(at, "ready", Group::is_ready).await;
    }

    /// Has so many clients do something at once, spread over all members, and waits for them.
    pub(super) async fn at_once<F>(&self, clients: usize, act: impl Fn(Group, usize) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let group = |number| self.group(number % self.seats.len()).clone();
        let clients = (0..clients).map(|number| tokio::spawn(act(group(number), number)));
        join_all(clients).await.into_iter().for_each(Result::unwrap);
    }

    pub(super) async fn change(&self, through: usize, change: Change) {
        self.group(through).change_members(change, soon()).await.unwrap();
    }

    pub(super) async fn put(&self, at: usize, key: &str, value: &str) -> u64 {
        let answer = self.group(at).propose(put(key, value), soon()).await;
        match answer.as_ref().map(Response::done) {
            Ok(Some(Done::Put(written))) => written.revision,
            _ => panic!("put of {key} through member {at}: {answer:?}"),
        }
    }

    /// Puts so many records, through one member after the other.
    pub(super) async fn put_many(&self, count: usize) -> BTreeMap<String, String> {
        let mut written = BTreeMap::new();
        for number in 0..count {
            let (key, value) = (format!("k{number}"), format!("v{number}"));
            self.put(number % self.seats.len(), &key, &value).await;
            written.insert(key, value);
        }
        written
    }

    /// What a linearizable read through a member finds.
    pub(super) async fn get(&self, at: usize, key: &str) -> Option<String> {
        let point = self.group(at).read_barrier(soon()).await.unwrap();
        get(point, key).await
    }

    /// Every acknowledged write must be there, through every running member.
    pub(super) async fn assert_holds(&self, written: &BTreeMap<String, String>) {
        for at in self.running() {
            let point = self.group(at).read_barrier(soon()).await.unwrap();
            let expected = written.clone();
            let missing = tokio::task::spawn_blocking(move || {
                let tenant = tenant(&point.view);
                expected
                    .into_iter()
                    .filter(|(key, value)| record(&point.view, tenant, key, point.now_ms).as_ref() != Some(value))
                    .collect::<Vec<_>>()
            });
            let missing = missing.await.unwrap();
            assert!(missing.is_empty(), "acknowledged and not on member {at}: {missing:?}");
        }
    }
}

/// Opens the rows of a member that is stopped. A reader of that moment has the files for a moment longer.
pub(super) fn open_rows(folder: &std::path::Path) -> FjallStore {
    let limit = std::time::Instant::now() + LIMIT;
    loop {
        match FjallStores::open(folder) {
            Err(error) if error.is_locked() && std::time::Instant::now() < limit => std::thread::yield_now(),
            opened => return opened.unwrap(),
        }
    }
}

async fn close(wal: Wal) -> std::io::Result<()> {
    tokio::task::spawn_blocking(|| wal.close()).await.unwrap()
}

pub(super) fn transport_settings(id: u64, name: &str, levels: Supported) -> TransportSettings {
    TransportSettings {
        cluster: CLUSTER,
        shard: 0,
        id,
        name: name.to_owned(),
        compress_above: 4 << 10,
        levels: levels.into(),
    }
}

pub(super) fn settings_of(id: u64, name: &str, address: &str) -> GroupSettings {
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
pub(super) fn is_put(answer: &Result<Response, ProposeError>) -> bool {
    matches!(answer.as_ref().map(Response::done), Ok(Some(Done::Put(_))))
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
        Barrier::Lease => group.read_for(None, Barrier::Lease, deadline).await,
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
