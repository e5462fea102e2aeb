//! The work queue of a controller: which object is looked at next.
//!
//! In: names, each with the cause of its look. Out: each name once, however often it was added, and never while it is being looked at.
//! Each [`Cause`] has a lane, and the lanes take turns: an edit does not wait for the ten thousand looks that follow a start, and no object
//! starves. In a lane the namespaces take turns, and none holds more than its [`max_share`] of the workers. Absent: a clock, and the objects.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Instant,
};

use crate::runtime::{
    key::Key,
    fair_queue::{FairQueue, max_share},
};

/// Why an object is looked at, the least pressing first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Nothing is known to have changed since the last look.
    Timer,
    /// It has changed, or something that concerns it.
    #[default]
    Change,
    /// Its status does not speak of its spec yet.
    Edit,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// In the lane of this cause, due from this moment.
    Waiting(Cause, Instant),
    /// Being looked at now; with a cause if it has changed meanwhile.
    Running(Option<Cause>),
}

/// One entry for each object at most.
pub struct WorkQueue {
    states: HashMap<Arc<Key>, State>,
    /// Timers that are not in their lane yet, the earliest first.
    delayed: BTreeSet<(Instant, Arc<Key>)>,
    timers: FairQueue,
    changes: FairQueue,
    edits: FairQueue,
    /// The lanes, the one whose turn it is first.
    order: [Cause; 3],
    /// The looks that are under way.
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

    /// The next object, and since when it was due; none while none is due or no worker is free. It is running until it is [`WorkQueue::done`].
    pub fn take(&mut self, now: Instant) -> Option<(Key, Cause, Instant)> {
        while self.next_timer().is_some_and(|due| due <= now) {
            let (due, key) = self.delayed.pop_first()?;
            self.timers.insert(key, due);
        }
        for cause in self.order {
            self.order.rotate_left(1);
            let (free, running) = (self.free_workers(cause), self.running.clone());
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

    /// A look has ended, and the next is due at `again` unless the object has changed meanwhile.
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

    /// When time alone may give [`WorkQueue::take`] something.
    pub fn next_timer(&self) -> Option<Instant> {
        self.delayed.first().map(|(due, _)| *due)
    }

    /// How many are due and wait for a worker.
    pub fn depth(&self, now: Instant) -> usize {
        let due = self.delayed.iter().take_while(|(due, _)| *due <= now).count();
        self.edits.count() + self.changes.count() + self.timers.count() + due
    }

    /// Some workers are kept for what is more pressing: polls of members that do not answer never take all of them.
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
        let (mut queue, now) = (WorkQueue::new(8), Instant::now());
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
        let (mut queue, now) = (WorkQueue::new(8), Instant::now());
        (0..1_000).for_each(|number| queue.add(key(number), Cause::Change, now));
        assert_eq!(std::iter::from_fn(|| queue.take(now)).count(), 5);
        queue.add(key(999), Cause::Edit, now);
        assert_eq!(queue.take(now), Some((key(999), Cause::Edit, now)));
        assert_eq!(queue.depth(now), 994);
    }

    #[test]
    fn a_backlog_of_edits_starves_no_timer() {
        let (mut queue, now) = (WorkQueue::new(8), Instant::now());
        (1..1_000).for_each(|number| queue.add(key(number), Cause::Edit, now));
        let running: Vec<_> = std::iter::from_fn(|| queue.take(now)).collect();
        queue.add(key(0), Cause::Timer, now);
        queue.done(running[0].0.clone(), None, now);
        assert_eq!(queue.take(now), Some((key(0), Cause::Timer, now)));
    }

    #[test]
    fn hung_namespace_leaves_workers_for_others() {
        let (mut queue, now) = (WorkQueue::new(64), Instant::now());
        let causes = [Cause::Timer, Cause::Change, Cause::Edit];
        for (index, cause) in causes.into_iter().enumerate() {
            (0..1_000).for_each(|number| queue.add(key(index * 1_000 + number), cause, now));
            while queue.take(now).is_some() {}
        }
        assert_eq!(queue.next_timer(), None, "what waits for a worker wakes no one");
        for cause in causes {
            let other = ("other".to_owned(), format!("{cause:?}"));
            queue.add(other.clone(), cause, now);
            assert_eq!(queue.take(now), Some((other, cause, now)));
        }
    }

    #[test]
    fn namespaces_are_served_round_robin_oldest_first() {
        for cause in [Cause::Timer, Cause::Change, Cause::Edit] {
            let (mut queue, mut now) = (WorkQueue::new(1), Instant::now());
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
