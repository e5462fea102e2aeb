//! Decides when a drill is due, records results, and derives the Verified condition. Does no I/O.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_crds::{
    KvBackupStatus,
    backup::{DrillFailure, DrillResult},
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find},
};

use crate::{
    backup::{progress::whole_seconds, status::time, validate::Validated},
    kvbackup::outcome::{JobOutcome, describe},
};

/// The delay after the first failure. It doubles with each further one, up to half of the interval.
const FIRST_RETRY: Duration = Duration::from_secs(300);
/// A drill may take as long as its interval, and at least this long.
const MIN_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// Zero if drills run only on request.
    every: Duration,
    can_decrypt: bool,
}

impl Schedule {
    pub fn of(validated: &Validated) -> Self {
        let encryption = validated.backup.spec.encryption.as_ref();
        Schedule {
            every: validated.drill_interval,
            can_decrypt: encryption.is_none_or(|encryption| encryption.identity_secret.is_some()),
        }
    }

    pub fn timeout(self) -> Duration {
        self.every.max(MIN_TIMEOUT)
    }

    /// Makes the first drill due once every tenant has a recovery point, and there is a full copy to restore.
    pub fn note_first_due(self, status: &mut KvBackupStatus, now: Timestamp) {
        if self.every.is_zero() || !self.can_decrypt {
            status.drills.first_due = None;
        } else if status.last_drill.is_none() && status.last_full.is_some() && status.behind_since.is_none() {
            status.drills.first_due.get_or_insert_with(|| time(now));
        }
    }

    /// Restarts the time limit of a drill that was due while the backup was suspended. Call it only while the agent may run.
    pub fn note_resumption(self, status: &mut KvBackupStatus, now: Timestamp) {
        if was_suspended(status) && self.regular_due(status).is_some_and(|due| due < now) {
            status.drills.first_due = Some(time(now));
        }
    }

    /// `request` is the value of the KvBackup's annotation.
    pub fn is_due(self, status: &KvBackupStatus, request: Option<&String>, now: Timestamp) -> bool {
        // An annotation may stay in a manifest, and must not start a drill of an empty repository.
        let is_requested = request.is_some() && request != status.drills.requested_at.as_ref() && status.last_full.is_some();
        let due = match &status.drills.failure {
            Some(failure) => {
                let backoff = FIRST_RETRY.saturating_mul(2_u32.saturating_pow(failure.count.saturating_sub(1)));
                Some(after(&failure.time, backoff.min(self.every / 2)))
            }
            None => self.regular_due(status),
        };
        self.can_decrypt && (is_requested || (!self.every.is_zero() && due.is_some_and(|due| due <= now)))
    }

    /// `blocker` is the reason why the next drill makes no progress.
    pub fn condition(self, status: &KvBackupStatus, blocker: Option<&str>, now: Timestamp) -> Observation {
        use ConditionStatus::{False, True, Unknown};
        let is_overdue = self.regular_due(status).is_some_and(|due| after(&Time(due), self.timeout()) < now);
        let has_request_failed = status.drills.failure.is_some() && status.drills.requested_at.is_some();
        let (value, reason, message) = match &status.drills.failure {
            _ if self.every.is_zero() && !has_request_failed => {
                (Unknown, Reason::DISABLED, "drill.every is 0s, so the backup is not tested")
            }
            _ if !self.can_decrypt => (
                Unknown,
                Reason::NO_IDENTITY,
                "drills cannot decrypt the backup: set encryption.identitySecret",
            ),
            Some(failure) => (False, Reason::DRILL_FAILED, failure.message.as_str()),
            None if is_overdue && !was_suspended(status) => {
                (False, Reason::DRILL_OVERDUE, "no drill has ended in time: check the drill's Job")
            }
            None if status.last_drill.is_some() => (True, Reason::DRILL_PASSED, "the last drill restored every tenant"),
            None => (
                Unknown,
                Reason::NOT_YET,
                "no drill has ended yet; the first starts after the first full copy",
            ),
        };
        let blocker = blocker.map(|blocker| format!("; the next drill is blocked: {blocker}"));
        Observation::new(
            ConditionType::VERIFIED,
            value,
            reason,
            format!("{message}{}", blocker.unwrap_or_default()),
        )
    }

    fn regular_due(self, status: &KvBackupStatus) -> Option<Timestamp> {
        let next = status.last_drill.as_ref().map(|last| after(&last.time, self.every));
        next.max(status.drills.first_due.as_ref().map(|first| first.0))
    }
}

/// Records the result of the Job `job`, which was started while the KvBackup's annotation had the value `request`.
pub fn record(status: &mut KvBackupStatus, job: &str, outcome: JobOutcome, request: Option<String>, now: Timestamp) {
    let drills = &mut status.drills;
    let ended = outcome.time.unwrap_or_else(|| time(now));
    drills.finished = drills.finished.saturating_add(1);
    drills.requested_at = request;
    let failures = drills.failure.take().map_or(0, |failure| failure.count);
    if let Some(failure) = &outcome.failure {
        drills.failure = Some(DrillFailure {
            time: ended,
            count: failures.saturating_add(1),
            message: format!("Job {job} failed ({:?}): {}", failure.reason, describe(failure)),
        });
        return;
    }
    let report = outcome.report.as_ref();
    drills.first_due = None;
    status.last_drill = Some(DrillResult {
        time: ended,
        point: report.and_then(|report| whole_seconds(report.oldest_point_ms?)).map(Time),
        records: report.map(|report| report.records),
        seconds: report.map(|report| report.seconds),
    });
}

/// Reads the conditions of the previous reconcile.
fn was_suspended(status: &KvBackupStatus) -> bool {
    find(&status.conditions, ConditionType::CURRENT).is_some_and(|current| current.reason == Reason::SUSPENDED.as_str())
}

fn after(start: &Time, delay: Duration) -> Timestamp {
    start.0.checked_add(delay).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::backup::{Failure, FailureReason};

    use super::*;

    const DAY: i64 = 24 * 60;
    const DAILY: Schedule = Schedule {
        every: Duration::from_secs(86_400),
        can_decrypt: true,
    };

    fn at(minute: i64) -> Timestamp {
        Timestamp::from_second(minute * 60).unwrap()
    }

    fn after_first_full() -> KvBackupStatus {
        let mut status = KvBackupStatus {
            last_full: Some(Time(at(0))),
            ..KvBackupStatus::default()
        };
        DAILY.note_first_due(&mut status, at(0));
        status
    }

    fn finish(status: &mut KvBackupStatus, minute: i64, failure: Option<FailureReason>, request: Option<&String>) {
        let failure = failure.map(|reason| Failure {
            tenant: None,
            reason,
            message: String::new(),
        });
        let outcome = JobOutcome {
            time: None,
            report: None,
            failure,
        };
        record(status, "job", outcome, request.cloned(), at(minute));
    }

    fn next_due(status: &KvBackupStatus) -> Option<i64> {
        (0..10 * DAY).find(|minute| DAILY.is_due(status, None, at(*minute)))
    }

    fn reason(schedule: Schedule, status: &KvBackupStatus, minute: i64) -> &'static str {
        schedule.condition(status, None, at(minute)).reason.as_str()
    }

    #[test]
    fn first_drill_waits_until_every_tenant_has_a_point() {
        let mut status = after_first_full();
        assert_eq!(next_due(&status), Some(0));
        status.behind_since = Some(Time(at(0)));
        status.drills.first_due = None;
        DAILY.note_first_due(&mut status, at(0));
        assert_eq!((next_due(&status), reason(DAILY, &status, 9 * DAY)), (None, "NotYet"));
    }

    #[test]
    fn failed_drill_is_retried_with_bounded_backoff_until_one_passes() {
        let mut status = after_first_full();
        let mut delays = Vec::new();
        finish(&mut status, 0, None, None);
        for _ in 0..40 {
            finish(&mut status, 0, Some(FailureReason::Damaged), None);
            assert_eq!(reason(DAILY, &status, 0), "DrillFailed");
            delays.extend(next_due(&status));
        }
        delays.dedup();
        assert_eq!(delays, [5, 10, 20, 40, 80, 160, 320, 640, DAY / 2]);
        finish(&mut status, 1, None, None);
        assert_eq!((next_due(&status), reason(DAILY, &status, 1)), (Some(DAY + 1), "DrillPassed"));
    }

    #[test]
    fn drill_that_does_not_end_becomes_overdue() {
        let mut status = after_first_full();
        assert_eq!(
            [DAY, DAY + 1].map(|minute| reason(DAILY, &status, minute)),
            ["NotYet", "DrillOverdue"]
        );
        finish(&mut status, 0, None, None);
        assert_eq!(
            [2 * DAY, 2 * DAY + 1].map(|minute| reason(DAILY, &status, minute)),
            ["DrillPassed", "DrillOverdue"]
        );
    }

    #[test]
    fn suspension_makes_no_drill_overdue() {
        let mut status = after_first_full();
        finish(&mut status, 0, None, None);
        let suspended = Observation::new(ConditionType::CURRENT, false, Reason::SUSPENDED, "");
        status.conditions = kvfleet_crds::conditions::transition(&[], vec![suspended], None, &time(at(0)));
        assert_eq!(reason(DAILY, &status, 5 * DAY), "DrillPassed");
        DAILY.note_resumption(&mut status, at(5 * DAY));
        status.conditions.clear();
        DAILY.note_first_due(&mut status, at(5 * DAY));
        assert_eq!(next_due(&status), Some(5 * DAY));
        assert_eq!(
            [6 * DAY, 6 * DAY + 1].map(|minute| reason(DAILY, &status, minute)),
            ["DrillPassed", "DrillOverdue"]
        );
    }

    #[test]
    fn request_starts_one_drill_unless_there_is_no_identity() {
        let mut status = after_first_full();
        let request = Some(&"now".to_owned());
        let disabled = Schedule {
            every: Duration::ZERO,
            ..DAILY
        };
        let without_identity = Schedule {
            can_decrypt: false,
            ..DAILY
        };
        assert_eq!(
            [disabled, without_identity].map(|schedule| reason(schedule, &status, 0)),
            ["Disabled", "NoIdentity"]
        );
        assert!(!without_identity.is_due(&status, request, at(0)) && !disabled.is_due(&status, None, at(0)));
        assert!(disabled.is_due(&status, request, at(0)));
        finish(&mut status, 0, Some(FailureReason::Damaged), request);
        assert!(!disabled.is_due(&status, request, at(DAY)));
        assert_eq!(reason(disabled, &status, 0), "DrillFailed");
        finish(&mut status, 0, None, request);
        assert_eq!(reason(disabled, &status, 0), "Disabled");
    }
}
