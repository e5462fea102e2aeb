//! A simulated member: the state that survives crashes, and the process that runs on it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use fastrand::Rng;
use kvfleet_api::admin::{MemberAddress, MemberState, Role};
use tokio::time::Instant;
use turmoil::net::{TcpListener, TcpStream};

use super::{
    client,
    store::MemoryStore,
    world::{MemberStatus, World},
};
use crate::{
    log::{Wal, WalOptions, fake::FakeDisk, task::AckedState},
    peer::{Transport, TransportSettings, simulated},
    raft::{
        Group,
        tests::test_cluster::{CLUSTER, ELECTION_TIMEOUT, group_settings},
    },
    runtime::{self, simulated::SimProcess},
    state::{LevelSupport, Machine, Views},
};

const PORT: u16 = 7000;
const OBSERVE_INTERVAL: Duration = Duration::from_millis(20);
const CLIENTS_PER_MEMBER: usize = 2;

/// A member's identity and storage, which outlive its process.
pub(super) struct SimMember {
    pub(super) idx: usize,
    pub(super) disk: FakeDisk,
    pub(super) store: MemoryStore,
    pub(super) acked: Arc<Mutex<AckedState>>,
    pub(super) incarnation: Mutex<Incarnation>,
    group_size: usize,
    seed: u64,
    world: Arc<World>,
}

#[derive(Default)]
pub(super) struct Incarnation {
    pub(super) number: u64,
    pub(super) process: Option<Arc<SimProcess>>,
    pub(super) clock_offset_ms: i64,
    /// The highest term that the member was observed in twice, and so must have persisted.
    term: u64,
}

pub(super) fn name(idx: usize) -> String {
    format!("m{idx}")
}

pub(super) fn id(idx: usize) -> u64 {
    0x1000 + idx as u64
}

impl SimMember {
    pub(super) fn new(idx: usize, group_size: usize, seed: u64, world: Arc<World>) -> Arc<Self> {
        Arc::new(SimMember {
            idx,
            disk: FakeDisk::new(),
            store: MemoryStore::default(),
            acked: Arc::default(),
            incarnation: Mutex::default(),
            group_size,
            seed,
            world,
        })
    }

    fn members(&self) -> Vec<MemberAddress> {
        (0..self.group_size)
            .map(|idx| MemberAddress {
                id: id(idx),
                name: name(idx),
                peer: format!("{}:{PORT}", name(idx)),
                voter: true,
            })
            .collect()
    }

    /// Runs one incarnation of the member, until the simulation kills it.
    pub(super) async fn run(self: Arc<Self>) -> turmoil::Result {
        let (process, incarnation) = {
            let mut incarnation = self.incarnation.lock().unwrap();
            incarnation.number += 1;
            let seed = self.seed ^ (incarnation.number << 32) ^ (self.idx as u64) << 56;
            let process = SimProcess::new(Arc::clone(&self.world.now_ms), incarnation.clock_offset_ms, seed);
            incarnation.process = Some(Arc::clone(&process));
            (process, incarnation.number)
        };
        let result = runtime::simulated::run_in(process, Arc::clone(&self).start(incarnation)).await;
        if result.is_err() && !self.disk.has_power() {
            // The process has noticed the power loss. The simulation kills it within a few milliseconds.
            return std::future::pending().await;
        }
        result
    }

    async fn start(self: Arc<Self>, incarnation: u64) -> turmoil::Result {
        let idx = self.idx;
        let mut rng = Rng::with_seed(self.seed.wrapping_mul(31) ^ (incarnation << 8) ^ idx as u64);
        let world = Arc::clone(&self.world);
        let max_latency_us = if rng.u64(..8) == 0 { 20_000 } else { 2_000 };
        let latency = {
            let world = Arc::clone(&world);
            move || {
                let micros = 50 + rng.u64(..max_latency_us);
                world.trace(format!("m{idx} writes, {micros} us"));
                Duration::from_micros(micros)
            }
        };
        let options = WalOptions {
            segment_bytes: 64 << 10,
            first_segment_bytes: 32 << 10,
            cache_bytes: crate::runtime::memory::Capacity::Fixed(8 << 10),
            ..WalOptions::default()
        };
        let wal = match Wal::open_as_task(Arc::new(self.disk.clone()), options, latency, Arc::clone(&self.acked)) {
            Ok(wal) => wal,
            // Not damage: the power was cut again just after the start.
            Err(error) if !self.disk.has_power() => return Err(error.into()),
            Err(error) => {
                world.trace(format!("m{idx} rejects its log: {error}"));
                world.state().damaged_logs.insert(idx, error.to_string());
                return std::future::pending().await;
            }
        };
        self.check_recovered(&wal);
        let (machine, views) = Machine::open(self.store.clone())?;
        world.trace(format!(
            "m{idx} starts incarnation {incarnation}: last {:?}, applied {:?}",
            wal.last(),
            machine.applied()
        ));

        let address = format!("{}:{PORT}", name(idx));
        let settings = group_settings(id(idx), &name(idx), &address);
        let transport = self.listen(&address).await?;
        let group = Group::start(settings, wal.clone(), machine, views.clone(), transport).await?;
        for number in 0..CLIENTS_PER_MEMBER {
            runtime::spawn(client::run(group.clone(), Arc::clone(&self), incarnation, number));
        }
        self.observe(&group, &wal, &views).await
    }

    async fn listen(&self, address: &str) -> turmoil::Result<Transport> {
        let server = simulated::SimServer::new(TransportSettings {
            cluster: CLUSTER,
            shard: 0,
            id: id(self.idx),
            name: name(self.idx),
            compress_above: 4 << 10,
            levels: LevelSupport::ALL.into(),
            election_timeout: ELECTION_TIMEOUT,
        });
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        let local = listener.local_addr()?;
        let accepting = {
            let server = server.clone();
            runtime::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let server = server.clone();
                    runtime::spawn(async move { server.serve(stream).await });
                }
            })
        };
        let _ = address;
        Ok(server.transport(Sockets, local, accepting))
    }

    /// Checks that everything acknowledged before the crash was recovered.
    fn check_recovered(&self, wal: &Wal) {
        let acked = *self.acked.lock().unwrap();
        let term = self.incarnation.lock().unwrap().term;
        self.world.check(super::invariants::durability::check(self.idx, &acked, term, wal));
    }

    /// Periodically records this member's status and checks the invariants.
    async fn observe(&self, group: &Group, wal: &Wal, views: &Views) -> turmoil::Result {
        let idx = self.idx;
        let world = &self.world;
        let mut checked = 0;
        let mut previous = None;
        let mut previous_term = 0;
        let mut last_attempt = Instant::now();
        loop {
            let status = group.status();
            if idx == 0 && status.state == MemberState::Blank && last_attempt.elapsed() > Duration::from_millis(100) {
                last_attempt = Instant::now();
                let outcome = group.initialize(self.members()).await;
                world.trace(format!("m{idx} forms the group: {outcome:?}"));
            }
            // A term that is observed twice has been persisted, and is not still being saved.
            if status.term == previous_term {
                let mut incarnation = self.incarnation.lock().unwrap();
                incarnation.term = incarnation.term.max(status.term);
            }
            previous_term = status.term;
            let view = views.latest();
            let applied = view.applied().map_or(0, |applied| applied.index);
            // Zero until the first entry is applied, so that entry 0 is not skipped.
            let applied_end = view.applied().map_or(0, |applied| applied.index + 1);
            let raft_state = (status.term, status.role, status.leader.as_ref().map(|leader| leader.id));
            let is_leader = status.role == Some(Role::Primary);
            let digest = self.store.digest();
            let entries = wal.read(checked..applied_end, usize::MAX)?;
            checked = applied_end;
            {
                let mut state = world.state();
                if previous.as_ref() != Some(&raft_state) {
                    state.trace.push(format!(
                        "m{idx} term {} {:?} leader {:x?}",
                        raft_state.0, raft_state.1, raft_state.2
                    ));
                    previous = Some(raft_state);
                }
                state.status.insert(
                    idx,
                    MemberStatus {
                        leader: raft_state.2,
                        applied,
                        last_index: status.last_log_index.unwrap_or(0),
                        ready: group.is_ready(),
                        digest,
                    },
                );
            }
            let outcome = {
                let observer = &mut world.state().observer;
                observer.observe(idx, raft_state.0, is_leader, entries, applied_end, digest)
            };
            world.check(outcome);
            if applied > 0 {
                client::ensure_tenant(group, &view, world).await;
            }
            tokio::time::sleep(OBSERVE_INTERVAL).await;
        }
    }

    pub(super) fn world(&self) -> &Arc<World> {
        &self.world
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }
}

struct Sockets;

impl simulated::Connect for Sockets {
    type Stream = TcpStream;

    async fn connect(&self, address: &str) -> std::io::Result<TcpStream> {
        TcpStream::connect(address).await
    }
}
