//! A controller's work queue. A key is queued at most once, and is never dequeued while it is being reconciled.
//!
//! Each [`Cause`] has its own queue, and the queues are served round-robin. So an edit does not wait for the thousands of reconciles that
//! follow a start, and no object starves. Within a queue, namespaces are served round-robin, and none gets more than its [`max_share`] of
//! the workers.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Instant,
};

use crate::runtime::{
    fair_queue::{FairQueue, max_share},
    key::Key,
};

/// The reason for a reconcile, in order of increasing priority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The requeue delay expired, with no known change.
    Timer,
    /// The object or a related object changed.
    #[default]
    Change,
    /// The spec is newer than `status.observedGeneration`.
    Edit,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// Queued for this cause, and due at this time.
    Waiting(Cause, Instant),
    /// Being reconciled. Holds a cause if the object has changed since the reconcile started.
    Running(Option<Cause>),
}

/// Holds at most one entry per object.
pub struct WorkQueue {
    states: HashMap<Arc<Key>, State>,
    /// Timers that have not moved to `timers` yet, earliest first.
    delayed: BTreeSet<(Instant, Arc<Key>)>,
    timers: FairQueue,
    changes: FairQueue,
    edits: FairQueue,
    /// Round-robin order of the queues, starting with the next to be served.
    order: [Cause; 3],
    /// The reconciles in progress.
    running: Vec<(Cause, Arc<Key>)>,
    workers: usize,
}

impl WorkQueue {
    pub fn new(workers: usize) -> Self {
        WorkQueue {
            states: HashMap::new(),
            delayed: BTreeSet::new(),
            timers: FairQueue::default(),
            changes: FairQueue::default(),
            edits: FairQueue::default(),
            order: [Cause::Edit, Cause::Change, Cause::Timer],
            running: Vec::new(),
            workers,
        }
    }

    pub fn add(&mut self, key: Key, cause: Cause, due: Instant) {
        let key = Arc::new(key);
        let state = match self.states.remove_entry(&key) {
            Some((key, State::Running(before))) => (key, State::Running(before.max(Some(cause)))),
            Some((key, State::Waiting(before, since))) => {
                self.delayed.remove(&(since, key.clone()));
                self.queue_for(before).remove(key.clone(), since);
                (key, State::Waiting(cause.max(before), due.min(since)))
            }
            None => (key, State::Waiting(cause, due)),
        };
        match &state {
            (key, State::Waiting(Cause::Timer, due)) => self.delayed.extend([(*due, key.clone())]),
            (key, State::Waiting(cause, due)) => self.queue_for(*cause).insert(key.clone(), *due),
            (_, State::Running(_)) => {}
        }
        self.states.insert(state.0, state.1);
    }

    /// Returns the next object with its cause and due time, or `None` if nothing is due or no worker is free. The object counts as running
    /// until [`WorkQueue::done`].
    pub fn take(&mut self, now: Instant) -> Option<(Key, Cause, Instant)> {
        while self.next_timer().is_some_and(|due| due <= now) {
            let (due, key) = self.delayed.pop_first()?;
            self.timers.insert(key, due);
        }
        for cause in self.order {
            self.order.rotate_left(1);
            let free = self.free_workers(cause);
            let running = self.running.clone();
            let has_capacity = |namespace: &str| {
                let held = running.iter().filter(|(_, key)| key.0 == namespace).count();
                held < max_share(held + free)
            };
            if free > 0
                && let Some((key, due)) = self.queue_for(cause).pop(has_capacity)
            {
                self.states.insert(key.clone(), State::Running(None));
                self.running.push((cause, key.clone()));
                return Some((Key::clone(&key), cause, due));
            }
        }
        None
    }

    /// Marks a reconcile as finished. The object is due again at `requeue_at`, or immediately if it changed in the meantime.
    pub fn done(&mut self, key: Key, requeue_at: Option<Instant>, now: Instant) {
        let Some(State::Running(changed)) = self.states.remove(&key) else {
            return;
        };
        self.running.retain(|(_, running)| **running != key);
        match (changed, requeue_at) {
            (Some(cause), _) => self.add(key, cause, now),
            (_, Some(requeue_at)) => self.add(key, Cause::Timer, requeue_at),
            (_, None) => {}
        }
    }

    /// Returns the time at which the earliest timer expires.
    pub fn next_timer(&self) -> Option<Instant> {
        self.delayed.first().map(|(due, _)| *due)
    }

    /// Returns the number of objects that are due and waiting for a worker.
    pub fn depth(&self, now: Instant) -> usize {
        let due = self.delayed.iter().take_while(|(due, _)| *due <= now).count();
        self.edits.count() + self.changes.count() + self.timers.count() + due
    }

    /// Reserves some workers for higher priorities, so that polls of unresponsive members never occupy all of them.
    fn free_workers(&self, cause: Cause) -> usize {
        let limits = [
            (Cause::Timer, self.workers / 4),
            (Cause::Change, self.workers / 8),
            (Cause::Edit, 0),
        ];
        let taken = |up_to| self.running.iter().filter(|(running, _)| *running <= up_to).count();
        limits
            .into_iter()
            .filter(|(up_to, _)| cause <= *up_to)
            .map(|(up_to, reserved)| self.workers.saturating_sub(taken(up_to) + reserved))
            .fold(self.workers, usize::min)
    }

    fn queue_for(&mut self, cause: Cause) -> &mut FairQueue {
        match cause {
            Cause::Timer => &mut self.timers,
            Cause::Change => &mut self.changes,
            Cause::Edit => &mut self.edits,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn key(number: usize) -> Key {
        ("apps".to_owned(), number.to_string())
    }

    #[test]
    fn changes_during_a_reconcile_requeue_once() {
        let mut queue = WorkQueue::new(8);
        let now = Instant::now();
        let later = now + Duration::from_secs(60);
        queue.add(key(0), Cause::Timer, now);
        assert!(queue.take(now).is_some());
        queue.add(key(0), Cause::Change, now);
        queue.add(key(0), Cause::Change, now);
        assert_eq!(queue.take(now), None);
        queue.done(key(0), Some(later), now);
        assert_eq!(queue.take(now), Some((key(0), Cause::Change, now)));
        queue.done(key(0), Some(later), now);
        assert_eq!((queue.take(now), queue.next_timer()), (None, Some(later)));
        queue.add(key(0), Cause::Edit, now);
        assert_eq!((queue.take(now), queue.next_timer()), (Some((key(0), Cause::Edit, now)), None));
        queue.done(key(0), None, now);
        assert!(queue.states.is_empty());
    }

    #[test]
    fn edit_overtakes_a_backlog_of_hung_reconciles() {
        let mut queue = WorkQueue::new(8);
        let now = Instant::now();
        (0..1_000).for_each(|number| queue.add(key(number), Cause::Change, now));
        assert_eq!(std::iter::from_fn(|| queue.take(now)).count(), 5);
        queue.add(key(999), Cause::Edit, now);
        assert_eq!(queue.take(now), Some((key(999), Cause::Edit, now)));
        assert_eq!(queue.depth(now), 994);
    }

    #[test]
    fn a_backlog_of_edits_starves_no_timer() {
        let mut queue = WorkQueue::new(8);
        let now = Instant::now();
        (1..1_000).for_each(|number| queue.add(key(number), Cause::Edit, now));
        let running: Vec<_> = std::iter::from_fn(|| queue.take(now)).collect();
        queue.add(key(0), Cause::Timer, now);
        queue.done(running[0].0.clone(), None, now);
        assert_eq!(queue.take(now), Some((key(0), Cause::Timer, now)));
    }

    #[test]
    fn hung_namespace_leaves_workers_for_others() {
        let mut queue = WorkQueue::new(64);
        let now = Instant::now();
        let causes = [Cause::Timer, Cause::Change, Cause::Edit];
        for (index, cause) in causes.into_iter().enumerate() {
            (0..1_000).for_each(|number| queue.add(key(index * 1_000 + number), cause, now));
            while queue.take(now).is_some() {}
        }
        assert_eq!(queue.next_timer(), None, "objects waiting for a worker set no timer");
        for cause in causes {
            let other = ("other".to_owned(), format!("{cause:?}"));
            queue.add(other.clone(), cause, now);
            assert_eq!(queue.take(now), Some((other, cause, now)));
        }
    }

    #[test]
    fn namespaces_are_served_round_robin_oldest_first() {
        for cause in [Cause::Timer, Cause::Change, Cause::Edit] {
            let mut queue = WorkQueue::new(1);
            let mut now = Instant::now();
            for name in ["a4", "a3", "a2", "a1", "b1", "b2", "c1"] {
                now += Duration::from_secs(1);
                queue.add((name[..1].to_owned(), name.to_owned()), cause, now);
            }
            let mut order = Vec::new();
            while let Some((key, ..)) = queue.take(now) {
                order.push(key.1.clone());
                queue.done(key, None, now);
            }
            assert_eq!(order, ["a4", "b1", "c1", "a3", "b2", "a2", "a1"]);
        }
    }
}
