//! Runs the waiting units of a tenant on one overlay. Nothing that a round does is visible until it is committed, so it can run again.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use kvfleet_api::Code;
use kvfleet_redis::{
    command::{Access, Server},
    escape::record_key,
    reply::Reply,
};

use super::{
    job::{Job, Queued, Unit},
    keyspace::{Abort, Context, Effect, TenantState},
    outcome::{Outcome, failed},
    overlay::Overlay,
    watches::Watch,
};
use crate::{app, state::WorkLimit};

/// A round takes no more units after this time, so that a slow one does not delay the replies before it.
const MAX_DURATION: Duration = Duration::from_millis(20);

pub(super) struct Round {
    pub(super) overlay: Overlay,
    pub(super) effects: Vec<Effect>,
    /// One for each of the first jobs of the queue.
    pub(super) progress: Vec<Progress>,
    /// The number of units that have run.
    pub(super) units: usize,
    /// Whether the last unit has failed after a change or lacked memory, so that the round must run again.
    pub(super) is_spoiled: bool,
}

/// The part of one job that a round has run.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) outcomes: Vec<Outcome>,
    /// Whether the next unit is a pop that has to wait.
    pub(super) is_blocked: bool,
    pub(super) database: u8,
    pub(super) watches: Vec<Watch>,
}

impl Round {
    /// Runs at most `max_units`. `size` limits the keys and the memory, except those of the first unit. Blocks.
    pub(super) fn run(state: &mut TenantState, queue: &mut VecDeque<Queued>, overlay: Overlay, max_units: usize, size: WorkLimit) -> Round {
        let mut round = Round {
            overlay,
            effects: Vec::new(),
            progress: Vec::new(),
            units: 0,
            is_spoiled: false,
        };
        let (started, mut max_bytes, mut is_full) = (Instant::now(), None, false);
        for Queued { job, .. } in queue {
            let mut progress = Progress {
                database: job.database,
                ..Progress::default()
            };
            while !is_full
                && !progress.is_blocked
                && let Some(unit) = job.units.get(progress.outcomes.len())
            {
                is_full = round.must_end_before(unit, progress.database);
                if !is_full {
                    round.run_next(state, job, &mut progress);
                    is_full = round.is_spoiled
                        || round.units >= max_units
                        || round.overlay.keys() >= size.rows as usize
                        || round.overlay.bytes >= *max_bytes.get_or_insert(round.overlay.bytes + size.bytes)
                        || started.elapsed() >= MAX_DURATION;
                }
            }
            if progress.is_blocked || !progress.outcomes.is_empty() {
                round.progress.push(progress);
            }
            if is_full {
                break;
            }
        }
        round
    }

    /// WATCH needs the revisions of its keys, which only a commit assigns. DBSIZE is fast only before any change.
    fn must_end_before(&self, unit: &Unit, database: u8) -> bool {
        match unit {
            Unit::Call(call) if call.server() == Some(Server::Watch) => call
                .arguments()
                .iter()
                .any(|key| self.overlay.is_written(&record_key(database, key))),
            _ => self.units > 0 && unit.name() == "DBSIZE",
        }
    }

    fn run_next(&mut self, state: &mut TenantState, job: &mut Job, progress: &mut Progress) {
        let has_timed_out = progress.outcomes.is_empty()
            && job
                .blocked
                .and_then(|blocked| blocked.until)
                .is_some_and(|until| until <= tokio::time::Instant::now());
        let Some(unit) = job.units.get_mut(progress.outcomes.len()) else {
            return;
        };
        let effects = self.effects.len();
        self.units += 1;
        self.overlay.begin_unit();
        let mut context = Context {
            state,
            overlay: &mut self.overlay,
            effects: &mut self.effects,
            principal: &job.principal,
            database: progress.database,
            access: Access::None,
            has_changed_collection: false,
            abort: Abort::default(),
        };
        let result = match &*unit {
            Unit::Done(_, outcome) => return progress.outcomes.push(outcome.clone()),
            Unit::Call(call) if call.server() == Some(Server::Watch) => context.watch(call.arguments()).map(|watches| {
                progress.watches.extend(watches);
                Reply::OK
            }),
            Unit::Call(call) => context.call(call),
            Unit::Exec(calls, watches) => context.exec(calls, watches),
        };
        match result {
            Ok(Reply::Nil | Reply::NilArray) if unit.blocking().is_some() => match has_timed_out {
                true => progress.outcomes.push(Ok(Reply::NilArray)),
                false => progress.is_blocked = true,
            },
            Ok(reply) => {
                progress.database = context.database;
                progress.outcomes.push(Ok(reply));
            }
            Err(_) => {
                let failure = context.abort.0.unwrap_or_else(|| app::unexpected("an abort without a reason"));
                self.effects.truncate(effects);
                self.is_spoiled = self.overlay.has_unit_written();
                // The units before this one, or other requests, may have used up the memory.
                if failure.0.code == Code::Overloaded || (failure.0.code == Code::BatchTooLarge && self.units > 1) {
                    (self.is_spoiled, self.units) = (true, self.units - 1);
                    return;
                }
                let outcome = failed(failure);
                *unit = Unit::Done(unit.name(), outcome.clone());
                progress.outcomes.push(outcome);
            }
        }
    }
}
