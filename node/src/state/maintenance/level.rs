//! Raises the feature level.

use crate::state::batch::Batch;
use crate::state::entries::{
    refusal::{ApplyError, Refusal},
    response::Response,
};
use crate::state::level::Level;
use crate::state::rows::{keys, meta::encode_number};

/// Raises the level by at most one. A binary that does not support the new level must stop, because it may not be able to read later
/// entries.
pub(crate) fn raise(batch: &mut Batch, level: Level) -> Result<Response, ApplyError> {
    let current = batch.tables.level;
    if level <= current {
        return Ok(Response::Level(current));
    }
    if level > current.next() {
        return Err(Refusal::LevelSkipped { level: current }.into());
    }
    batch.tables.level = batch.tables.max_level.ensure_supports(level)?;
    batch.put_meta(keys::LEVEL, encode_number(level.0.into()));
    Ok(Response::Level(level))
}
