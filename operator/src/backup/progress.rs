//! The operator's knowledge of an agent, from its polls. It is kept in memory, so that a healthy backup causes no writes. After a restart
//! the operator therefore trusts no earlier status: an agent that does not respond is reported at once.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_api::backup::{AgentStatus, ClusterPeriod, Failure, FailureReason, MAX_LISTED};
use kvfleet_crds::{
    backup::EarlierCluster,
    conditions::{ConditionType, Observation, Reason},
};

use crate::kvbackup::outcome::{describe, truncated};

pub const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Limits the polls that watch events cause, including those of the operator's own status writes.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Slightly below the hour between the agent's prunes, so that the result of each is shown at once.
const EARLIEST_POINT_INTERVAL: Duration = Duration::from_secs(3_300);
const LAST_FULL_INTERVAL: Duration = Duration::from_secs(60);
/// Chain restarts that are older than this at the first response are assumed to have their events.
const RECENT_RESTART_MS: i64 = 60_000;

/// A pod's uid and restart count.
type Process = (Option<String>, Option<i32>);

pub struct Response {
    pub process: Process,
    pub status: AgentStatus,
}

#[derive(Default)]
pub struct Progress {
    /// The time of the last poll, and the status or the reason why there is none.
    last_poll: Option<(Timestamp, Result<AgentStatus, String>)>,
    /// The time up to which every tenant is backed up.
    point: Option<Timestamp>,
    /// The last process that reported a point for every tenant.
    complete: Option<Process>,
    /// The damage that an agent has reported, until one reports a lag again.
    damage: Option<Failure>,
    /// The first report of the current lasting problem. Later ones differ in details, and would each cause a write.
    lasting_problem: Option<Failure>,
    earliest_point: Throttled,
    last_full: Throttled,
    /// The time of the newest chain restart that needs no further event.
    reported_restart_ms: Option<u64>,
}

/// A time in the status that changes at a limited rate.
#[derive(Default)]
struct Throttled {
    value: Option<Timestamp>,
    changed: Option<Timestamp>,
}

impl Progress {
    pub fn is_poll_due(&self, now: Timestamp) -> bool {
        self.last_poll
            .as_ref()
            .is_none_or(|(at, _)| distance(*at, now) >= MIN_POLL_INTERVAL)
    }

    /// Records a poll that was sent at `now`. Only durations are taken from the agent, so its clock does not matter.
    pub fn record(&mut self, response: Result<Response, String>, now: Timestamp) {
        let status = response.map(|Response { process, status }| {
            if let Some(reported) = reported_point(&status, now) {
                if status.tenants_without_point == 0 {
                    self.complete = Some(process.clone());
                }
                // A new tenant has `maxLag` for its first point. A restart resets the agent's count of that time, and must not extend it.
                self.point = if self.complete == Some(process) {
                    Some(reported)
                } else {
                    self.point.map(|point| point.min(reported))
                };
            }
            let damage = status.problem.clone().filter(|problem| problem.reason == FailureReason::Damaged);
            self.damage = if status.lag_ms.is_none() {
                self.damage.take().or(damage)
            } else {
                None
            };
            let task = |problem: &Failure| (problem.reason, problem.message.split(':').next().map(str::to_owned));
            if self.lasting_problem.as_ref().map(task) != status.lasting_problem.as_ref().map(task) {
                self.lasting_problem.clone_from(&status.lasting_problem);
            }
            // Rounded up, so that a restore to the displayed time finds the point.
            let earliest = status
                .earliest_point_ms
                .and_then(|millis| whole_seconds(millis.saturating_add(999)));
            // A restarted agent finds the points of removed or rebuilt shards in its first prune.
            // They are shown at once, because `kubectl kv restore` refuses any time before `earliestPoint`.
            let is_earlier = earliest < self.earliest_point.value;
            let interval = if is_earlier { Duration::ZERO } else { EARLIEST_POINT_INTERVAL };
            self.earliest_point.update(earliest, interval, now);
            self.last_full
                .update(status.last_full_ms.and_then(whole_seconds), LAST_FULL_INTERVAL, now);
            let recent = u64::try_from(now.as_millisecond() - RECENT_RESTART_MS).unwrap_or_default();
            self.reported_restart_ms.get_or_insert(recent);
            status
        });
        self.last_poll = Some((now, status));
    }

    pub fn point(&self) -> Option<Timestamp> {
        self.point
    }

    /// Returns the point, or else the time since which the agent has waited for a tenant's first point.
    pub fn behind_since(&self) -> Option<Timestamp> {
        self.point.or_else(|| {
            let (at, status) = self.last_poll.as_ref()?;
            reported_point(status.as_ref().ok()?, *at)
        })
    }

    pub fn earliest_point(&self) -> Option<Time> {
        self.earliest_point.value.map(Time)
    }

    pub fn last_full(&self) -> Option<Time> {
        self.last_full.value.map(Time)
    }

    pub fn earlier_clusters(&self) -> Option<Vec<EarlierCluster>> {
        let periods = self.last_poll.as_ref()?.1.as_ref().ok()?.earlier_clusters.as_ref()?;
        let entry = |period: &ClusterPeriod| {
            Some(EarlierCluster {
                cluster_id: truncated(&period.cluster_id),
                from: Time(whole_seconds(period.from_ms)?),
                to: Time(whole_seconds(period.to_ms)?),
            })
        };
        Some(periods.iter().take(MAX_LISTED).filter_map(entry).collect())
    }

    /// Returns the Healthy condition, once the agent has responded.
    pub fn health(&self) -> Option<Observation> {
        self.reported_restart_ms?;
        Some(match &self.lasting_problem {
            Some(problem) => Observation::new(ConditionType::HEALTHY, false, Reason::TASK_FAILING, describe(problem)),
            None => Observation::new(
                ConditionType::HEALTHY,
                true,
                Reason::NO_TASK_FAILING,
                "the agent reported no lasting problem",
            ),
        })
    }

    /// Returns the Current condition as of the last poll. The messages contain no values that change with each poll.
    pub fn condition(&self, max_lag: Duration) -> Observation {
        let observe = |reason, message: String| Observation::new(ConditionType::CURRENT, reason == Reason::UP_TO_DATE, reason, message);
        let Some((at, status)) = &self.last_poll else {
            return observe(Reason::AGENT_SILENT, "the agent has not been polled yet".to_owned());
        };
        if let Some(damage) = &self.damage {
            return observe(Reason::CHAIN_DAMAGED, describe(damage));
        }
        if self.point.is_some_and(|point| distance(point, *at) <= max_lag) {
            return observe(Reason::UP_TO_DATE, "every tenant has a recovery point within maxLag".to_owned());
        }
        let status = match status {
            Ok(status) => status,
            Err(cause) => return observe(Reason::AGENT_SILENT, format!("the agent reports no status: {cause}")),
        };
        match &status.problem {
            Some(problem) => observe(problem_reason(problem.reason), describe(problem)),
            None if status.lag_ms.is_none() => {
                let reason = if status.last_full_ms.is_some() || self.point.is_some() {
                    Reason::BEHIND
                } else {
                    Reason::FIRST_FULL
                };
                observe(reason, "the agent is reading the repository and the list of tenants".to_owned())
            }
            None if status.tenants_without_point > 0 => observe(
                Reason::FIRST_FULL,
                "not every tenant has its first full copy yet: to speed it up, raise bytesPerSecond".to_owned(),
            ),
            None => {
                let tenant = status.slowest_tenant.as_deref().unwrap_or("a tenant");
                let message = format!("the newest recovery point of {tenant} is older than maxLag: see the agent's log");
                observe(Reason::BEHIND, truncated(&message))
            }
        }
    }

    /// Returns the messages of the chain restarts that no earlier call has returned.
    pub fn take_restarts(&mut self) -> Vec<String> {
        let Some((_, Ok(status))) = &self.last_poll else {
            return Vec::new();
        };
        let new = status
            .restarts
            .iter()
            .filter(|restart| Some(restart.at_ms) > self.reported_restart_ms);
        let messages = new.take(MAX_LISTED).map(|restart| truncated(&restart.message)).collect();
        let newest = status.restarts.iter().map(|restart| restart.at_ms).max();
        self.reported_restart_ms = self.reported_restart_ms.max(newest);
        messages
    }
}

impl Throttled {
    fn update(&mut self, value: Option<Timestamp>, interval: Duration, now: Timestamp) {
        if value.is_some() && value != self.value && self.changed.is_none_or(|changed| distance(changed, now) >= interval) {
            // The first value after a start is not a change, and does not delay the next.
            self.changed = self.value.map(|_| now);
            self.value = value;
        }
    }
}

/// Converts Unix milliseconds to the resolution of a time in a status.
pub fn whole_seconds(millis: u64) -> Option<Timestamp> {
    Timestamp::from_second(i64::try_from(millis / 1_000).ok()?).ok()
}

fn reported_point(status: &AgentStatus, now: Timestamp) -> Option<Timestamp> {
    let point = now.checked_sub(Duration::from_millis(status.lag_ms?));
    Some(point.unwrap_or_default().max(Timestamp::UNIX_EPOCH))
}

/// Absolute, so that a clock that is set back does not hide a silent agent.
fn distance(one: Timestamp, other: Timestamp) -> Duration {
    one.duration_until(other).unsigned_abs()
}

fn problem_reason(reason: FailureReason) -> Reason {
    match reason {
        FailureReason::RepositoryUnreachable => Reason::REPOSITORY_UNREACHABLE,
        FailureReason::AccessDenied => Reason::ACCESS_DENIED,
        FailureReason::ClusterUnavailable => Reason::CLUSTER_UNAVAILABLE,
        FailureReason::LevelTooLow => Reason::LEVEL_TOO_LOW,
        _ => Reason::BEHIND,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const START: i64 = 1_800_000_000;
    const SILENT: Value = Value::Null;

    /// Records a poll of the process with this restart count, and returns the reason of Current for a `maxLag` of 120 s.
    fn poll(progress: &mut Progress, second: i64, restarts: i32, status: Value) -> &'static str {
        let response = serde_json::from_value(status).map(|status| Response {
            process: (None, Some(restarts)),
            status,
        });
        progress.record(
            response.map_err(|_| "no pod".to_owned()),
            Timestamp::from_second(START + second).unwrap(),
        );
        progress.condition(Duration::from_secs(120)).reason.as_str()
    }

    #[test]
    fn silent_agent_is_current_only_within_max_lag_of_its_last_point() {
        let progress = &mut Progress::default();
        assert_eq!(poll(progress, 0, 0, SILENT), "AgentSilent", "nothing is known after a restart");
        assert_eq!(poll(progress, 5, 0, json!({ "lagMs": 5_000 })), "UpToDate");
        assert_eq!(poll(progress, 120, 0, SILENT), "UpToDate");
        assert_eq!(poll(progress, 121, 0, SILENT), "AgentSilent");
        assert_eq!(
            poll(progress, 125, 1, json!({})),
            "Behind",
            "a response without a lag proves nothing"
        );
        assert_eq!(progress.point().unwrap().as_second(), START);
    }

    #[test]
    fn damaged_chain_is_not_current_until_an_agent_reports_a_lag() {
        let progress = &mut Progress::default();
        assert_eq!(poll(progress, 0, 0, json!({ "lagMs": 0 })), "UpToDate");
        for status in [json!({ "problem": { "reason": "Damaged", "message": "m" } }), SILENT, json!({})] {
            assert_eq!(poll(progress, 5, 0, status), "ChainDamaged");
        }
        assert_eq!(poll(progress, 10, 1, json!({ "lagMs": 0 })), "UpToDate");
    }

    #[test]
    fn restarts_do_not_extend_the_time_for_a_first_point() {
        let progress = &mut Progress::default();
        let new_tenant = || json!({ "lagMs": 1_000, "tenantsWithoutPoint": 1 });
        assert_eq!(poll(progress, 0, 0, new_tenant()), "FirstFull");
        assert_eq!(poll(progress, 5, 0, json!({ "lagMs": 0 })), "UpToDate");
        assert_eq!(poll(progress, 200, 0, new_tenant()), "UpToDate");
        assert_eq!(poll(progress, 300, 1, new_tenant()), "UpToDate");
        assert_eq!(poll(progress, 400, 2, new_tenant()), "FirstFull");
    }

    #[test]
    fn problem_is_the_reason_once_the_lag_exceeds_max_lag() {
        let progress = &mut Progress::default();
        let failing = |lag_ms: u64, reason| json!({ "lagMs": lag_ms, "problem": { "reason": reason, "message": "m" } });
        assert_eq!(poll(progress, 0, 0, failing(120_000, "AccessDenied")), "UpToDate");
        for reason in ["AccessDenied", "RepositoryUnreachable", "ClusterUnavailable", "LevelTooLow"] {
            assert_eq!(poll(progress, 0, 0, failing(120_001, reason)), reason);
        }
        assert_eq!(poll(progress, 0, 0, failing(u64::MAX, "OfALaterVersion")), "Behind");
    }

    #[test]
    fn earliest_point_changes_about_hourly() {
        let progress = &mut Progress::default();
        let mut shown = Vec::new();
        for second in (0..7_000).step_by(5) {
            poll(progress, second, 0, json!({ "lagMs": 0, "earliestPointMs": second * 1_000 + 1 }));
            shown.push(progress.earliest_point().unwrap().0.as_second());
        }
        shown.dedup();
        assert_eq!(shown, [1, 6, 3_306, 6_606]);
    }

    #[test]
    fn earlier_earliest_point_is_shown_at_once() {
        let progress = &mut Progress::default();
        for (second, restarts, earliest) in [(0, 0, 100), (5, 1, 200), (20, 1, 100)] {
            poll(
                progress,
                second,
                restarts,
                json!({ "lagMs": 0, "earliestPointMs": earliest * 1_000 }),
            );
        }
        assert_eq!(progress.earliest_point().unwrap().0.as_second(), 100);
    }

    #[test]
    fn each_recent_chain_restart_is_returned_once() {
        let progress = &mut Progress::default();
        let restart = |second: i64| json!({ "atMs": (START + second) * 1_000, "message": second.to_string() });
        poll(progress, 0, 0, json!({ "restarts": [restart(-3_600), restart(-1)] }));
        assert_eq!(progress.take_restarts(), ["-1"]);
        poll(progress, 5, 0, json!({ "restarts": [restart(-1), restart(4)] }));
        assert_eq!(progress.take_restarts(), ["4"]);
        assert!(progress.take_restarts().is_empty());
    }
}
