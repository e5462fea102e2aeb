//! The simulation's invariants. [`Observer`] checks some on every observation of a member. [`verify`] checks those that need
//! the whole committed log, at the end.

mod agreement;
pub(super) mod durability;
mod expired_stays_absent;
mod expires_in_time;
mod linearizable;
mod responses;

use std::collections::BTreeMap;

use self::agreement::{ElectionSafety, LogMatching, StateDigests};
use super::{history::History, store::MemoryStore, world::MemberStatus};
use crate::{
    log::Entry,
    raft::engine::{log_store::from_stored, state_machine::input::input},
    state::{Command, EntryBody, Machine, Response, View},
};

/// Accumulates observations of all members, and checks each against the earlier ones.
#[derive(Default)]
pub(super) struct Observer {
    leaders: ElectionSafety,
    logs: LogMatching,
    digests: StateDigests,
}

impl Observer {
    pub(super) fn observe(
        &mut self,
        idx: usize,
        term: u64,
        is_leader: bool,
        entries: Vec<Entry>,
        end: u64,
        digest: u64,
    ) -> Result<(), String> {
        if is_leader {
            self.leaders.observe(idx, term)?;
        }
        for entry in entries {
            self.logs.observe(idx, entry)?;
        }
        self.digests.observe(idx, end, digest)
    }

    pub(super) fn leaders(&self) -> u64 {
        self.leaders.count()
    }
}

/// The reference result: all committed entries, applied in order to a single fresh state machine.
pub(super) struct Replay {
    steps: Vec<Step>,
    applied: u64,
    digest: u64,
}

/// One command, or an entry without a command.
pub(super) struct Step {
    index: u64,
    command: Option<Command>,
    response: Response,
    /// The state after the step's entry.
    view: std::sync::Arc<View>,
}

impl Replay {
    fn new(logs: &LogMatching) -> Result<Self, String> {
        let store = MemoryStore::default();
        let (mut machine, views) = Machine::open(store.clone()).map_err(|error| error.to_string())?;
        let mut steps = Vec::new();
        let mut applied = 0;
        for entry in logs.entries()? {
            let index = entry.id.index;
            let input = from_stored(entry)
                .and_then(|entry| input(&entry))
                .map_err(|error| error.to_string())?;
            let commands = match &input.body {
                EntryBody::Proposal(proposal) => vec![Some(proposal.command.clone())],
                EntryBody::Writes(writes) => writes.iter().map(|write| Some(write.command.clone())).collect(),
                EntryBody::Blank | EntryBody::Membership(_) => vec![None],
            };
            let responses = machine
                .apply(vec![input])
                .map_err(|error| format!("entry {index} cannot be applied again: {error}"))?;
            applied = index;
            for (command, response) in commands.into_iter().zip(responses) {
                steps.push(Step {
                    index,
                    command,
                    response,
                    view: views.latest(),
                });
            }
        }
        Ok(Replay {
            steps,
            applied,
            digest: store.digest(),
        })
    }

    fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the last step of an entry.
    fn step_at(&self, index: u64) -> Option<&Step> {
        let end = self.steps.partition_point(|step| step.index <= index);
        let step = self.steps.get(end.checked_sub(1)?)?;
        (step.index == index).then_some(step)
    }

    /// Returns the steps with exactly this command. Values are unique, so a put has at most one.
    fn steps_with<'r>(&'r self, command: &'r Command) -> impl Iterator<Item = &'r Step> {
        self.steps.iter().filter(move |step| step.command.as_ref() == Some(command))
    }
}

/// The final status of each healthy member.
pub(super) type FinalStatus = BTreeMap<usize, MemberStatus>;

/// Checks the invariants that need the complete run.
pub(super) fn verify(observer: &Observer, history: &History, crashes: &[u64], final_status: &FinalStatus) -> Result<(), String> {
    let replay = Replay::new(&observer.logs)?;
    agreement::converged(&replay, final_status)?;
    responses::no_lost_writes(&replay, history)?;
    responses::rejected_not_applied(&replay, history)?;
    linearizable::check(history)?;
    responses::reads_match_log(&replay, history)?;
    responses::local_reads_monotonic(history)?;
    expired_stays_absent::check(history, crashes)?;
    // A member that has rejected its log does not count.
    expires_in_time::check(&replay, history, final_status.len())
}
