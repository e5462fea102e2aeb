//! Exponential backoff.

use std::time::Duration;

/// Returns `delay` doubled `times` times, but at most `max`.
#[must_use]
pub fn doubled(delay: Duration, times: u32, max: Duration) -> Duration {
    delay.saturating_mul(2_u32.saturating_pow(times)).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_limit_without_overflow() {
        let max = Duration::from_secs(20);
        let delays = [0, 1, 2, 3, 32, u32::MAX].map(|times| doubled(Duration::from_secs(3), times, max).as_secs());
        assert_eq!(delays, [3, 6, 12, 20, 20, 20]);
        assert_eq!(doubled(Duration::MAX, 1, max), max);
    }
}
