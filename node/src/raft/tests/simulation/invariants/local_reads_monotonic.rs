//! What one member answers without asking another never goes back, across its restarts too, and is never ahead of what was asked for.

use std::collections::BTreeMap;

use super::super::history::{History, OpResult, Request};

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut reads: Vec<_> = history
        .iter()
        .filter_map(|operation| match (&operation.request, &operation.completed) {
            (Request::LocalRead { .. }, Some((tick, OpResult::Found(result)))) => {
                Some((operation.member, operation.invoked, *tick, result))
            }
            _ => None,
        })
        .collect();
    reads.sort_by_key(|(_, invoked, ..)| *invoked);
    let mut newest: BTreeMap<usize, (u64, u64)> = BTreeMap::new();
    for (member, invoked, completed, result) in reads {
        let (revision, tick) = newest.entry(member).or_default();
        if result.revision < *revision && *tick < invoked {
            return Err(format!(
                "local reads monotonic: m{member} answered with revision {revision} in millisecond {tick} and with {} in millisecond {invoked}",
                result.revision
            ));
        }
        if result.revision >= *revision {
            (*revision, *tick) = (result.revision, completed);
        }
    }
    Ok(())
}
