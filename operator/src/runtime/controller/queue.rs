//! The work queue of a controller: which object is looked at next.
//!
//! In: names, each with the cause of its look. Out: each name once, however often it was added, and never while it is being looked at.
//! Each [`Cause`] has a lane, first in, first out, and the lanes take turns: an edit does not wait for the ten thousand looks that follow a
//! start, and no object starves. Absent: a clock, and the objects.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Instant,
};

use crate::runtime::key::Key;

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
    /// Being looked at for the first cause; with a second if it has changed meanwhile.
    Running(Cause, Option<Cause>),
}

type Lane = BTreeSet<(Instant, Arc<Key>)>;

/// One entry for each object at most.
pub struct Queue {
    states: HashMap<Arc<Key>, State>,
    timers: Lane,
    changes: Lane,
    edits: Lane,
    /// The lanes, the one whose turn it is first.
    turns: [Cause; 3],
    /// The cause of each look that is under way.
    running: Vec<Cause>,
    workers: usize,
}

impl Queue {
    pub fn new(workers: usize) -> Self {
        Queue {
            states: HashMap::new(),
            timers: Lane::new(),
            changes: Lane::new(),
            edits: Lane::new(),
            turns: [Cause::Edit, Cause::Change, Cause::Timer],
            running: Vec::new(),
            workers,
        }
    }

    pub fn add(&mut self, key: Key, cause: Cause, due: Instant) {
        let key = Arc::new(key);
        let state = match self.states.remove_entry(&key) {
            Some((key, State::Running(first, before))) => (key, State::Running(first, before.max(Some(cause)))),
            Some((key, State::Waiting(before, since))) => {
                self.lane(before).remove(&(since, key.clone()));
                (key, State::Waiting(cause.max(before), due.min(since)))
            }
            None => (key, State::Waiting(cause, due)),
        };
        if let (key, State::Waiting(cause, due)) = &state {
            self.lane(*cause).insert((*due, key.clone()));
        }
        self.states.insert(state.0, state.1);
    }

    /// The next object, and since when it was due; none while none is due or no worker is free. It is running until it is [`Queue::done`].
    pub fn take(&mut self, now: Instant) -> Option<(Key, Cause, Instant)> {
        for cause in self.turns {
            self.turns.rotate_left(1);
            if self.has_worker(cause) && self.lane(cause).first().is_some_and(|(due, _)| *due <= now) {
                let (due, key) = self.lane(cause).pop_first()?;
                self.states.insert(key.clone(), State::Running(cause, None));
                self.running.push(cause);
                return Some((Key::clone(&key), cause, due));
            }
        }
        None
    }

    /// A look has ended, and the next is due at `again` unless the object has changed meanwhile.
    pub fn done(&mut self, key: Key, again: Option<Instant>, now: Instant) {
        let Some(State::Running(cause, changed)) = self.states.remove(&key) else {
            return;
        };
        if let Some(worker) = self.running.iter().position(|running| *running == cause) {
            self.running.swap_remove(worker);
        }
        match (changed, again) {
            (Some(cause), _) => self.add(key, cause, now),
            (_, Some(again)) => self.add(key, Cause::Timer, again),
            (_, None) => {}
        }
    }

    /// When time alone gives [`Queue::take`] something.
    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due).filter(|_| self.has_worker(Cause::Timer))
    }

    /// How many are due and wait for a worker.
    pub fn depth(&self, now: Instant) -> usize {
        self.edits.len() + self.changes.len() + self.timers.iter().take_while(|(due, _)| *due <= now).count()
    }

    /// Some workers are kept for what is more pressing: polls of members that do not answer never take all of them.
    fn has_worker(&self, cause: Cause) -> bool {
        let limits = [
            (Cause::Timer, self.workers / 4),
            (Cause::Change, self.workers / 8),
            (Cause::Edit, 0),
        ];
        let taken = |up_to| self.running.iter().filter(|running| **running <= up_to).count();
        limits
            .into_iter()
            .all(|(up_to, kept)| cause > up_to || taken(up_to) + kept < self.workers)
    }

    fn lane(&mut self, cause: Cause) -> &mut Lane {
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
    fn a_change_during_a_look_is_looked_at_after_it_and_once() {
        let (mut queue, now) = (Queue::new(8), Instant::now());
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
    fn an_edit_passes_a_backlog_of_looks_that_hang() {
        let (mut queue, now) = (Queue::new(8), Instant::now());
        (0..1_000).for_each(|number| queue.add(key(number), Cause::Change, now));
        assert_eq!(std::iter::from_fn(|| queue.take(now)).count(), 7);
        queue.add(key(999), Cause::Edit, now);
        assert_eq!(queue.take(now), Some((key(999), Cause::Edit, now)));
        assert_eq!(queue.depth(now), 992);
    }

    #[test]
    fn a_backlog_of_edits_starves_no_timer() {
        let (mut queue, now) = (Queue::new(8), Instant::now());
        (1..1_000).for_each(|number| queue.add(key(number), Cause::Edit, now));
        let running: Vec<_> = std::iter::from_fn(|| queue.take(now)).collect();
        queue.add(key(0), Cause::Timer, now);
        queue.done(running[0].0.clone(), None, now);
        assert_eq!(queue.take(now), Some((key(0), Cause::Timer, now)));
    }
}
