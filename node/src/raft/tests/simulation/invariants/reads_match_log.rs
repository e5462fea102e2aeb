//! Every read, linearizable or not, finds what the log up to its view makes, as of its moment.

use super::{
    super::history::{History, OpResult, Request},
    Replay,
};

pub(super) fn check(replay: &Replay, history: &History) -> Result<(), String> {
    for operation in history.iter() {
        let (Request::Read { key } | Request::LocalRead { key }, Some((tick, OpResult::Found(result)))) =
            (&operation.request, &operation.completed)
        else {
            continue;
        };
        let Some(step) = replay.step_at(result.applied) else {
            return Err(format!("reads true: a read saw entry {}, which no member has", result.applied));
        };
        let Some(tenant) = step.view.tenant("t") else {
            return Err(format!(
                "reads true: a read saw a tenant at entry {}, which has none",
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
                "reads true: {key} at entry {}, answered in millisecond {tick}: found {found:?}, the log has {expected:?}",
                result.applied
            ));
        }
    }
    Ok(())
}
