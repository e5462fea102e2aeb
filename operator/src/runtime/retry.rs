//! When a look that failed is tried again, and what is logged of it: one policy for all controllers.
//!
//! In: the kind of the error, and how often the object has failed in a row. Out: a pause, a log line. Absent: status, which each controller
//! writes itself.

use std::time::Duration;

use super::key::Key;
use crate::error::{Error, ErrorKind, chain};

/// What passes by itself is worth more than a line for those who debug only after this many failures in a row.
const QUIET_FAILURES: u32 = 5;

/// When to try again.
pub fn backoff(error: &Error, failures: u32) -> Duration {
    match error.kind() {
        ErrorKind::Conflict if failures < QUIET_FAILURES => Duration::from_millis(50),
        ErrorKind::Conflict | ErrorKind::Transient => Duration::from_millis(100)
            .saturating_mul(1 << failures.min(7))
            .min(Duration::from_secs(10)),
        ErrorKind::Pending => Duration::from_secs(2),
        ErrorKind::Permanent => Duration::from_secs(15),
    }
}

pub fn log(kind: &str, key: &Key, error: &Error, failures: u32) {
    // Trouble that lasts is told ever more rarely: status has it all the time.
    if failures > QUIET_FAILURES && !failures.is_power_of_two() {
        return;
    }
    let (namespace, name) = key;
    let error_kind = error.kind();
    let error = chain(error);
    match error_kind {
        ErrorKind::Permanent => tracing::warn!(kind, namespace, name, error, "a person has to act"),
        ErrorKind::Conflict | ErrorKind::Transient if failures < QUIET_FAILURES => tracing::debug!(kind, namespace, name, error, "tries again"),
        ErrorKind::Pending if failures < QUIET_FAILURES => tracing::debug!(kind, namespace, name, error, "waits"),
        ErrorKind::Conflict | ErrorKind::Transient | ErrorKind::Pending => tracing::warn!(kind, namespace, name, failures, error, "not reconciled yet"),
    }
}
