//! The retry and logging policy for failed reconciles, shared by all controllers. It depends on the error kind and the number of
//! consecutive failures.

use std::time::Duration;

use crate::{
    error::{Error, ErrorKind, chain},
    runtime::key::Key,
};

/// Number of consecutive failures for which a retryable error is logged only at debug level, and a conflict is retried without backoff.
const QUIET_FAILURES: u32 = 5;

/// Returns the delay before the next attempt.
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
    // Log a persistent error with decreasing frequency. The status always shows it.
    if failures > QUIET_FAILURES && !failures.is_power_of_two() {
        return;
    }
    let (namespace, name) = key;
    let error_kind = error.kind();
    let error = chain(error);
    match error_kind {
        ErrorKind::Permanent => tracing::warn!(kind, namespace, name, error, "user action required"),
        ErrorKind::Conflict | ErrorKind::Transient if failures < QUIET_FAILURES => {
            tracing::debug!(kind, namespace, name, error, "retrying")
        }
        ErrorKind::Pending if failures < QUIET_FAILURES => tracing::debug!(kind, namespace, name, error, "waiting"),
        ErrorKind::Conflict | ErrorKind::Transient | ErrorKind::Pending => {
            tracing::warn!(kind, namespace, name, failures, error, "not reconciled yet")
        }
    }
}
