//! Measures the CPU time of the current thread.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use rustix::time::{ClockId, clock_gettime};

thread_local! {
    static LAST_READING: Cell<Option<Reading>> = const { Cell::new(None) };
}

/// A value of the thread's CPU clock, which takes a system call. The wall clock needs none, but also runs while the thread is preempted.
#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    cpu_time: Duration,
}

impl Reading {
    fn take(now: Instant) -> Self {
        let cpu_time = clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default();
        let reading = Reading { at: now, cpu_time };
        LAST_READING.set(Some(reading));
        reading
    }
}

/// Estimates the CPU time of work on one thread, with about one system call in each interval of `precision`, which also bounds the error.
///
/// Shorter work counts with its wall time. Longer work counts at most the CPU time that the thread has used since a reading shortly
/// before it.
pub struct Stopwatch {
    started: Instant,
    precision: Duration,
    before: Reading,
}

impl Stopwatch {
    pub fn start(precision: Duration) -> Self {
        let started = Instant::now();
        let recent = LAST_READING.get().filter(|reading| started - reading.at < precision);
        Stopwatch {
            started,
            precision,
            before: recent.unwrap_or_else(|| Reading::take(started)),
        }
    }

    pub fn restart(&mut self) {
        *self = Stopwatch::start(self.precision);
    }

    pub fn wall_time(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn cpu_time(&self) -> Duration {
        let now = Instant::now();
        let elapsed = now - self.started;
        if elapsed < self.precision {
            return elapsed;
        }
        elapsed.min(Reading::take(now).cpu_time.saturating_sub(self.before.cpu_time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopwatch_counts_computation_but_not_sleep() {
        let thread_time = || Reading::take(Instant::now()).cpu_time;
        let computation = Duration::from_millis(5);
        let before = thread_time();
        let stopwatch = Stopwatch::start(Duration::from_millis(1));
        std::thread::sleep(Duration::from_millis(50));
        let end = thread_time() + computation;
        while thread_time() < end {}

        let estimated = stopwatch.cpu_time();
        assert!((computation..=thread_time() - before).contains(&estimated), "{estimated:?}");
    }

    #[test]
    fn short_work_does_not_read_the_cpu_clock() {
        let reading = Reading::take(Instant::now());
        Stopwatch::start(Duration::MAX).cpu_time();
        assert_eq!(LAST_READING.get().map(|last| last.at), Some(reading.at));
    }
}
