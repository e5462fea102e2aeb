//! The responses that clients received agree with the committed log.

use std::collections::BTreeMap;

use super::{
    super::history::{History, OpResult, Request},
    Replay,
};
use crate::state::{DeleteResult, OpResponse, Operation};

/// Every acknowledged write is in the committed log, with the response that its client received. No write is in the log twice.
pub(super) fn no_lost_writes(replay: &Replay, history: &History) -> Result<(), String> {
    for operation in history.iter() {
        let Request::Write(command) = &operation.request else { continue };
        let found: Vec<_> = replay.steps_with(command).map(|step| &step.response).collect();
        if matches!(command.single_operation(), Some(Operation::Put(_))) && found.len() > 1 {
            return Err(format!(
                "no lost writes: {command:?} was proposed once but is in the log {} times",
                found.len()
            ));
        }
        let Some((_, OpResult::Written(response))) = &operation.completed else {
            continue;
        };
        // A delete that found nothing has no revision to distinguish it from other deletes.
        if response.single_result() == Some(OpResponse::Delete(DeleteResult { revision: None })) || found.contains(&response) {
            continue;
        }
        return Err(format!(
            "no lost writes: a client of m{} received {response:?} at {:?} ms; the log has {found:?} for {command:?}",
            operation.member,
            operation.completed.as_ref().map(|(tick, _)| tick)
        ));
    }
    Ok(())
}

/// A write that was rejected as not applied is not in the committed log.
pub(super) fn rejected_not_applied(replay: &Replay, history: &History) -> Result<(), String> {
    for operation in history.iter() {
        let Request::Write(command) = &operation.request else { continue };
        let Some((_, result @ OpResult::Rejected(error))) = &operation.completed else {
            continue;
        };
        let is_put = matches!(command.single_operation(), Some(Operation::Put(_)));
        if is_put && !result.is_unknown() && replay.steps_with(command).next().is_some() {
            return Err(format!(
                "rejected not applied: a client received {error:?}, but {command:?} was applied"
            ));
        }
    }
    Ok(())
}

/// Every read, linearizable or not, returns what the reference replay holds at the read's applied index and time.
pub(super) fn reads_match_log(replay: &Replay, history: &History) -> Result<(), String> {
    for operation in history.iter() {
        let (Request::Read { key } | Request::LocalRead { key }) = &operation.request else {
            continue;
        };
        let Some((tick, OpResult::Found(result))) = &operation.completed else {
            continue;
        };
        let Some(step) = replay.step_at(result.applied) else {
            return Err(format!("reads match log: a read saw entry {}, which no member has", result.applied));
        };
        let Some(tenant) = step.view.tenant("t") else {
            return Err(format!(
                "reads match log: a read saw a tenant at entry {}, where there is none",
                result.applied
            ));
        };
        let expected = step.view.get(tenant.id, key, result.now_ms).map_err(|error| error.to_string())?;
        let expected = expected.map(|record| (record.value.to_vec(), record.revision));
        let found = result
            .record
            .as_ref()
            .map(|(value, revision, _)| (value.clone().into_bytes(), *revision));
        if expected != found || step.view.revision() != result.revision {
            return Err(format!(
                "reads match log: {key} at entry {}, completed at {tick} ms: found {found:?}, but the log has {expected:?}",
                result.applied
            ));
        }
    }
    Ok(())
}

/// The revision of a member's local reads never decreases, even across restarts.
pub(super) fn local_reads_monotonic(history: &History) -> Result<(), String> {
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
            *revision = result.revision;
            *tick = completed;
        }
    }
    Ok(())
}
