//! Sums of the work for a request or a tenant.

use std::{ops::AddAssign, time::Duration};

use kvfleet_api::{Code, activity::Cost};

/// A [`Cost`] in nanoseconds, because many steps take less than a microsecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Includes `script_ns`.
    pub cpu_ns: u64,
    pub script_ns: u64,
    pub write_ns: u64,
    pub throttled_ns: u64,
    pub requests: u64,
    pub refused: u64,
    pub rate_limited: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub log_bytes: u64,
}

impl Tally {
    pub fn to_cost(self) -> Cost {
        let mut cost = Cost::default();
        cost.cpu_us = self.cpu_ns / 1_000;
        cost.script_us = self.script_ns / 1_000;
        cost.write_us = self.write_ns / 1_000;
        cost.throttled_us = self.throttled_ns / 1_000;
        cost.requests = self.requests;
        cost.refused = self.refused;
        cost.rate_limited = self.rate_limited;
        cost.received_bytes = self.received_bytes;
        cost.sent_bytes = self.sent_bytes;
        cost.log_bytes = self.log_bytes;
        cost
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.cpu_ns += other.cpu_ns;
        self.script_ns += other.script_ns;
        self.write_ns += other.write_ns;
        self.throttled_ns += other.throttled_ns;
        self.requests += other.requests;
        self.refused += other.refused;
        self.rate_limited += other.rate_limited;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.log_bytes += other.log_bytes;
    }
}

/// Converts a measured duration, which is far below the 584 years that fit.
pub fn nanos(duration: Duration) -> u64 {
    duration.as_nanos() as u64
}

/// Whether an error means that a limit or a quota has refused the request.
pub fn is_refusal(code: Code) -> bool {
    matches!(
        code,
        Code::RateLimited
            | Code::Overloaded
            | Code::StorageQuotaExceeded
            | Code::KeyCountExceeded
            | Code::TooManyCredentials
            | Code::InsufficientStorage
            | Code::ValueTooLarge
            | Code::BatchTooLarge
    )
}
