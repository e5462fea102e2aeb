//! The `/livez` and `/readyz` endpoints. A replica is ready once the API server has responded, for as long as the [`Watchdog`] reports no
//! problem. A standby is ready too.
//!
//! Readiness gates no traffic here. It is a signal for users and alerts that monitor the Deployment. Liveness is unconditional, because a
//! restart fixes neither the API server nor a member.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use hyper::StatusCode;

use crate::runtime::watchdog::{Watchdog, WatchdogReport};

/// Set once the API server has responded.
#[derive(Clone, Debug, Default)]
pub struct Readiness(Arc<AtomicBool>);

impl Readiness {
    /// Makes `/readyz` return 200, unless the watchdog reports a problem.
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub fn handle(path: &str, readiness: &Readiness, watchdog: &Watchdog) -> (StatusCode, String) {
    match path {
        "/livez" => (StatusCode::OK, "alive\n".to_owned()),
        "/readyz" => ready(readiness, &watchdog.report(Instant::now())),
        _ => (
            StatusCode::NOT_FOUND,
            "this port serves /livez and /readyz; /metrics is at --metrics-listen\n".to_owned(),
        ),
    }
}

fn ready(readiness: &Readiness, report: &WatchdogReport) -> (StatusCode, String) {
    if !readiness.0.load(Ordering::Relaxed) {
        return (StatusCode::SERVICE_UNAVAILABLE, "the API server has not responded yet\n".to_owned());
    }
    match report.problem() {
        None => (StatusCode::OK, "ready\n".to_owned()),
        Some(problem) => (StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::watchdog::KindReport;

    fn report(late: usize) -> WatchdogReport {
        WatchdogReport {
            active: true,
            kinds: vec![KindReport {
                kind: "Tenant",
                objects: 9,
                late,
                max_late_seconds: 70,
                list_overdue: false,
            }],
            late_objects: vec!["Tenant apps/acme (70 s)".to_owned(); late.min(1)],
        }
    }

    #[test]
    fn readiness_lists_late_objects() {
        let readiness = Readiness::default();
        assert_eq!(ready(&readiness, &report(0)).0, StatusCode::SERVICE_UNAVAILABLE);
        readiness.set();
        assert_eq!(ready(&readiness, &report(0)).0, StatusCode::OK);
        assert_eq!(
            ready(&readiness, &WatchdogReport::default()).0,
            StatusCode::OK,
            "a standby is ready"
        );
        let (status, text) = ready(&readiness, &report(3));
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(text.contains("Tenant apps/acme (70 s) and 2 more"), "{text}");
    }
}
