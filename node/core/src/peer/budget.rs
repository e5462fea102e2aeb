//! Limits the bytes that a connection buffers in memory.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BYTES_PER_PERMIT: usize = 1 << 10;
/// Two frames of the maximum size, so that one can be in transit while another is processed.
const MAX_BYTES: usize = 64 << 20;

/// The remaining memory allowance of one connection.
#[derive(Clone, Debug)]
pub(super) struct MemoryBudget(Arc<Semaphore>);

impl MemoryBudget {
    pub(super) fn new() -> Self {
        MemoryBudget(Arc::new(Semaphore::new(MAX_BYTES / BYTES_PER_PERMIT)))
    }

    /// Waits until `bytes` are available. Dropping the permit releases them.
    pub(super) async fn acquire(&self, bytes: usize) -> OwnedSemaphorePermit {
        let permits = u32::try_from((bytes / BYTES_PER_PERMIT + 1).min(MAX_BYTES / BYTES_PER_PERMIT))
            .expect("the permit count is capped by the budget");
        Arc::clone(&self.0)
            .acquire_many_owned(permits)
            .await
            .expect("this semaphore is never closed")
    }
}
