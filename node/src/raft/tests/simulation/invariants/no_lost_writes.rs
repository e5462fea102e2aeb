//! Every acknowledged write is in the committed log, with the response that its client received. No write is in the log twice.

use super::{
    super::history::{History, OpResult, Request},
    Replay,
};
use crate::state::{DeleteResult, OpResponse, Operation};

pub(super) fn check(replay: &Replay, history: &History) -> Result<(), String> {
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
