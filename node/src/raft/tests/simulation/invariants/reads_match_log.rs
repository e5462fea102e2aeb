//! Every read, linearizable or not, returns what the reference replay holds at the read's applied index and time.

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
