//! The jobs of one tenant that wait for an element of a list, a sorted set or a stream. All are called pops here.
//! A pop stays until it is served, times out or is withdrawn, so it keeps its place.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    time::Duration,
};

use kvfleet_redis::{reply::Reply, value::Type};
use tokio::time::Instant;

use crate::redis::job::{Queued, Unit};

/// The position of a pop in the order of arrival.
pub(crate) type Ticket = u64;

#[derive(Default)]
pub(crate) struct BlockedPops {
    pops: BTreeMap<Ticket, BlockedPop>,
    by_key: HashMap<String, Waiters>,
    last_ticket: Ticket,
    /// The next round serves these keys before it runs any command.
    pub(crate) ready: ReadyKeys,
    /// The revision of the shard at the last poll.
    pub(crate) polled_revision: Option<u64>,
}

#[derive(Default)]
struct Waiters {
    tickets: BTreeSet<Ticket>,
    /// Those that wait for a stream.
    readers: BTreeSet<Ticket>,
    /// The revision of the key at the last poll, or 0 if it had nothing to wait for.
    polled_revision: Option<u64>,
}

struct BlockedPop {
    queued: Queued,
    keys: Vec<String>,
    until: Option<Instant>,
    is_reader: bool,
}

/// Awaited keys that may have an element, in the order of their changes and without duplicates.
#[derive(Clone, Default)]
pub(crate) struct ReadyKeys {
    order: VecDeque<String>,
    keys: HashSet<String>,
}

impl ReadyKeys {
    pub(crate) fn add(&mut self, key: String) {
        if self.keys.insert(key.clone()) {
            self.order.push_back(key);
        }
    }

    pub(crate) fn first(&self) -> Option<&String> {
        self.order.front()
    }

    pub(crate) fn remove_first(&mut self) {
        if let Some(key) = self.order.pop_front() {
            self.keys.remove(&key);
        }
    }
}

impl BlockedPops {
    pub(crate) fn count(&self) -> usize {
        self.pops.len()
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        self.by_key.keys().cloned().collect()
    }

    pub(crate) fn awaits(&self, key: &str) -> bool {
        self.by_key.contains_key(key)
    }

    pub(crate) fn awaits_stream(&self, key: &str) -> bool {
        self.by_key.get(key).is_some_and(|waiters| !waiters.readers.is_empty())
    }

    /// Marks a key as ready if it has changed since the last poll. `revision` is `None` after a store error, which the pop then reports.
    pub(crate) fn record_poll(&mut self, key: String, revision: Option<u64>) {
        let Some(waiters) = self.by_key.get_mut(&key) else { return };
        let has_changed = std::mem::replace(&mut waiters.polled_revision, revision) != revision || revision.is_none();
        // The deletion of a stream ends the reads of its groups.
        if has_changed && (revision != Some(0) || !waiters.readers.is_empty()) {
            self.ready.add(key);
        }
    }

    /// Marks the keys that readers of streams wait for as ready. Call it after a deletion that no round has seen.
    pub(crate) fn wake_readers(&mut self) {
        for (key, waiters) in &self.by_key {
            if !waiters.readers.is_empty() {
                self.ready.add(key.clone());
            }
        }
    }

    /// Gives up serving the ready keys until a poll finds them again.
    pub(crate) fn leave_to_next_poll(&mut self) {
        self.polled_revision = None;
        for key in std::mem::take(&mut self.ready).order {
            self.by_key.entry(key).and_modify(|waiters| waiters.polled_revision = None);
        }
    }

    /// Returns the pops that wait for a key, oldest first.
    pub(crate) fn tickets(&self, key: &str) -> impl Iterator<Item = Ticket> {
        self.by_key.get(key).into_iter().flat_map(|waiters| &waiters.tickets).copied()
    }

    pub(crate) fn get(&self, ticket: Ticket) -> Option<&Queued> {
        self.pops.get(&ticket).map(|pop| &pop.queued)
    }

    pub(crate) fn get_mut(&mut self, ticket: Ticket) -> Option<&mut Queued> {
        self.pops.get_mut(&ticket).map(|pop| &mut pop.queued)
    }

    /// Adds a job whose first unit is a pop that has found nothing.
    pub(crate) fn add(&mut self, queued: Queued) {
        let blocking = queued.job.units.front().and_then(Unit::blocking);
        let until = blocking.and_then(|pop| Instant::now().checked_add(pop.timeout?));
        let is_reader = blocking.is_some_and(|pop| pop.value_type == Type::Stream);
        let has_group = blocking.is_some_and(|pop| pop.group.is_some());
        let keys = queued.job.awaited_keys();
        queued.job.client.connection.state.lock().is_blocked = true;
        self.last_ticket += 1;
        for key in &keys {
            let waiters = self.by_key.entry(key.clone()).or_default();
            waiters.tickets.insert(self.last_ticket);
            waiters.readers.extend(is_reader.then_some(self.last_ticket));
            // The reader of a group has just found its stream, so an absent key at the next poll is a change.
            if has_group && waiters.polled_revision == Some(0) {
                waiters.polled_revision = None;
            }
        }
        self.pops.insert(
            self.last_ticket,
            BlockedPop {
                queued,
                keys,
                until,
                is_reader,
            },
        );
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<Queued> {
        let BlockedPop { mut queued, keys, .. } = self.pops.remove(&ticket)?;
        for key in keys {
            let Some(waiters) = self.by_key.get_mut(&key) else { continue };
            waiters.readers.remove(&ticket);
            waiters.tickets.remove(&ticket);
            if waiters.tickets.is_empty() {
                self.by_key.remove(&key);
            }
        }
        self.by_key.shrink_to(4 * self.by_key.len());
        queued.job.client.connection.state.lock().is_blocked = false;
        // The wait counts neither as latency nor against the request timeout.
        queued.job.queued_at = Instant::now();
        Some(queued)
    }

    /// Moves the pops that have timed out, have failed or are withdrawn to `queue`. One that has timed out does not run again, because its
    /// key may have another type by now. A pop whose key is ready times out later by `ready_grace`.
    pub(crate) fn expire(&mut self, queue: &mut VecDeque<Queued>, ready_grace: Duration) {
        let now = Instant::now();
        let mut ended = Vec::new();
        for (ticket, pop) in &mut self.pops {
            // A busy stream is ready at every poll, also without an entry for this reader.
            let is_ready = || !pop.is_reader && pop.keys.iter().any(|key| self.ready.keys.contains(key));
            let overdue = pop.until.and_then(|until| now.checked_duration_since(until));
            if overdue.is_some_and(|overdue| overdue >= ready_grace || !is_ready())
                && let Some(unit @ Unit::Call(_)) = pop.queued.job.units.front_mut()
            {
                *unit = Unit::Confirm(unit.name(), Reply::NilArray);
            }
            if pop.queued.is_abandoned() || !matches!(pop.queued.job.units.front(), Some(Unit::Call(_))) {
                ended.push(*ticket);
            }
        }
        queue.extend(ended.into_iter().filter_map(|ticket| self.remove(ticket)));
    }
}
