//! Minimizes an illegal history into a readable counterexample.

use super::{
    check_key,
    model::{Operation, Request, Response},
    search::SearchOutcome,
};

/// Shrinks an illegal history of one key, sorted by invocation time. Removes only what cannot change the meaning of the rest: operations
/// after the first violation, and reads.
pub(super) fn shrink(mut operations: Vec<Operation>) -> Vec<Operation> {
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
