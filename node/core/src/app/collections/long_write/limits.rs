//! The size of a long write's slices, and its timeout.

use std::{sync::LazyLock, time::Duration};

use crate::state::WorkLimit;

/// Other tenants wait for one slice at most. It takes less time than a value of 1 MiB.
pub(super) const SLICE: WorkLimit = WorkLimit {
    rows: 256,
    bytes: 256 << 10,
};
/// Limit on the wait for other long writes, on the check of the conditions, and on each sweep or eviction.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Set by tests of a debug build. Every write is then a long one, with slices of this size.
pub(super) static TEST_SLICE: LazyLock<Option<WorkLimit>> = LazyLock::new(|| {
    if !cfg!(debug_assertions) {
        return None;
    }
    let text = std::env::var("KVFLEET_TEST_SLICE_ROWS").ok()?;
    let rows = text.parse().ok().filter(|rows| *rows > 0)?;
    Some(WorkLimit { rows, ..SLICE })
});
