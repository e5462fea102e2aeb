//! Keeps pooled threads from holding memory that they no longer use (docs/internals/adr/0012).
//!
//! mimalloc gives each thread its own pages. A block that another thread frees stays in its page until the owner collects it, which
//! mimalloc does after a number of allocations, or when the owner exits. A thread with few large jobs can keep several MiB.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// A collection visits all pages of the thread, so it does not follow every job.
const COLLECTION_INTERVAL: Duration = Duration::from_millis(100);

thread_local! {
    static LAST_COLLECTION: Cell<Instant> = Cell::new(Instant::now());
}

/// Makes the empty pages of this thread available to all threads, unless it has done so recently. Call it between jobs.
pub fn collect() {
    let now = Instant::now();
    if now - LAST_COLLECTION.get() >= COLLECTION_INTERVAL {
        LAST_COLLECTION.set(now);
        // A forced collection would also return all free memory to the kernel at once, which causes more page faults.
        mimalloc::collect(false);
    }
}

/// Returns `job`, followed by [`collect`].
pub fn collecting<T>(job: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || {
        let output = job();
        collect();
        output
    }
}

#[cfg(test)]
mod tests;
