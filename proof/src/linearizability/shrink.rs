//! From a key's illegal history to the part of it that a person has to read.

use super::{
    check_key,
    model::{Operation, Request, Response},
    search::SearchOutcome,
};

/// An illegal history of one key, sorted by call. Only what leaves the rest meaningful is taken away: what came after the first moment at which no
/// order is left, and reads.
pub(super) fn shrink(mut operations: Vec<Operation>) -> Vec<Operation> {
    let mut times: Vec<u64> = operations.iter().map(|operation| operation.completed).collect();
    times.sort_unstable();
    // An illegal history stays illegal when it goes on, so the first illegal moment can be found by halving.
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

/// The history as it stood at that moment: what was not answered yet has no answer.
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
