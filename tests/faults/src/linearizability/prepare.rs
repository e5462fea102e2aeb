//! Resolves operations without a response before the search, using the uniqueness of values.

use std::collections::HashMap;

use super::model::{Operation, Request, Response};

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

/// Converts the operations of one key, sorted by invocation time.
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
