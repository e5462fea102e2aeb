//! The work queue of a controller: which object is looked at next.
//!
//! In: names, each with the cause of its look. Out: each name once, however often it was added, and never while it is being looked at.
//! Each [`Cause`] has a lane, and the lanes take turns: an edit does not wait for the ten thousand looks that follow a start, and no object
//! starves. In a lane the namespaces take turns, and none holds more than its [`share`] of the workers. Absent: a clock, and the objects.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Instant,
};

use crate::runtime::{
    key::Key,
    line::{Line, share},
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
pub struct Queue {
    states: HashMap<Arc<Key>, State>,
    /// Timers that are not in their lane yet, the earliest first.
    later: BTreeSet<(Instant, Arc<Key>)>,
    timers: Line,
    changes: Line,
    edits: Line,
    /// The lanes, the one whose turn it is first.
    turns: [Cause; 3],
    /// The looks that are under way.
    running: Vec<(Cause, Arc<Key>)>,
    workers: usize,
}

impl Queue {
    pub fn new(workers: usize) -> Self {
        Queue {
            states: HashMap::new(),
            later: BTreeSet::new(),
            timers: Line::default(),
            changes: Line::default(),
            edits: Line::default(),
            turns: [Cause::Edit, Cause::Change, Cause::Timer],
            running: Vec::new(),
            workers,
        }
    }

    pub fn add(&mut self, key: Key, cause: Cause, due: Instant) {
        let key = Arc::new(key);
        let state = match self.states.remove_entry(&key) {
            Some((key, State::Running(before))) => (key, State::Running(before.max(Some(cause)))),
            Some((key, State::Waiting(before, since))) => {
                self.later.remove(&(since, key.clone()));
                self.lane(before).remove(key.clone(), since);
                (key, State::Waiting(cause.max(before), due.min(since)))
            }
            None => (key, State::Waiting(cause, due)),
        };
        match &state {
            (key, State::Waiting(Cause::Timer, due)) => self.later.extend([(*due, key.clone())]),
            (key, State::Waiting(cause, due)) => self.lane(*cause).insert(key.clone(), *due),
            (_, State::Running(_)) => {}
        }
        self.states.insert(state.0, state.1);
    }

    /// The next object, and since when it was due; none while none is due or no worker is free. It is running until it is [`Queue::done`].
    pub fn take(&mut self, now: Instant) -> Option<(Key, Cause, Instant)> {
        while self.next_timer().is_some_and(|due| due <= now) {
            let (due, key) = self.later.pop_first()?;
            self.timers.insert(key, due);
        }
        for cause in self.turns {
            self.turns.rotate_left(1);
            let (free, running) = (self.free(cause), self.running.clone());
            let has_room = |namespace: &str| {
                let held = running.iter().filter(|(_, key)| key.0 == namespace).count();
                held < share(held + free)
            };
            if free > 0
                && let Some((key, due)) = self.lane(cause).pop(has_room)
            {
                self.states.insert(key.clone(), State::Running(None));
                self.running.push((cause, key.clone()));
                return Some((Key::clone(&key), cause, due));
            }
        }
        None
    }

    /// A look has ended, and the next is due at `again` unless the object has changed meanwhile.
    pub fn done(&mut self, key: Key, again: Option<Instant>, now: Instant) {
        let Some(State::Running(changed)) = self.states.remove(&key) else {
            return;
        };
        self.running.retain(|(_, running)| **running != key);
        match (changed, again) {
            (Some(cause), _) => self.add(key, cause, now),
            (_, Some(again)) => self.add(key, Cause::Timer, again),
            (_, None) => {}
        }
    }

    /// When time alone may give [`Queue::take`] something.
    pub fn next_timer(&self) -> Option<Instant> {
        self.later.first().map(|(due, _)| *due)
    }

    /// How many are due and wait for a worker.
    pub fn depth(&self, now: Instant) -> usize {
        let due = self.later.iter().take_while(|(due, _)| *due <= now).count();
        self.edits.waiting() + self.changes.waiting() + self.timers.waiting() + due
    }

    /// Some workers are kept for what is more pressing: polls of members that do not answer never take all of them.
    fn free(&self, cause: Cause) -> usize {
        let limits = [
            (Cause::Timer, self.workers / 4),
            (Cause::Change, self.workers / 8),
            (Cause::Edit, 0),
        ];
        let taken = |up_to| self.running.iter().filter(|(running, _)| *running <= up_to).count();
        limits
            .into_iter()
            .filter(|(up_to, _)| cause <= *up_to)
            .map(|(up_to, kept)| self.workers.saturating_sub(taken(up_to) + kept))
            .fold(self.workers, usize::min)
    }

    fn lane(&mut self, cause: Cause) -> &mut Line {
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
        assert_eq!(std::iter::from_fn(|| queue.take(now)).count(), 5);
        queue.add(key(999), Cause::Edit, now);
        assert_eq!(queue.take(now), Some((key(999), Cause::Edit, now)));
        assert_eq!(queue.depth(now), 994);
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

    #[test]
    fn a_namespace_whose_looks_hang_leaves_workers_to_the_others() {
        let (mut queue, now) = (Queue::new(64), Instant::now());
        let causes = [Cause::Timer, Cause::Change, Cause::Edit];
        for (lane, cause) in causes.into_iter().enumerate() {
            (0..1_000).for_each(|number| queue.add(key(lane * 1_000 + number), cause, now));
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
    fn namespaces_take_turns_each_with_its_oldest() {
        for cause in [Cause::Timer, Cause::Change, Cause::Edit] {
            let (mut queue, mut now) = (Queue::new(1), Instant::now());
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
