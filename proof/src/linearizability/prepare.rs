//! What unique values tell about operations without an answer, before anything is searched.

use std::collections::HashMap;

use super::model::{Operation, Request, Response};

/// What becomes of writes without an answer whose value no one saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnobservedWrites {
    /// Taken as never done.
    Dropped,
    /// They may have been done at any time.
    Kept,
}

/// An operation as the search takes it.
#[derive(Clone, Debug)]
pub(super) struct Span {
    /// The operation; its answer is what it must have been.
    pub(super) operation: Operation,
    /// Until when it took effect; none = at any time after the call, or never.
    pub(super) end: Option<u64>,
}

/// One key's operations, sorted by call.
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
            // A read without an answer says nothing.
            Request::Get => None,
            Request::Delete => Some(Span { operation, end: None }),
            Request::Put(value, _) => match first_observed.get(&value) {
                // Someone saw it: it was written, and before that answer.
                Some(end) => {
                    operation.response = Response::Written;
                    // (Not before its own call: then the answer is what is wrong, and the search will say so.)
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
