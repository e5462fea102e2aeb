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
mod prepare;
mod search;
mod shrink;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use model::{Condition, Operation, Request, Response, Value};
use prepare::UnobservedWrites;
use search::SearchOutcome;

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
                    operations: shrink::shrink(operations),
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
    match search::search(&prepare::prepare(operations, UnobservedWrites::Dropped)) {
        SearchOutcome::Linearizable => SearchOutcome::Linearizable,
        SearchOutcome::Illegal | SearchOutcome::Undecided => search::search(&prepare::prepare(operations, UnobservedWrites::Kept)),
    }
}
