//! A write that was rejected as not applied is not in the committed log.

use super::{
    super::history::{History, OpResult, Request},
    Replay,
};
use crate::state::Operation;

pub(super) fn check(replay: &Replay, history: &History) -> Result<(), String> {
    for operation in history.iter() {
        let (Request::Write(command), Some((_, result @ OpResult::Rejected(error)))) = (&operation.request, &operation.completed) else {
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
