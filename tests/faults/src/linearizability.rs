//! Linearizability checker (Herlihy and Wing 1990) for a model of one register per key.
//!
//! A history is linearizable if each operation can be assigned a single instant between its invocation and its response at which it takes
//! effect. All times must come from one clock. Linearizability is a local property, so each key is checked separately, using Wing and
//! Gong's search with Lowe's cache of visited configurations, as in Porcupine. The [`Verdict`] for an illegal history includes a minimized
//! counterexample.
//!
//! An operation without a response may take effect at any time after its invocation, or never. Unique values resolve most of these cases: a
//! write whose value was observed took effect before the response that contained it.

mod model;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use search::{SearchOutcome, UnobservedWrites};

pub use model::{Condition, Operation, Request, Response, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Some order of the operations explains every response.
    Linearizable,
    /// No order explains the responses.
    Illegal(Counterexample),
    /// The search reached its step limit. Use fewer operations per key.
    Undecided { key: String },
}

/// A part of a history that is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    pub key: String,
    /// The key's operations up to the first violation, without irrelevant reads, sorted by invocation time.
    pub operations: Vec<Operation>,
}

impl std::fmt::Display for Counterexample {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(formatter, "key {}: no order of these operations explains their responses", self.key)?;
        for operation in &self.operations {
            writeln!(formatter, "  {operation}")?;
        }
        Ok(())
    }
}

/// Checks a history. The values written to one key must be unique.
pub fn check(operations: &[Operation]) -> Verdict {
    let mut keys: BTreeMap<&str, Vec<Operation>> = BTreeMap::new();
    for operation in operations {
        keys.entry(&operation.key).or_default().push(operation.clone());
    }
    for (key, mut operations) in keys {
        operations.sort_by_key(|operation| (operation.invoked, operation.completed));
        match check_key(&operations) {
            SearchOutcome::Linearizable => {}
            SearchOutcome::Illegal => {
                return Verdict::Illegal(Counterexample {
                    key: key.to_owned(),
                    operations: shrink(operations),
                });
            }
            SearchOutcome::Undecided => return Verdict::Undecided { key: key.to_owned() },
        }
    }
    Verdict::Linearizable
}

/// Checks the operations of one key, sorted by invocation time. The first pass assumes that unobserved writes without a response never took
/// effect, which explains most histories and keeps the search small. They are included only if that pass fails.
fn check_key(operations: &[Operation]) -> SearchOutcome {
    match search::search(&search::prepare(operations, UnobservedWrites::Dropped)) {
        SearchOutcome::Linearizable => SearchOutcome::Linearizable,
        SearchOutcome::Illegal | SearchOutcome::Undecided => search::search(&search::prepare(operations, UnobservedWrites::Kept)),
    }
}

/// Shrinks an illegal history of one key, sorted by invocation time. Removes only what cannot change the meaning of the rest: operations
/// after the first violation, and reads.
fn shrink(mut operations: Vec<Operation>) -> Vec<Operation> {
    let mut times: Vec<u64> = operations.iter().map(|operation| operation.completed).collect();
    times.sort_unstable();
    // Every extension of an illegal history is illegal, so a binary search finds the first violation.
    let first = times.partition_point(|time| check_key(&prefix_at(&operations, *time)) != SearchOutcome::Illegal);
    if let Some(time) = times.get(first) {
        operations = prefix_at(&operations, *time);
    }
    for index in (0..operations.len()).rev() {
        let without: Vec<Operation> = operations
            .iter()
            .enumerate()
            .filter(|(other, operation)| *other != index || operation.request != Request::Get)
            .map(|(_, operation)| operation.clone())
            .collect();
        if without.len() < operations.len() && check_key(&without) == SearchOutcome::Illegal {
            operations = without;
        }
    }
    operations
}

/// Returns the history as of `time`. Operations that were still in flight have an unknown response.
fn prefix_at(operations: &[Operation], time: u64) -> Vec<Operation> {
    let truncate = |operation: &Operation| {
        let mut operation = operation.clone();
        if operation.completed > time {
            operation.response = Response::Unknown;
        }
        operation
    };
    operations
        .iter()
        .filter(|operation| operation.invoked <= time)
        .map(truncate)
        .collect()
}
