//! Write-back of batches (docs/internals/adr/0062). A batch is added to an in-memory [`layer`], and a commit thread later writes the whole
//! layer to the engine as one atomic batch. A crash therefore rolls the rows back to a batch boundary.

mod committer;
mod layer;
mod queue;
mod reader;
#[cfg(test)]
mod tests;

pub(super) use committer::CommitThreads;
pub(super) use queue::CommitQueue;
#[cfg(any(test, feature = "testing"))]
pub use queue::{control::CommitControl, hook::CommitStage};
pub(super) use reader::LayeredReader;
