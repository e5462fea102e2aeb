//! Stores the evidence that the planned promotion of a standby waits for: new recovery points of all shards, and the number of shards.

use super::session::Session;
use crate::{
    error::Result,
    repository::{Note, names::Object},
};

/// Whether an idle shard needs a recovery point at every interval, because all its tenants are read-only. An empty shard needs one if
/// another shard does.
pub(super) fn is_prepared(session: &Session) -> bool {
    let own = session.progress().is_read_only;
    own.unwrap_or_else(|| {
        let board = session.context.board();
        let mut shards = board.shards.values().filter_map(|entry| entry.progress.as_ref());
        shards.any(|progress| progress.lock().is_read_only == Some(true))
    })
}

/// Records a new number of shards in the timeline of shard 0. A standby can then tell a removed shard from one whose backup has stopped.
pub(super) async fn record_shards(session: &Session, at_ms: u64) -> Result<()> {
    let recorded = session.progress().recorded_shards.unwrap_or(1);
    let count = {
        let board = session.context.board();
        let known = board.shards.last_key_value().map_or(1, |(last, _)| last + 1);
        if board.has_all_shards { known } else { known.max(recorded) }
    };
    if session.timeline.shard == 0 && count != recorded {
        let note = Object::Note(Note::Shards { at_ms, count });
        session.repository.mark(&session.timeline.name(&note)).await?;
        session.progress().recorded_shards = Some(count);
    }
    Ok(())
}
