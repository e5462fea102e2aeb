//! Digests of the state at fixed log indexes. `tables` computes them, and `raft` compares them between members.

use std::{collections::VecDeque, sync::Arc};

use super::digest::Digest;

/// A checkpoint is taken at every multiple of this index: often enough to detect corruption early, at negligible cost.
pub(super) const CHECKPOINT_INTERVAL: u64 = 4096;
/// Members are at different log indexes when they compare, so several checkpoints are kept. These cover a few seconds at peak load.
const MAX_CHECKPOINTS: usize = 16;

/// A digest of the state after one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub index: u64,
    pub revision: u64,
    /// Covers the row digest, the revision, the clock, the index, the settings revision and the next tenant id.
    pub digest: Digest,
}

/// The most recent checkpoints, oldest first.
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
