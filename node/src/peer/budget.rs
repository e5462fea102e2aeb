//! A bound on the bytes that a connection holds in memory. In: sizes. Out: permits that give the bytes back when they are dropped.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One permit is this many bytes.
const BYTES_PER_PERMIT: usize = 1 << 10;
/// What a connection holds at most: two of the largest frames, so that the next is on its way while one is worked on.
const MAX_BYTES: usize = 64 << 20;

/// The bytes that a connection may still hold.
#[derive(Clone, Debug)]
pub(super) struct MemoryBudget(Arc<Semaphore>);

impl MemoryBudget {
    pub(super) fn new() -> Self {
        MemoryBudget(Arc::new(Semaphore::new(MAX_BYTES / BYTES_PER_PERMIT)))
    }

    /// Waits until `bytes` more may be held.
    pub(super) async fn acquire(&self, bytes: usize) -> OwnedSemaphorePermit {
        let permits =
            u32::try_from((bytes / BYTES_PER_PERMIT + 1).min(MAX_BYTES / BYTES_PER_PERMIT)).expect("the budget has fewer units than that");
        Arc::clone(&self.0)
            .acquire_many_owned(permits)
            .await
            .expect("this semaphore is never closed")
    }
}
