//! Reads the CPU time of the current thread.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use rustix::time::{ClockId, clock_gettime};

/// The interval at which [`estimate`] reads the CPU clock, and the bound of its error.
const PRECISION: Duration = Duration::from_millis(1);

thread_local! {
    /// The time and the value of this thread's last reading in [`estimate`].
    static LAST_READING: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// Returns this thread's CPU time, with a system call. The wall clock would also count the time in which the thread was preempted.
pub fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Runs `work`, and estimates its CPU time with about one system call per millisecond.
///
/// Short work counts with its wall time. Longer work may have been preempted, so it counts at most the CPU time that the thread has used
/// since a reading shortly before it.
pub fn estimate<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let started = Instant::now();
    let recent = LAST_READING.get().filter(|(at, _)| started.duration_since(*at) < PRECISION);
    let reading = recent.unwrap_or_else(|| (started, thread_time()));
    LAST_READING.set(Some(reading));

    let output = work();
    let elapsed = started.elapsed();
    if elapsed < PRECISION {
        return (output, elapsed);
    }
    (output, elapsed.min(thread_time().saturating_sub(reading.1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_counts_computation_but_not_sleep() {
        let computation = Duration::from_millis(5);
        let before = thread_time();
        let ((), estimated) = estimate(|| {
            std::thread::sleep(Duration::from_millis(50));
            let end = thread_time() + computation;
            while thread_time() < end {}
        });

        assert!((computation..=thread_time() - before).contains(&estimated), "{estimated:?}");
    }
}
