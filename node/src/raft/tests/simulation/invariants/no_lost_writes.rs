//! Every acknowledged write is in the log that all agree on, with the answer that its client was given; and no write is there twice.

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
                "nothing lost: {command:?} was proposed once and is in the log {} times",
                found.len()
            ));
        }
        let Some((_, OpResult::Written(response))) = &operation.completed else {
            continue;
        };
        // A deletion that found nothing has no revision to tell it from another one.
        if response.single_result() == Some(OpResponse::Delete(DeleteResult { revision: None })) || found.contains(&response) {
            continue;
        }
        return Err(format!(
            "nothing lost: a client of m{} was told {response:?} in millisecond {:?}; the log has {found:?} for {command:?}",
            operation.member,
            operation.completed.as_ref().map(|(tick, _)| tick)
        ));
    }
    Ok(())
}
