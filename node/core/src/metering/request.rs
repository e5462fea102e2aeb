//! Adds up the cost of one request.
//!
//! While a thread runs a step of the request, a thread-local variable holds its measurements. The functions of this file add to them, from
//! code that knows no request. Outside a step, they do nothing.

use std::{
    cell::RefCell,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    key::{KeyAccess, KeyCopy},
    tally::{Tally, nanos},
    tenant::TenantMeter,
};
use crate::locked::Locked;

/// A request passes its cost on after this much CPU time, so that a stream or a connection shows its cost before it ends.
const RECORD_AFTER_NS: u64 = 1_000_000;

thread_local! {
    static CURRENT: RefCell<Option<Measurements>> = const { RefCell::new(None) };
}

/// The meter of one request. Dropping it records the remaining cost. Its measurements are absent only during a step.
pub struct RequestMeter(Option<Measurements>);

struct Measurements {
    tenant: Arc<TenantMeter>,
    /// The cost that the tenant's meter does not have yet.
    unrecorded: Tally,
    compute_ns: u64,
    commit_ns: u64,
    /// The waits between steps, at the scheduler's gate.
    queued_ns: u64,
    key: Option<FirstKey>,
    /// The CPU time of the request's blocking threads, which record their cost themselves.
    offloaded_ns: Option<Arc<Locked<u64>>>,
    /// Set while a script runs in its process.
    script_since: Option<Instant>,
}

struct FirstKey {
    key: KeyCopy,
    /// `None` if it does not count towards the hot keys.
    access: Option<KeyAccess>,
}

/// The parts of a request's duration.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestTimes {
    pub compute: Duration,
    pub commit: Duration,
}

/// Measures a request's work on a blocking thread, which may outlive the request.
pub struct OffloadedMeter {
    meter: RequestMeter,
    request_ns: Arc<Locked<u64>>,
}

impl RequestMeter {
    pub fn new(tenant: Arc<TenantMeter>) -> Self {
        RequestMeter(Some(Measurements {
            tenant,
            unrecorded: Tally::default(),
            compute_ns: 0,
            commit_ns: 0,
            queued_ns: 0,
            key: None,
            offloaded_ns: None,
            script_since: None,
        }))
    }

    /// Runs one step of the request.
    pub fn step<T>(&mut self, work: impl FnOnce() -> T) -> T {
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, &mut self.0));
        let output = work();
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, &mut self.0));

        if self.0.as_ref().is_some_and(|own| own.unrecorded.cpu_ns >= RECORD_AFTER_NS) {
            self.record(None);
        }
        output
    }

    /// Adds a cost that arises outside the steps.
    pub fn add(&mut self, tally: Tally) {
        if let Some(own) = &mut self.0 {
            own.unrecorded += tally;
        }
    }

    /// Adds a wait at the scheduler's gate, before a step.
    pub fn add_queued(&mut self, time: Duration) {
        if let Some(own) = &mut self.0 {
            own.unrecorded.throttled_ns += nanos(time);
            own.queued_ns += nanos(time);
        }
    }

    /// Passes the cost so far to the tenant's meter. `latency` is as in [`TenantMeter::record`].
    pub fn record(&mut self, latency: Option<Duration>) {
        if let Some(own) = self.0.as_mut().filter(|own| own.unrecorded != Tally::default()) {
            own.tenant.record(std::mem::take(&mut own.unrecorded), latency);
        }
    }

    /// Counts the request's key towards the hot keys.
    pub fn count_key(&self) {
        if let Some(own) = &self.0
            && let Some(FirstKey { key, access: Some(access) }) = &own.key
        {
            own.tenant.count_key(|| Some((key.as_str(), *access)));
        }
    }

    /// Returns the first key or prefix that the request was authorised for.
    pub fn key(&self) -> Option<&str> {
        Some(self.0.as_ref()?.key.as_ref()?.key.as_str())
    }

    pub fn times(&self) -> RequestTimes {
        let Some(own) = &self.0 else { return RequestTimes::default() };
        let offloaded_ns = own.offloaded_ns.as_ref().map_or(0, |sum| *sum.lock());
        RequestTimes {
            compute: Duration::from_nanos(own.compute_ns + offloaded_ns),
            commit: Duration::from_nanos(own.commit_ns),
        }
    }
}

impl Drop for RequestMeter {
    fn drop(&mut self) {
        self.record(None);
    }
}

impl OffloadedMeter {
    /// Returns `None` outside a step.
    pub fn for_current_request() -> Option<Self> {
        CURRENT.with_borrow_mut(|current| {
            let current = current.as_mut()?;
            Some(OffloadedMeter {
                meter: RequestMeter::new(Arc::clone(&current.tenant)),
                request_ns: Arc::clone(current.offloaded_ns.get_or_insert_default()),
            })
        })
    }

    pub fn run<T>(mut self, work: impl FnOnce() -> T) -> T {
        let output = self.meter.step(work);
        *self.request_ns.lock() += nanos(self.meter.times().compute);
        output
    }
}

fn update(change: impl FnOnce(&mut Measurements)) {
    CURRENT.with_borrow_mut(|current| {
        if let Some(current) = current {
            change(current);
        }
    });
}

pub fn add_cpu(time: Duration) {
    update(|request| {
        request.unrecorded.cpu_ns += nanos(time);
        request.compute_ns += nanos(time);
    });
}

/// Adds a wait that the scheduler has imposed within a step.
pub fn add_throttled(time: Duration) {
    update(|request| request.unrecorded.throttled_ns += nanos(time));
}

/// Adds a wait that the tenant's rate limit has imposed.
pub fn add_rate_limited(time: Duration) {
    update(|request| {
        request.unrecorded.throttled_ns += nanos(time);
        request.unrecorded.rate_limited += 1;
    });
}

/// Returns how long the request has waited between its steps so far.
pub fn queued() -> Duration {
    CURRENT.with_borrow(|current| Duration::from_nanos(current.as_ref().map_or(0, |request| request.queued_ns)))
}

/// Adds the time that a proposal has taken, whatever its outcome.
pub fn add_commit(time: Duration) {
    update(|request| request.commit_ns += nanos(time));
}

/// Adds a command that has entered the log, with its estimated cost.
pub fn add_write(cost: Duration, bytes: usize) {
    update(|request| {
        request.unrecorded.write_ns += nanos(cost);
        request.unrecorded.log_bytes += bytes as u64;
    });
}

/// Starts counting the wall time as that of a script, whose process has no other work.
pub fn enter_script() {
    update(|request| request.script_since = Some(Instant::now()));
}

pub fn leave_script() {
    update(|request| {
        let time_ns = request.script_since.take().map_or(0, |since| nanos(since.elapsed()));
        request.unrecorded.script_ns += time_ns;
        request.unrecorded.cpu_ns += time_ns;
        request.compute_ns += time_ns;
    });
}

/// Sets the request's key or prefix, unless it has one. With an `access`, the key counts towards the hot keys.
pub fn set_first_key(key: &str, access: Option<KeyAccess>) {
    update(|request| {
        request.key.get_or_insert_with(|| FirstKey {
            key: KeyCopy::new(key),
            access,
        });
    });
}
