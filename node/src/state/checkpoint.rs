//! What the state was at fixed places of the log, as numbers that members compare. In: the numbers, as `tables` makes them. Out: the last
//! few. Absent: comparing (`raft`).

use std::{collections::VecDeque, sync::Arc};

use super::digest::Digest;

/// A checkpoint is taken at every index that this divides: often enough to find damage soon, and seldom enough to cost nothing.
pub(super) const CHECKPOINT_INTERVAL: u64 = 4096;
/// Members are at different places in the log when they compare: this many are kept, which is a few seconds of the fastest load.
const MAX_CHECKPOINTS: usize = 16;

/// The state after one entry, as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The entry's index.
    pub index: u64,
    /// The revision then.
    pub revision: u64,
    /// Over the rows' digest, the revision, the clock, the next tenant's id and the settings' revision.
    pub digest: Digest,
}

/// The last checkpoints, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Checkpoints(Arc<VecDeque<Checkpoint>>);

impl Checkpoints {
    pub(super) fn push(&mut self, checkpoint: Checkpoint) {
        let recent = Arc::make_mut(&mut self.0);
        if recent.len() == MAX_CHECKPOINTS {
            recent.pop_front();
        }
        recent.push_back(checkpoint);
    }

    pub(super) fn to_vec(&self) -> Vec<Checkpoint> {
        self.0.iter().copied().collect()
    }
}
