//! The revision of a member's local reads never decreases, even across restarts.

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
                "local reads monotonic: m{member} served revision {revision} at {tick} ms and revision {} at {invoked} ms",
                result.revision
            ));
        }
        if result.revision >= *revision {
            (*revision, *tick) = (result.revision, completed);
        }
    }
    Ok(())
}
