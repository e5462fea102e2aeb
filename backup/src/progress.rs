//! The progress and the failures of a restore or a drill.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use kvfleet_api::backup::{Failure, MAX_LISTED, MAX_REPORT_BYTES, MAX_STANDBY_LAG_MS, RestoreReport, StandbyReport, TransferSummary};
use kvfleet_sync::locked::Locked;

use crate::{
    clock,
    error::{Error, Result},
    findings::Findings,
};

/// Cheap to clone. No method waits for I/O.
#[derive(Clone)]
pub struct Progress {
    pub findings: Findings,
    started: Instant,
    state: Arc<Locked<State>>,
}

#[derive(Default)]
struct State {
    is_finished: bool,
    total: u64,
    restored: BTreeMap<String, TransferSummary>,
    /// The records so far of each tenant that is being loaded.
    loading: BTreeMap<String, u64>,
    /// The first [`MAX_LISTED`].
    failures: Vec<Failure>,
    failure_count: u64,
    /// The first failure that another attempt may fix.
    transient: Option<Error>,
    /// The result of an earlier run that has completed the restore.
    earlier: Option<RestoreReport>,
    /// The last report of a standby, and the number of records in its sealed stages.
    standby: Option<(StandbyReport, u64)>,
}

impl Default for Progress {
    fn default() -> Self {
        let findings = Findings::default();
        let started = Instant::now();
        let state = Arc::default();
        Progress { findings, started, state }
    }
}

impl Progress {
    pub fn set_total(&self, tenants: usize) {
        self.state.lock().total = tenants as u64;
    }

    pub fn add_records(&self, tenant: &str, records: u64) {
        *self.state.lock().loading.entry(tenant.to_owned()).or_default() += records;
    }

    /// Stops counting the records of [`Self::add_records`].
    pub fn end_load(&self, tenant: &str) {
        self.state.lock().loading.remove(tenant);
    }

    /// Reports the numbers of an earlier run in place of this one's.
    pub fn set_earlier_result(&self, report: RestoreReport) {
        self.state.lock().earlier = Some(report);
    }

    pub fn set_standby(&self, report: StandbyReport, records: u64) {
        self.state.lock().standby = Some((report, records));
    }

    /// Counts a tenant once, however often it is reported.
    pub fn restored(&self, tenant: &str, summary: TransferSummary) {
        let mut state = self.state.lock();
        state.loading.remove(tenant);
        state.restored.insert(tenant.to_owned(), summary);
    }

    /// Records a failure. That of a tenant is also logged, because the command continues.
    pub fn fail(&self, tenant: Option<&str>, error: Error) {
        self.findings.record(&error);
        if let Some(tenant) = tenant {
            tracing::error!(tenant, reason = ?error.reason, "{error}");
        }
        let mut state = self.state.lock();
        state.loading.retain(|name, _| Some(name.as_str()) != tenant);
        state.failure_count += 1;
        if error.reason.is_transient() && state.transient.is_none() {
            state.transient = Some(error.clone());
        }
        if state.failures.len() < MAX_LISTED {
            state.failures.push(error.into_failure(tenant));
        }
    }

    /// Ends the command, and returns the error that decides its exit code. A transient one wins, because another attempt may restore more.
    pub fn finish(&self) -> Result<()> {
        let mut state = self.state.lock();
        state.is_finished = true;
        state.loading.clear();
        let first = state.failures.first().map(|first| Error::new(first.reason, &first.message));
        match (state.transient.clone().or(first), state.failure_count) {
            (None, _) => Ok(()),
            (Some(error), 1) => Err(error),
            (Some(error), count) => Err(Error::new(error.reason, format!("{count} failures, including: {error}"))),
        }
    }

    pub fn report(&self) -> RestoreReport {
        let state = self.state.lock();
        let summaries = || state.restored.values();
        let report = RestoreReport {
            finished: state.is_finished,
            total: state.total,
            restored: state.restored.len() as u64,
            records: summaries()
                .map(|summary| summary.records)
                .chain(state.loading.values().copied())
                .sum(),
            expired: summaries().map(|summary| summary.expired).sum(),
            oldest_point_ms: summaries().map(|summary| summary.point_ms).filter(|point_ms| *point_ms > 0).min(),
            seconds: self.started.elapsed().as_secs(),
            failures: state.failures.clone(),
            ..RestoreReport::default()
        };
        let mut report = state.earlier.clone().map_or(report, |earlier| RestoreReport {
            finished: state.is_finished,
            ..earlier
        });
        report.warnings = self.findings.warnings();
        if let Some((mut standby, records)) = state.standby.clone() {
            // The lag is judged here, so that a follower that hangs does not stay current.
            let oldest_ms = Some(clock::now_ms().saturating_sub(MAX_STANDBY_LAG_MS));
            let is_recent = standby.tenants.iter().all(|tenant| tenant.promoted || tenant.point_ms >= oldest_ms);
            standby.current = !state.is_finished && standby.listed && standby.problems.is_empty() && is_recent;
            standby.loading = state.loading.len() as u64;
            if !state.is_finished {
                report.records += records;
                report.oldest_point_ms = standby.tenants.iter().map(|tenant| tenant.point_ms).min().flatten();
            }
            report.standby = Some(standby);
        }
        report
    }
}

/// The error of a command that received a signal.
pub fn interrupted(remedy: &str) -> Error {
    Error::internal(format!("interrupted by a signal; {remedy}"))
}

/// Encodes a report in at most [`MAX_REPORT_BYTES`]. Drops the last warnings and failures, and then shortens the first one.
pub fn encode_report(mut report: RestoreReport) -> Vec<u8> {
    report.standby = None;
    loop {
        let json = serde_json::to_vec(&report).unwrap_or_default();
        match report.failures.as_mut_slice() {
            _ if json.len() > MAX_REPORT_BYTES && !report.warnings.is_empty() => drop(report.warnings.pop()),
            [_, _, ..] if json.len() > MAX_REPORT_BYTES => drop(report.failures.pop()),
            [only] if json.len() > MAX_REPORT_BYTES => {
                for text in only.tenant.iter_mut().filter(|name| name.len() > 63).chain([&mut only.message]) {
                    *text = text.chars().take(text.chars().count() * 3 / 4).collect();
                }
            }
            _ => return json,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Reason;

    #[test]
    fn report_fits_a_termination_message_and_keeps_the_first_failure() {
        for (count, text) in [(30, "x".repeat(300)), (2, "\u{1}é".repeat(5_000))] {
            let progress = Progress::default();
            progress.fail(Some(&text), Error::new(Reason::WrongKey, format!("first {text}")));
            (1..count).for_each(|_| progress.fail(Some("acme"), Error::new(Reason::Damaged, &text)));
            assert!(progress.finish().unwrap_err().message.starts_with(&format!("{count} failures")));
            let json = encode_report(progress.report());
            assert!(json.len() <= MAX_REPORT_BYTES);
            let report: RestoreReport = serde_json::from_slice(&json).unwrap();
            assert!(report.finished && report.failures[0].message.starts_with("first "));
        }
    }

    #[test]
    fn transient_failure_decides_the_exit_code_and_failed_records_do_not_count() {
        let progress = Progress::default();
        progress.add_records("a", 5);
        progress.add_records("b", 7);
        progress.fail(Some("a"), Error::new(Reason::Damaged, "damaged"));
        assert_eq!(progress.report().records, 7);
        progress.fail(Some("b"), Error::new(Reason::ClusterUnavailable, "down"));
        assert_eq!(progress.finish().unwrap_err().reason, Reason::ClusterUnavailable);
    }
}
