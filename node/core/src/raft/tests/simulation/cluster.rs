//! Runs one seed: forms a cluster, injects faults for a while, heals them all, and verifies the result.

use std::{
    cell::Cell,
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use fastrand::Rng;

use super::{
    faults::Faults,
    history::Totals,
    invariants::{self, FinalStatus},
    member::{SimMember, id, name},
    world::{Trace, World},
};
use crate::{log::fake::FlushMode, runtime::simulated::SimProcess};

/// Simulated time per step.
const TICK: Duration = Duration::from_millis(1);
/// Duration of fault injection.
const FAULT_PHASE_MS: u64 = 10_000;
/// Maximum time to form the group, and to converge after healing.
const SETTLE_TIMEOUT_MS: u64 = 30_000;

/// `FLUSHES=ignored` makes disks report flushes as done without performing them.
pub(super) const FLUSHES: &str = "FLUSHES";
pub(super) const IGNORED: &str = "ignored";
/// `FAULTS=none` disables fault injection.
pub(super) const FAULTS: &str = "FAULTS";
pub(super) const NONE: &str = "none";

pub(super) struct SeedReport {
    pub(super) seed: u64,
    pub(super) violation: Option<String>,
    pub(super) trace: Trace,
    pub(super) totals: Totals,
}

impl SeedReport {
    pub(super) fn print(&self) {
        self.trace.print_last(trace_lines());
        println!("seed {}: {}", self.seed, self.totals);
        self.totals.print();
        if let Some(violation) = &self.violation {
            println!("seed {} breaks an invariant: {violation}", self.seed);
            println!("replay it: KVFLEET_SEED={} make test-simulation", self.seed);
        }
    }
}

fn trace_lines() -> usize {
    std::env::var("TRACE").ok().and_then(|lines| lines.parse().ok()).unwrap_or(60)
}

pub(super) fn run(seed: u64) -> SeedReport {
    crate::runtime::simulated::activate();
    let world = World::new();
    let result = catch_unwind(AssertUnwindSafe(|| simulate(seed, &world)));
    let mut state = world.state();
    let mut totals = state.history.totals();
    totals.leaders = state.observer.leaders();
    totals.refused_logs = state.damaged_logs.len() as u64;
    let violation = match result {
        Ok(faults) => {
            totals.faults = faults.count;
            totals.crashes = faults.crashes;
            totals.damaged = faults.damaged;
            state.violation.take()
        }
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Some(format!("something panicked: {}", text.unwrap_or_default()))
        }
    };
    SeedReport {
        seed,
        violation,
        trace: std::mem::take(&mut state.trace),
        totals,
    }
}

fn simulate(seed: u64, world: &Arc<World>) -> Faults {
    let mut rng = Rng::with_seed(seed.wrapping_mul(0x2545_F491_4F6C_DD1D).rotate_left(17));
    let mut faults = Faults::default();
    let mut cluster = Cluster::new(seed, &mut rng, world);
    let formed = |cluster: &Cluster<'_>| cluster.all_ready();
    if !cluster.step_until(SETTLE_TIMEOUT_MS, formed) {
        cluster.report_violation("the group was never formed");
        return faults;
    }
    let no_faults = std::env::var(FAULTS).is_ok_and(|faults| faults == NONE);
    let until = world.tick() + FAULT_PHASE_MS;
    while world.tick() < until && !cluster.has_violation() {
        if !no_faults {
            faults.step(&mut cluster, &mut rng, world.tick());
        }
        cluster.step();
    }
    faults.heal(&mut cluster);
    cluster.trace("everything is healed".to_owned());
    cluster.step_by(Duration::from_millis(1_500));
    world.clients_stopped.store(true, Ordering::Relaxed);
    // Require convergence for longer than it takes to observe every member again.
    let settled_ms = Cell::new(0);
    let is_settled = |cluster: &Cluster<'_>| {
        settled_ms.set(if cluster.is_converged() { settled_ms.get() + 1 } else { 0 });
        settled_ms.get() > 100
    };
    if !cluster.step_until(SETTLE_TIMEOUT_MS, is_settled) {
        let status = format!("{:?}", world.state().status);
        cluster.report_violation(&format!("no convergence within {SETTLE_TIMEOUT_MS} ms after healing: {status}"));
    }
    if !cluster.has_violation() {
        let final_status: FinalStatus = {
            let healthy = cluster.healthy();
            let state = world.state();
            let status = |idx: &usize| Some((*idx, state.status.get(idx)?.clone()));
            healthy.iter().filter_map(status).collect()
        };
        let verified = {
            let state = world.state();
            invariants::verify(&state.observer, &state.history, &state.crashes, &final_status)
        };
        if let Err(violation) = verified {
            cluster.report_violation(&violation);
        }
    }
    faults
}

/// The simulated members and their network, with the controls for injecting faults.
pub(super) struct Cluster<'s> {
    pub(super) sim: turmoil::Sim<'s>,
    pub(super) members: Vec<Arc<SimMember>>,
    pub(super) world: Arc<World>,
    /// Links with an active fault.
    pub(super) faulty_links: BTreeSet<(usize, usize)>,
    up: Vec<bool>,
}

impl Cluster<'_> {
    fn new(seed: u64, rng: &mut Rng, world: &Arc<World>) -> Self {
        let max_latency = Duration::from_millis(1 + rng.u64(..20));
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .simulation_duration(Duration::from_secs(3_600))
            .min_message_latency(Duration::from_micros(100))
            .max_message_latency(max_latency)
            .tcp_capacity(4_096)
            .enable_random_order()
            .build();
        let count = match rng.u64(..8) {
            0 => 2,
            1 | 2 => 5,
            _ => 3,
        };
        let members: Vec<_> = (0..count).map(|idx| SimMember::new(idx, count, seed, Arc::clone(world))).collect();
        if std::env::var(FLUSHES).is_ok_and(|flushes| flushes == IGNORED) {
            for member in &members {
                member.disk.set_flush(FlushMode::Ignored);
            }
        }
        for member in &members {
            let member = Arc::clone(member);
            sim.host(name(member.idx), move || Arc::clone(&member).run());
        }
        Cluster {
            sim,
            up: vec![true; members.len()],
            members,
            world: Arc::clone(world),
            faulty_links: BTreeSet::new(),
        }
    }

    pub(super) fn trace(&self, event: String) {
        self.world.state().trace.push_at(self.sim.elapsed(), event);
    }

    fn report_violation(&self, violation: &str) {
        self.trace(format!("VIOLATION {violation}"));
        self.world.state().violation.get_or_insert_with(|| violation.to_owned());
    }

    pub(super) fn has_violation(&self) -> bool {
        self.world.state().violation.is_some()
    }

    pub(super) fn step(&mut self) {
        if let Err(error) = self.sim.step() {
            self.report_violation(&format!("a member exited: {error}"));
        }
        self.world.now_ms.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn step_by(&mut self, time: Duration) {
        for _ in 0..time.as_millis() {
            self.step();
        }
    }

    fn step_until(&mut self, limit_ms: u64, reached: impl Fn(&Self) -> bool) -> bool {
        for _ in 0..limit_ms {
            if self.has_violation() || reached(self) {
                return true;
            }
            self.step();
        }
        false
    }

    pub(super) fn is_up(&self, idx: usize) -> bool {
        self.up[idx]
    }

    pub(super) fn crash(&mut self, idx: usize) {
        self.up[idx] = false;
        self.sim.crash(name(idx));
        let mut state = self.world.state();
        state.status.remove(&idx);
        state.crashes.push(self.world.tick());
        state.history.mark_lost(idx);
        drop(state);
        self.members[idx].incarnation.lock().unwrap().process = None;
    }

    pub(super) fn start(&mut self, idx: usize) {
        self.trace(format!("m{idx} is started"));
        self.up[idx] = true;
        self.sim.bounce(name(idx));
    }

    pub(super) fn with_process(&self, idx: usize, action: impl FnOnce(&SimProcess)) {
        if let Some(process) = &self.members[idx].incarnation.lock().unwrap().process {
            action(process);
        }
    }

    /// Returns a member that at least one member considers the leader.
    pub(super) fn leader(&self) -> Option<usize> {
        let state = self.world.state();
        let leader = state.status.values().find_map(|status| status.leader)?;
        (0..self.members.len()).find(|idx| id(*idx) == leader)
    }

    pub(super) fn set_clock_offset(&self, idx: usize, offset_ms: i64) {
        self.members[idx].incarnation.lock().unwrap().clock_offset_ms = offset_ms;
        self.with_process(idx, |process| process.set_clock_offset(offset_ms));
    }

    /// Returns the members that have not detected damage in their log.
    fn healthy(&self) -> Vec<usize> {
        let state = self.world.state();
        (0..self.members.len())
            .filter(|idx| !state.damaged_logs.contains_key(idx))
            .collect()
    }

    fn all_ready(&self) -> bool {
        let state = self.world.state();
        (0..self.members.len()).all(|idx| state.status.get(&idx).is_some_and(|status| status.ready && status.applied > 2))
    }

    /// Whether all healthy members have the same leader and have applied the whole log, with no request pending.
    fn is_converged(&self) -> bool {
        let healthy = self.healthy();
        let state = self.world.state();
        let mut status = healthy.iter().map(|idx| state.status.get(idx));
        let Some(Some(first)) = status.next() else { return false };
        let agrees = |other: Option<&super::world::MemberStatus>| {
            other.is_some_and(|other| {
                other.leader.is_some()
                    && other.leader == first.leader
                    && other.applied == first.last_index
                    && other.last_index == first.last_index
            })
        };
        agrees(Some(first)) && status.all(agrees) && !state.history.has_pending()
    }
}
