//! Remembers that the Redis port keeps rewriting large collections, so that the member's report can say so.

use std::time::{Duration, Instant};

use crate::locked::Locked;

/// The Redis port warns at most once per tenant in this time.
pub const PERIOD: Duration = Duration::from_secs(600);

static LAST_WARNING: Locked<Option<Instant>> = Locked::new(None);

pub fn record_warning() {
    *LAST_WARNING.lock() = Some(Instant::now());
}

pub fn has_recent_warning() -> bool {
    LAST_WARNING.lock().is_some_and(|at| at.elapsed() < 2 * PERIOD)
}
