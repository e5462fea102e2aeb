//! The monotonic clock. Unlike an `Instant`, a tick can precede the start of the machine, as a recovery point in the repository may.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use crate::clock;

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Milliseconds since the first use of the clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tick(pub(super) i64);

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl Tick {
    pub(super) fn now() -> Self {
        Tick(millis(EPOCH.elapsed()))
    }

    /// Converts Unix milliseconds. A time in the future becomes the present.
    pub(super) fn from_unix_ms(time_ms: u64) -> Self {
        Tick::ago(Duration::from_millis(clock::now_ms().saturating_sub(time_ms)))
    }

    pub(super) fn ago(duration: Duration) -> Self {
        Tick(Tick::now().0.saturating_sub(millis(duration)))
    }

    pub(super) fn elapsed(self) -> Duration {
        Duration::from_millis(u64::try_from(Tick::now().0.saturating_sub(self.0)).unwrap_or_default())
    }
}
