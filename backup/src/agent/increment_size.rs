//! Adapts the size of increments to a slow repository. A member breaks a stream that is not read within 60 s.

use std::time::Duration;

use kvfleet_api::backup::MAX_INCREMENT_BYTES;

use super::limits::SMALL_STREAM_BYTES;

/// After an increment that took less time, one of twice the size fits well within the member's deadline.
const GROWTH_THRESHOLD: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IncrementSize(Option<u64>);

impl IncrementSize {
    /// Returns the `max_bytes` of the next request.
    pub(super) fn max_bytes(self) -> Option<u64> {
        self.0
    }

    pub(super) fn record_broken(&mut self) {
        self.0 = Some((self.0.unwrap_or(MAX_INCREMENT_BYTES) / 2).max(SMALL_STREAM_BYTES as u64));
    }

    /// Keeps a size that is slow to store until the backup has caught up, because each broken stream wastes a minute.
    pub(super) fn record_stored(&mut self, is_point: bool, duration: Duration) {
        let factor = if duration < GROWTH_THRESHOLD { 2 } else { 1 };
        self.0 = self
            .0
            .map(|bytes| bytes * factor)
            .filter(|bytes| !is_point && *bytes < MAX_INCREMENT_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_halved_after_a_broken_stream_and_restored_after_success() {
        let mut size = IncrementSize::default();
        size.record_broken();
        size.record_broken();
        size.record_stored(false, GROWTH_THRESHOLD);
        assert_eq!(size.max_bytes(), Some(64 << 20));
        for expected in [Some(128 << 20), None] {
            size.record_stored(false, Duration::ZERO);
            assert_eq!(size.max_bytes(), expected);
        }
        (0..100).for_each(|_| size.record_broken());
        assert_eq!(size.max_bytes(), Some(1 << 20));
        size.record_stored(true, GROWTH_THRESHOLD);
        assert_eq!(size.max_bytes(), None);
    }
}
