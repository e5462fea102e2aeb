//! Serves blocked pops and blocked readers of streams, after each unit of a round.
//!
//! For example, A and then B wait in `BLPOP jobs 0`, and C sends `RPUSH jobs x`. The push marks `jobs` as ready. Before the next unit, A's
//! command runs again on the overlay, and takes `x`. The list is then empty, so B keeps waiting. Both commands are committed together.

use std::collections::HashSet;

use kvfleet_redis::{reply::Reply, value::Type};

use super::Runner;
use crate::redis::executor::{backlog::UnitId, overlay::can_be_awaited};
use crate::redis::job::{Job, Unit};
use crate::redis::outcome::Outcome;

impl Runner<'_> {
    /// Serves the keys in the order of their changes. A served BLMOVE may create another list.
    pub(super) fn serve_ready_keys(&mut self) {
        // A key stays ready until all its pops were tried. If the round ends first, the next round starts with that key.
        while let Some(key) = self.round.ready.first().cloned()
            && self.serve_key(&key)
        {
            self.signal_keys();
            self.round.ready.remove_first();
        }
    }

    /// Serves the pops in order of arrival. Returns false if the round has ended first.
    fn serve_key(&mut self, key: &str) -> bool {
        let backlog = self.backlog;
        let newly_blocked = self.newly_blocked.get(key).cloned().unwrap_or_default();
        let may_have_readers = backlog.blocked.awaits_stream(key) || !newly_blocked.is_empty();
        let mut exhausted_groups = HashSet::new();
        // The pops of earlier rounds go first, then those that have blocked in this round.
        let waiting = backlog.blocked.tickets(key).map(UnitId::Blocked);
        for id in waiting.chain(newly_blocked.into_iter().map(|job| UnitId::Queued { job, unit: 0 })) {
            // Skip a pop whose client no longer waits, or that another of its keys has served.
            let Some((queued, unit)) = backlog
                .get(id)
                .filter(|(queued, _)| !queued.is_abandoned() && !self.is_finished(id))
            else {
                continue;
            };
            // Read the key for each pop, because the previous one may have taken the last element.
            let found = self.round.overlay.entry(key).map(|entry| entry.map(|entry| entry.info.value_type));
            let blocking = unit.blocking();
            let group = blocking.and_then(|blocking| blocking.group);
            // If the read fails, the pop's own read reports that.
            match (&found, blocking) {
                // Nothing is left to take, and no reader of a stream needs an error.
                (Ok(found), _) if !may_have_readers && !found.is_some_and(can_be_awaited) => break,
                // The pop waits for another type. A reader of a consumer group runs anyway, to learn that its stream is gone.
                (Ok(found), Some(blocking)) if group.is_none() && *found != Some(blocking.value_type) => continue,
                // An earlier reader of the same group has found no new entry.
                _ if group.is_some_and(|group| exhausted_groups.contains(group.as_ref())) => continue,
                _ if self.has_ended() => return false,
                _ => {}
            }
            match self.run_again(id, &queued.job, unit, key) {
                None => return false,
                Some(Ok(Reply::Nil | Reply::NilArray)) => {
                    exhausted_groups.extend(group.map(|group| &**group));
                    // Readers that go on waiting must not use up every round.
                    self.round.units -= usize::from(!self.round.overlay.has_unit_written());
                }
                // Redis has separate errors for a stream or a group that is deleted while a reader waits.
                Some(Ok(Reply::Error(text))) if group.is_some() => {
                    let error = match found {
                        Ok(Some(Type::Stream)) if !text.starts_with(b"NOGROUP") => Reply::Error(text),
                        Ok(Some(Type::Stream)) => Reply::error("NOGROUP the consumer group this client was blocked on no longer exists"),
                        _ => Reply::error("UNBLOCKED the stream key no longer exists"),
                    };
                    self.finish(id, &queued.job, Ok(error));
                }
                Some(outcome) => self.finish(id, &queued.job, outcome),
            }
        }
        true
    }

    /// Runs a blocked command for `key` alone. Returns `None` if it must run in a later round.
    fn run_again(&mut self, id: UnitId, job: &Job, unit: &Unit, key: &str) -> Option<Outcome> {
        let replacement = match id {
            UnitId::Queued { job, .. } => self.round.progress.get(job).and_then(|progress| progress.next.as_ref()),
            UnitId::Blocked(_) => None,
        };
        // The pop's other keys may have elements for earlier pops, or another type.
        let narrowed = match replacement.unwrap_or(unit) {
            Unit::Call(call) => call.narrowed(job.database, key).map(Unit::Call),
            _ => None,
        };
        self.round.overlay.needs_leader = true;
        self.execute(id, job, &job.principal(), narrowed.as_ref().unwrap_or(unit))
    }

    /// Marks the awaited keys that the overlay has found or changed as ready.
    pub(super) fn signal_keys(&mut self) {
        let overlay = &mut self.round.overlay;
        for key in overlay.found_queues.drain(..).chain(overlay.signalled_keys.drain(..)) {
            if self.backlog.blocked.awaits(&key) || self.newly_blocked.contains_key(&key) {
                self.round.ready.add(key);
            }
        }
    }
}
