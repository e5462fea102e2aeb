//! Combines two rounds of scrapes into the rates of members and tenants.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

use super::{
    activity::{Activity, ActivityFailure},
    scrape::{Gauges, Scrape},
    traffic::{Rates, Traffic},
};
use crate::error::{ErrorKind, Result};

/// The name under which members count the tenants beyond their limit.
pub const OTHER_TENANTS: &str = "_other";

/// The scrapes of all members, by shard and name.
pub type Round = BTreeMap<(u32, String), Result<Scrape>>;

/// The load of a cluster since the previous sample.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    pub time: Timestamp,
    /// By shard and name, including those that did not respond.
    pub members: Vec<MemberSample>,
    /// The sum over the members that have rates. `None` if none has.
    pub total: Option<Rates>,
    /// Whether every member has rates. Otherwise `total` and `tenants` are too low.
    pub complete: bool,
    pub tenant_metrics: TenantMetrics,
    /// Sums over the members, by the tenant's name in URLs. An absent tenant is idle, or is part of [`OTHER_TENANTS`].
    pub tenants: BTreeMap<String, Rates>,
    /// Addresses that did not respond, and whose member is not known.
    pub warnings: Vec<String>,
    #[serde(skip)]
    pub activity: Activity,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberSample {
    /// The pod, or `--name`.
    pub name: String,
    pub shard: u32,
    /// The reason why the member could not be scraped. All values are then `None`.
    pub error: Option<String>,
    /// Whether `error` is a missing permission, which says nothing about the member.
    #[serde(skip)]
    pub is_denied: bool,
    pub gauges: Option<Gauges>,
    /// `None` until two consecutive scrapes have succeeded. The latency excludes long polls.
    pub rates: Option<Rates>,
    pub cpu_cores: Option<f64>,
    /// The approximate number of log entries that it is behind. `None` unless the primary has responded.
    pub lag: Option<u64>,
}

/// Whether the responding members export per-tenant metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum TenantMetrics {
    On,
    /// Only some members do, as during a rollout. The tenants' rates are too low.
    Partial,
    Off,
    /// No member has responded.
    Unknown,
}

impl TenantMetrics {
    fn of(round: &Round) -> Self {
        let limits: Vec<_> = round.values().flatten().map(|scrape| scrape.tenant_limit).collect();
        match limits.iter().filter(|limit| **limit > 0).count() {
            _ if limits.is_empty() => TenantMetrics::Unknown,
            0 => TenantMetrics::Off,
            enabled if enabled == limits.len() => TenantMetrics::On,
            _ => TenantMetrics::Partial,
        }
    }
}

impl Sample {
    pub(super) fn between(previous: &Round, current: &Round, warnings: Vec<String>) -> Self {
        let mut members = Vec::new();
        let mut total = None::<Traffic>;
        let mut tenants = BTreeMap::<&String, Traffic>::new();
        for (key @ (shard, name), scrape) in current {
            let mut member = MemberSample {
                name: name.clone(),
                shard: *shard,
                error: scrape.as_ref().err().map(ToString::to_string),
                is_denied: scrape.as_ref().is_err_and(|error| error.kind == ErrorKind::Denied),
                gauges: scrape.as_ref().ok().map(|scrape| scrape.gauges.clone()),
                lag: scrape.as_ref().ok().and_then(|scrape| lag(current, *shard, scrape)),
                ..MemberSample::default()
            };
            if let (Some(Ok(earlier)), Ok(scrape)) = (previous.get(key), scrape) {
                let elapsed = scrape.time.duration_since(earlier.time);
                // A new process counts from 0, and may already have passed the old counts.
                let earlier = Some(earlier).filter(|earlier| earlier.started == scrape.started);
                let traffic = scrape.traffic.per_second_since(earlier.map(|earlier| &earlier.traffic), elapsed);
                member.rates = Some(traffic.rates());
                total.get_or_insert_default().add(&traffic);
                let cpu_before = earlier.and_then(|earlier| earlier.cpu_seconds).unwrap_or_default();
                let cores = |seconds: f64| (seconds - cpu_before).max(0.0) / elapsed.as_secs_f64().max(0.001);
                member.cpu_cores = scrape.cpu_seconds.map(cores);
                for (tenant, traffic) in &scrape.tenants {
                    let before = earlier.and_then(|earlier| earlier.tenants.get(tenant));
                    tenants.entry(tenant).or_default().add(&traffic.per_second_since(before, elapsed));
                }
            }
            members.push(member);
        }
        Sample {
            time: Timestamp::now(),
            total: total.as_ref().map(Traffic::rates),
            complete: warnings.is_empty() && members.iter().all(|member| member.rates.is_some()),
            tenant_metrics: TenantMetrics::of(current),
            tenants: tenants.into_iter().map(|(name, traffic)| (name.clone(), traffic.rates())).collect(),
            members,
            warnings,
            activity: activity(current),
        }
    }

    pub fn member(&self, name: &str) -> Option<&MemberSample> {
        self.members.iter().find(|member| member.name == name)
    }
}

fn activity(round: &Round) -> Activity {
    let mut activity = Activity::default();
    for ((_, member), scrape) in round {
        match scrape.as_ref().and_then(|scrape| scrape.activity.as_ref()) {
            Ok(report) => activity.reports.push(report.clone()),
            Err(error) => activity.failures.push(ActivityFailure {
                member: member.clone(),
                cause: error.to_string(),
            }),
        }
    }
    activity
}

fn lag(round: &Round, shard: u32, member: &Scrape) -> Option<u64> {
    let scrapes = round
        .iter()
        .filter(|((index, _), _)| *index == shard)
        .flat_map(|(_, scrape)| scrape);
    let newest = scrapes.max_by_key(|scrape| (scrape.gauges.term, scrape.gauges.primary));
    let primary = newest.filter(|scrape| scrape.gauges.primary)?;
    let behind = primary.gauges.last_log_index?.saturating_sub(member.gauges.last_log_index?);
    // The scrapes are not simultaneous, so the difference includes the writes between them.
    Some(behind.min(primary.highest_lag.unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use std::{
        sync::Arc,
        time::{Duration, Instant},
    };

    use super::*;
    use crate::error::Error;

    /// An empty text stands for a member that does not respond.
    fn sample(previous: [&str; 2], current: [&str; 2]) -> Sample {
        let start = Instant::now();
        let round = |texts: [&str; 2], time| -> Round {
            let scrape = |text: &str| {
                (!text.is_empty())
                    .then(|| Scrape::parse(text, time, Ok(Arc::default())))
                    .ok_or(Error::unavailable("dead"))
            };
            ["a", "b"]
                .map(|name| (0, name.to_owned()))
                .into_iter()
                .zip(texts.map(scrape))
                .collect()
        };
        Sample::between(&round(previous, start), &round(current, start + Duration::from_secs(1)), Vec::new())
    }

    fn tenant(name: &str, result: &str, count: u32) -> String {
        format!("kvfleet_tenant_metrics_limit 2\nkvfleet_tenant_requests_total{{tenant=\"{name}\",result=\"{result}\"}} {count}\n")
    }

    #[test]
    fn tenant_is_summed_over_members_while_series_come_and_go() {
        let previous = [tenant("acme", "ok", 10) + &tenant("gone", "ok", 99), tenant("x", "ok", 1)];
        let current = [tenant("acme", "ok", 15), tenant("acme", "server_error", 2)];
        let sample = sample([&previous[0], &previous[1]], [&current[0], &current[1]]);
        assert_eq!(sample.tenants.keys().collect::<Vec<_>>(), ["acme"]);
        let acme = sample.tenants["acme"];
        assert_eq!((acme.requests_per_second, acme.errors_per_second), (7.0, 2.0));
        assert_eq!((sample.complete, sample.tenant_metrics), (true, TenantMetrics::On));
    }

    #[test]
    fn dead_member_has_no_rates_until_it_has_responded_twice() {
        let up = "kvfleet_http_requests_total{status=\"200\"} 500";
        let sample = sample([up, ""], ["", up]);
        assert_eq!(sample.members[0].error.as_deref(), Some("dead"));
        assert!(sample.members.iter().all(|member| member.rates.is_none()));
        assert_eq!((sample.total, sample.complete), (None, false));
    }

    #[test]
    fn restarted_member_counts_from_zero() {
        let text = |started, count| format!("process_start_time_seconds {started}\nkvfleet_http_requests_total{{status=\"429\"}} {count}");
        let sample = sample([&text(1, 5), &text(1, 5)], [&text(2, 8), &text(1, 8)]);
        let throttled = |member: &MemberSample| member.rates.unwrap().throttled_per_second;
        assert_eq!(sample.members.iter().map(throttled).collect::<Vec<_>>(), [8.0, 3.0]);
    }

    #[test]
    fn lag_is_measured_against_the_primary_of_the_newest_term() {
        let text =
            |leader, term, index| format!("kvfleet_raft_is_leader {leader}\nkvfleet_raft_term {term}\nkvfleet_raft_last_log_index {index}");
        let lags = |a: &str, b: &str| sample(["", ""], [a, b]).members.iter().map(|member| member.lag).collect::<Vec<_>>();
        assert_eq!(lags(&text(1, 1, 40), &text(1, 2, 50)), [Some(10), Some(0)]);
        assert_eq!(lags(&text(1, 1, 40), &text(0, 2, 50)), [None, None]);
    }
}
