//! Summarises standbys, and includes them in the health of their cluster.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{ResourceExt, api::ListParams, core::DeserializeGuard};
use kvfleet_api::backup::MAX_STANDBY_LAG_MS;
use kvfleet_crds::{
    KvRestore,
    conditions::{self, ConditionType, Reason},
    restore::{KvRestoreStatus, RestoreFailure, StandbyMode, StandbyTenantStatus},
};

use super::{
    health::{Health, Verdict},
    model::{ClusterSummary, StandbySummary, StandbyTenantSummary},
};
use crate::{
    connect::{Kubernetes, Scope},
    error::Result,
    output::{age, count},
};

const MAX_LAG: Duration = Duration::from_millis(MAX_STANDBY_LAG_MS);

impl StandbySummary {
    /// Lists the standbys that have not been promoted.
    pub async fn list(kubernetes: &Kubernetes, scope: Scope<'_>) -> Result<Vec<Self>> {
        let objects = kubernetes.list::<DeserializeGuard<KvRestore>>(scope, ListParams::default());
        let (objects, now) = tokio::try_join!(objects, kubernetes.server_time())?;
        Ok(objects
            .iter()
            .filter_map(|object| StandbySummary::of_guarded(object, now))
            .collect())
    }

    /// Returns `None` for an ordinary or a completed restore. A KvRestore that cannot be parsed may be a standby.
    pub fn of_guarded(object: &DeserializeGuard<KvRestore>, now: Timestamp) -> Option<Self> {
        match &object.0 {
            Ok(restore) => (restore.spec.standby.is_some() && !restore.is_completed()).then(|| StandbySummary::of(restore, now)),
            Err(invalid) => {
                let message = format!("cannot read the KvRestore: {invalid}; a newer kubectl-kv may be needed");
                Some(StandbySummary {
                    namespace: object.namespace().unwrap_or_default(),
                    name: object.name_any(),
                    verdict: Verdict::new(Health::Unknown, "Unreadable", message),
                    ..StandbySummary::default()
                })
            }
        }
    }

    /// `now` is the API server's time. A local clock that is behind would hide the lag.
    pub fn of(restore: &KvRestore, now: Timestamp) -> Self {
        let status = restore.status.clone().unwrap_or_default();
        let verdict = judge(restore, &status, now);
        let report = status.standby.unwrap_or_default();
        let tenant = |tenant: StandbyTenantStatus| StandbyTenantSummary {
            name: tenant.name,
            lag_seconds: tenant.point.as_ref().map(|point| elapsed(point, now).as_secs()),
            point: tenant.point.map(|time| time.0),
            verified_at: tenant.verified_at.map(|time| time.0),
            read_only: tenant.read_only,
        };
        let is_promoting = restore.spec.standby > Some(StandbyMode::Follow) && status.observed_generation == restore.metadata.generation;
        let ready = if is_promoting {
            conditions::find(&status.conditions, ConditionType::READY)
        } else {
            None
        };
        StandbySummary {
            namespace: restore.namespace().unwrap_or_default(),
            name: restore.name_any(),
            cluster: Some(restore.spec.cluster_ref.name.clone()),
            source_cluster_id: restore.spec.from.cluster_id.as_ref().map(|id| id.trim().to_ascii_lowercase()),
            mode: restore.spec.standby,
            current: verdict.health == Health::Healthy,
            verdict,
            promotion: ready.map(|ready| format!("{}: {}", ready.reason, ready.message)),
            reported_at: report.reported_at.map(|time| time.0),
            lag_seconds: status.oldest_point.as_ref().map(|point| elapsed(point, now).as_secs()),
            oldest_point: status.oldest_point.map(|time| time.0),
            total: status.total,
            loaded: report.loaded.into(),
            read_only: report.read_only.into(),
            promoted: status.restored.unwrap_or(0),
            ca_warning: conditions::find(&status.conditions, ConditionType::CERTIFICATE_EXPIRING).map(|found| found.message.clone()),
            problems: status.failures,
            tenants: report.tenants.into_iter().map(tenant).collect(),
        }
    }

    /// Formats the lag of the tenant that is furthest behind.
    pub fn lag(&self) -> String {
        self.lag_seconds.map_or_else(|| "unknown".to_owned(), format_lag)
    }

    /// Returns `current, lag 5s`, or `not current` with the reason.
    pub fn state(&self) -> String {
        if self.current {
            format!("current, lag {}", self.lag())
        } else {
            format!("not current ({}), lag {}", self.verdict.reason, self.lag())
        }
    }

    /// Returns the state with the standby's name.
    pub fn headline(&self) -> String {
        format!("standby {} is {}", self.name, self.state())
    }

    /// Describes the tenants that come after the first `shown`.
    pub fn other_tenants(&self, shown: usize) -> Option<String> {
        let shown = self.tenants.get(..shown).unwrap_or(&self.tenants);
        let others = self.total?.saturating_sub(self.promoted).saturating_sub(shown.len() as u64);
        let bound = shown.last()?.lag_seconds.map(|lag| format!(", at most {} behind", format_lag(lag)));
        (others > 0).then(|| format!("… and {}{}", count(others, "more tenant"), bound.unwrap_or_default()))
    }

    /// Returns the reason why it is not current, the state of its promotion, and the problems that neither quotes.
    pub fn notes(&self) -> Vec<String> {
        let Verdict { reason, message, .. } = &self.verdict;
        let cause = (!self.current).then(|| format!("{reason}: {message}"));
        let mut notes: Vec<_> = cause.into_iter().chain(self.promotion.clone()).collect();
        notes.dedup();
        for RestoreFailure { tenant, reason, message } in &self.problems {
            let tenant = tenant.as_ref().map(|name| format!("tenant {name}: ")).unwrap_or_default();
            let problem = format!("{tenant}{}", message.trim_end_matches('.'));
            if !notes.iter().any(|note| note.contains(&problem)) {
                notes.push(format!("{reason}: {problem}"));
            }
        }
        notes
    }

    pub fn is_of(&self, cluster: &ClusterSummary) -> bool {
        let is_named = self
            .cluster
            .as_ref()
            .map_or_else(|| cluster.awaits(self), |name| *name == cluster.name);
        is_named && cluster.namespace.as_ref() == Some(&self.namespace)
    }
}

impl StandbyTenantSummary {
    pub fn lag(&self) -> String {
        self.lag_seconds.map_or_else(|| "not loaded".to_owned(), format_lag)
    }

    pub fn is_behind(&self) -> bool {
        self.lag_seconds.is_none_or(|lag| lag > MAX_LAG.as_secs())
    }

    /// Returns the tenant's state on the primary at the recovery point.
    pub fn primary(&self) -> Option<&'static str> {
        self.point.map(|_| if self.read_only { "read-only" } else { "writable" })
    }
}

fn elapsed(time: &Time, now: Timestamp) -> Duration {
    now.duration_since(time.0).try_into().unwrap_or_default()
}

fn format_lag(seconds: u64) -> String {
    age(Duration::from_secs(seconds))
}

/// The condition `Current` does not change while the operator is down, so the times in the status must confirm it.
fn judge(restore: &KvRestore, status: &KvRestoreStatus, now: Timestamp) -> Verdict {
    if restore.metadata.deletion_timestamp.is_some() {
        return Verdict::new(Health::Degraded, "Deleting", "the KvRestore is being deleted");
    }
    let Some(current) = conditions::find(&status.conditions, ConditionType::CURRENT) else {
        let message = "the operator has not reported on the standby; check that it runs";
        return Verdict::new(Health::Unknown, "NoStatus", message);
    };
    let is_loading = current.reason == Reason::LOADING.as_str();
    if current.reason == Reason::CLUSTER_HIBERNATED.as_str() {
        return Verdict::of_condition(Health::Hibernated, current);
    }
    if current.status != "True" && !is_loading {
        return Verdict::of_condition(Health::Degraded, current);
    }
    if current.observed_generation != restore.metadata.generation {
        return Verdict::new(Health::Unknown, "StaleStatus", "the status describes an earlier spec");
    }
    let report = status.standby.as_ref();
    if report.map_or(!is_loading, |report| report.is_stale(now)) {
        let time = report.and_then(|report| report.reported_at.as_ref());
        let state = time.map_or_else(|| "missing".to_owned(), |time| format!("{} old", age(elapsed(time, now))));
        let message = format!("the last report is {state}; check that the operator runs");
        return Verdict::new(Health::Unknown, "StaleStatus", message);
    }
    match status.oldest_point.as_ref().map(|point| elapsed(point, now)) {
        _ if is_loading => Verdict::of_condition(Health::Progressing, current),
        Some(lag) if lag > MAX_LAG => {
            let message = format!("the oldest recovery point is {} old", age(lag));
            Verdict::new(Health::Degraded, Reason::BEHIND.as_str(), message)
        }
        _ => Verdict::of_condition(Health::Healthy, current),
    }
}

impl ClusterSummary {
    fn awaits(&self, standby: &StandbySummary) -> bool {
        self.initial_restore.as_ref().is_some_and(|awaited| awaited.name == standby.name)
    }

    /// Returns the standby for whose promotion the Tenants wait. One that has started also holds them without `initialRestore`.
    pub fn standby(&self) -> Option<&StandbySummary> {
        self.standbys
            .iter()
            .flatten()
            .find(|standby| self.awaits(standby) || standby.reported_at.is_some())
    }

    /// Adds those of `standbys` that belong to this cluster. Call it once, before `add_backups`.
    pub fn add_standbys(&mut self, standbys: &Result<Vec<StandbySummary>>) {
        let own: Vec<_> = match (standbys, &self.initial_restore) {
            (Ok(all), _) => all.iter().filter(|standby| standby.is_of(self)).cloned().collect(),
            (Err(error), Some(awaited)) => {
                let message = format!(
                    "the cluster waits for the KvRestore {}, whose state is unknown: {error}",
                    awaited.name
                );
                return self.add_verdict(Verdict::new(Health::Unknown, "RestoreUnknown", message));
            }
            (Err(_), None) => return,
        };
        for standby in own.iter().filter(|standby| !standby.current) {
            self.add_verdict(Verdict {
                reason: "StandbyNotCurrent".to_owned(),
                message: format!("{}: {}", standby.headline(), standby.verdict.message),
                ..standby.verdict.clone()
            });
        }
        let expiring = |standby: &StandbySummary| Some(format!("standby {}: {}", standby.name, standby.ca_warning.as_ref()?));
        self.warnings.extend(own.iter().filter_map(expiring));
        self.standbys = Some(own);
        if let (None, Some(awaited)) = (self.standby(), &self.initial_restore) {
            self.warnings.push(awaited.message.clone());
        }
    }

    /// Keeps the verdict that needs more attention. The other one becomes a warning.
    pub(super) fn add_verdict(&mut self, mut other: Verdict) {
        // A standby has to wait for a cluster that is being formed.
        let is_forming = self.verdict.reason == Reason::FORMING.as_str();
        if other.health < self.verdict.health && !is_forming && self.verdict.health != Health::Deleting {
            std::mem::swap(&mut self.verdict, &mut other);
        }
        if other.health != Health::Healthy {
            self.warnings.push(other.message);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Judges a status that was written for generation 1. The ages are in seconds.
    fn reason(condition: &str, generation: i64, report_age: i64, lag: i64) -> String {
        let ago = |seconds: i64| Timestamp::from_second(1_000_000 - seconds).unwrap();
        let (status, reason) = condition.split_once(' ').unwrap();
        let current = json!({
            "type": "Current", "status": status, "reason": reason, "message": "", "observedGeneration": 1, "lastTransitionTime": ago(0),
        });
        let restore = json!({
            "metadata": {"name": "dr", "generation": generation},
            "spec": {"clusterRef": {"name": "prod"}, "from": {"backupRef": "prod"}, "standby": "Follow"},
            "status": {"conditions": [current], "oldestPoint": ago(lag), "standby": {"reportedAt": ago(report_age)}},
        });
        let summary = StandbySummary::of(&serde_json::from_value(restore).unwrap(), ago(0));
        assert_eq!(summary.current, summary.verdict.reason == "UpToDate");
        summary.verdict.reason
    }

    #[test]
    fn standby_is_current_only_with_recent_evidence() {
        assert_eq!(reason("True UpToDate", 1, 60, 120), "UpToDate");
        assert_eq!(reason("True UpToDate", 1, 61, 120), "StaleStatus");
        assert_eq!(reason("True UpToDate", 1, 60, 121), "Behind");
        assert_eq!(reason("True UpToDate", 2, 0, 0), "StaleStatus");
        assert_eq!(reason("False Damaged", 1, 0, 0), "Damaged");
        assert_eq!(reason("False Loading", 1, 0, 0), "Loading");
        assert_eq!(reason("False Loading", 1, 61, 0), "StaleStatus");
    }
}
