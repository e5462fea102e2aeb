//! Undoes the changes of a step that is refused.

use super::refusal::{ApplyError, Refusal};
use crate::state::batch::Batch;

/// Runs `run` and rolls back its changes if it is refused.
pub(crate) fn with_savepoint<T>(
    batch: &mut Batch,
    run: impl FnOnce(&mut Batch) -> Result<T, ApplyError>,
) -> Result<Result<T, Refusal>, ApplyError> {
    let savepoint = batch.savepoint();
    let outcome = split_refusal(run(batch))?;
    match outcome {
        Ok(_) => batch.release(savepoint),
        Err(_) => batch.roll_back(savepoint),
    }
    Ok(outcome)
}

/// Separates a refusal (inner error) from a fatal store error (outer error).
pub(super) fn split_refusal<T>(outcome: Result<T, ApplyError>) -> Result<Result<T, Refusal>, ApplyError> {
    match outcome {
        Ok(response) => Ok(Ok(response)),
        Err(ApplyError::Refused(refusal)) => Ok(Err(refusal)),
        Err(store @ ApplyError::Store(_)) => Err(store),
    }
}
