//! Skips revisions when a group is rebuilt after quorum loss, because the lost members may have handed out later ones.
//!
//! A rebuild has no command. Its first entry is recognized by its term, which is the next multiple of [`Rebuild::TERM_STEP`].

use std::sync::Arc;

use kvfleet_api::admin::Rebuild;

use super::{batch::Batch, codec::fields, level::Level, rows::keys, view::View};

/// The revisions that a rebuild skips. Backups recognize a restore by its jump, so this stays well below `REVISION_GAP`.
pub(super) const SKIPPED_REVISIONS: u64 = 1_000_000_000;

/// Precedes an entry of `term`, which follows one of `previous_term`.
pub(super) fn skip_lost_revisions(batch: &mut Batch, previous_term: u64, term: u64) {
    if term / Rebuild::TERM_STEP == previous_term / Rebuild::TERM_STEP || batch.tables.level < Level::REBUILD_GAP {
        return;
    }
    Arc::make_mut(&mut batch.tables.rebuilds).push(batch.tables.revision);
    let row = fields::encode(&(batch.tables.rebuilds.to_vec(),));
    batch.put_meta(keys::REBUILDS, row);
    batch.tables.revision += SKIPPED_REVISIONS;
}

impl View {
    /// If a rebuild has skipped `revision`, returns the revision at which the new group continued.
    pub fn revision_after_loss(&self, revision: u64) -> Option<u64> {
        let mut gaps = self.tables.rebuilds.iter().map(|last| last + 1..last + SKIPPED_REVISIONS);
        gaps.find(|gap| gap.contains(&revision)).map(|gap| gap.end)
    }
}
