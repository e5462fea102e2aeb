//! Backtracking search for a linearization (Wing and Gong 1993), with a cache of visited configurations (Lowe 2017).
//!
//! Invocations and completions form one linked list, sorted by time. The search linearizes the first invocation that is valid for the
//! register's content, lifts it out of the list and restarts from the front. When it reaches the completion of an operation that is not yet
//! linearized, it undoes the last choice. A configuration is the set of linearized operations plus the register's content, and is explored
//! only once.

use std::collections::{HashMap, HashSet};

use super::model::{Operation, Request, Response, Value};

/// Far more than the test histories need (a key with a few hundred operations takes thousands of steps), and reached in well under a
/// minute.
const MAX_STEPS: u64 = 20_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchOutcome {
    Linearizable,
    Illegal,
    /// The search stopped after [`MAX_STEPS`].
    Undecided,
}

#[derive(Clone, Copy)]
struct Event {
    operation: usize,
    kind: Kind,
    previous: usize,
    next: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Head or tail of the list.
    Sentinel,
    /// An invocation, with the index of its completion event.
    Call(Option<usize>),
    End,
}

/// Doubly linked list of events. Index 0 is the head sentinel and index 1 the tail sentinel.
struct Events(Vec<Event>);

const FRONT: usize = 0;
const BACK: usize = 1;

#[allow(clippy::indexing_slicing, reason = "`new` created every index from this list")]
impl Events {
    fn new(spans: &[Span]) -> Self {
        // At equal times invocations sort first, so that the two operations count as concurrent.
        let calls = spans.iter().enumerate().map(|(index, span)| (span.operation.invoked, 0, index));
        let ends = spans.iter().enumerate().filter_map(|(index, span)| Some((span.end?, 1, index)));
        let mut timeline: Vec<(u64, u8, usize)> = calls.chain(ends).collect();
        timeline.sort_unstable();
        let sentinel = Event {
            operation: usize::MAX,
            kind: Kind::Sentinel,
            previous: FRONT,
            next: BACK,
        };
        let mut events = vec![sentinel, sentinel];
        let mut calls = vec![FRONT; spans.len()];
        let mut last = FRONT;
        for (_, rank, operation) in timeline {
            let index = events.len();
            let kind = if rank == 0 {
                calls[operation] = index;
                Kind::Call(None)
            } else {
                events[calls[operation]].kind = Kind::Call(Some(index));
                Kind::End
            };
            events[last].next = index;
            events.push(Event {
                operation,
                kind,
                previous: last,
                next: BACK,
            });
            last = index;
        }
        events[last].next = BACK;
        events[BACK].previous = last;
        Events(events)
    }

    fn after(&self, index: usize) -> usize {
        self.0[index].next
    }

    fn event(&self, index: usize) -> Event {
        self.0[index]
    }

    fn unlink(&mut self, index: usize) {
        let Event { previous, next, .. } = self.0[index];
        self.0[previous].next = next;
        self.0[next].previous = previous;
    }

    fn relink(&mut self, index: usize) {
        let Event { previous, next, .. } = self.0[index];
        self.0[previous].next = index;
        self.0[next].previous = index;
    }

    fn lift(&mut self, call: usize, end: Option<usize>) {
        self.unlink(call);
        if let Some(end) = end {
            self.unlink(end);
        }
    }

    /// Undoes the last `lift`. Relinking in reverse order restores the neighbours.
    fn unlift(&mut self, call: usize, end: Option<usize>) {
        if let Some(end) = end {
            self.relink(end);
        }
        self.relink(call);
    }
}

/// Bit set of operation indices.
#[derive(Clone, PartialEq, Eq, Hash)]
struct OpSet(Box<[u64]>);

impl OpSet {
    fn flip(&mut self, operation: usize) {
        if let Some(word) = self.0.get_mut(operation / 64) {
            *word ^= 1 << (operation % 64);
        }
    }
}

/// Searches for a linearization of one key's operations.
pub(super) fn search(spans: &[Span]) -> SearchOutcome {
    let mut events = Events::new(spans);
    let mut remaining = spans.iter().filter(|span| span.end.is_some()).count();
    let mut register: Option<Value> = None;
    let mut linearized = OpSet(vec![0; spans.len().div_ceil(64)].into());
    let mut visited: HashSet<(OpSet, Option<Value>)> = HashSet::new();
    let mut choices: Vec<(usize, Option<usize>, Option<Value>)> = Vec::new();
    let mut cursor = events.after(FRONT);
    for _ in 0..MAX_STEPS {
        if remaining == 0 {
            return SearchOutcome::Linearizable;
        }
        let event = events.event(cursor);
        if let Kind::Call(end) = event.kind {
            let effect = spans.get(event.operation).and_then(|span| span.operation.apply(register));
            if let Some(after) = effect {
                linearized.flip(event.operation);
                if visited.insert((linearized.clone(), after)) {
                    choices.push((cursor, end, register));
                    register = after;
                    remaining -= usize::from(end.is_some());
                    events.lift(cursor, end);
                    cursor = events.after(FRONT);
                    continue;
                }
                linearized.flip(event.operation);
            }
            cursor = events.after(cursor);
            continue;
        }
        // Reached the completion of an operation that is not linearized, or the end of the list: backtrack.
        let Some((call, end, before)) = choices.pop() else {
            return SearchOutcome::Illegal;
        };
        events.unlift(call, end);
        linearized.flip(events.event(call).operation);
        register = before;
        remaining += usize::from(end.is_some());
        cursor = events.after(call);
    }
    SearchOutcome::Undecided
}

/// Treatment of writes that have no response and whose value was never observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnobservedWrites {
    /// Assume that they never took effect.
    Dropped,
    /// Allow them to take effect at any time.
    Kept,
}

/// An operation and the interval in which it takes effect.
#[derive(Clone, Debug)]
pub(super) struct Span {
    /// The operation, with its response inferred where possible.
    pub(super) operation: Operation,
    /// Latest time at which it took effect. `None` means any time after the invocation, or never.
    pub(super) end: Option<u64>,
}

/// Converts the operations of one key, sorted by invocation time. Resolves those without a response, using the uniqueness of values.
pub(super) fn prepare(operations: &[Operation], unobserved: UnobservedWrites) -> Vec<Span> {
    let mut first_observed = HashMap::new();
    for operation in operations {
        if let Some(value) = operation.observed_value() {
            let end = first_observed.entry(value).or_insert(operation.completed);
            *end = operation.completed.min(*end);
        }
    }
    let span = |operation: &Operation| {
        let mut operation = operation.clone();
        if operation.response != Response::Unknown {
            let end = Some(operation.completed);
            return Some(Span { operation, end });
        }
        match operation.request {
            // A read without a response constrains nothing.
            Request::Get => None,
            Request::Delete => Some(Span { operation, end: None }),
            Request::Put(value, _) => match first_observed.get(&value) {
                // The value was observed, so the write took effect before that response.
                Some(end) => {
                    operation.response = Response::Written;
                    // Clamp to the invocation time. If the value was observed earlier, the search reports that observation as illegal.
                    let end = Some((*end).max(operation.invoked));
                    Some(Span { operation, end })
                }
                None if unobserved == UnobservedWrites::Kept => Some(Span { operation, end: None }),
                None => None,
            },
        }
    };
    operations.iter().filter_map(span).collect()
}
