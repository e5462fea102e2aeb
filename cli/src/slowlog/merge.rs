//! Reads a tenant's slow requests and hot keys from the members of its shard, and merges them.

use std::{cmp::Reverse, collections::BTreeMap};

use kvfleet_api::activity::{HotKey, SlowRequest, TenantActivity};
use serde::Serialize;

use crate::{
    connect::{ShardMembers, TenantConnection},
    error::{Error, Result},
};

const RESOURCE: &str = "activity";
const MAX_HOT_KEYS: usize = 10;
/// A key with fewer than one in this many requests is not hot.
const HOT_KEY_RATIO: u64 = 100;
/// The time that the diagnosis covers. Slower entries of an earlier incident must not hide those of the current one.
const RECENT_MS: u64 = 30_000;

/// The document of `slowlog -o json`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SlowLog {
    /// The members that have responded.
    pub members: Vec<String>,
    /// The reasons why the entries of other members may be missing.
    pub warnings: Vec<String>,
    /// Whether a member that was asked has sent no entries.
    #[serde(skip)]
    pub has_failures: bool,
    pub slow_threshold_us: u64,
    /// The slowest first. Those that are more than 30 s older than the newest follow all others.
    pub slow_requests: Vec<MemberSlowRequest>,
    pub hot_keys_duration_ms: u64,
    pub keyed_requests: u64,
    /// The most requested first.
    pub hot_keys: Vec<HotKey>,
}

#[derive(Debug, Serialize)]
pub struct MemberSlowRequest {
    pub member: String,
    #[serde(flatten)]
    pub request: SlowRequest,
}

impl SlowLog {
    /// Fails only if no member responds.
    pub async fn read(tenant: &TenantConnection, members: &mut ShardMembers) -> Result<Self> {
        let Some(responses) = members.read::<TenantActivity>(tenant, RESOURCE).await? else {
            let activity: TenantActivity = tenant.read_json(RESOURCE, &[("", ""); 0]).await?;
            let warning = format!(
                "this shows only member {}, which the endpoint has reached; each member keeps its own slow requests and hot keys",
                activity.member
            );
            return Ok(SlowLog::merge(vec![activity], vec![warning]));
        };

        let mut activities = Vec::new();
        let mut failures = Vec::new();
        for (pod, response) in responses {
            match response {
                Ok(activity) => activities.push(activity),
                Err(error) => failures.push(error.context(pod)),
            }
        }
        if activities.is_empty() {
            // A member's refusal says more than the silence of another.
            let cause = failures.into_iter().min_by_key(|error| error.problem.is_none());
            return Err(cause.unwrap_or_else(|| Error::unavailable("the tenant's shard has no pods; see `kubectl kv status`")));
        }

        let warnings = failures.iter().map(|error| format!("no entries from {error}")).collect();
        Ok(SlowLog {
            has_failures: !failures.is_empty(),
            ..SlowLog::merge(activities, warnings)
        })
    }

    fn merge(activities: Vec<TenantActivity>, warnings: Vec<String>) -> Self {
        let mut log = SlowLog {
            warnings,
            ..SlowLog::default()
        };
        let mut hot_keys = BTreeMap::<String, HotKey>::new();
        for activity in activities {
            // After a move, the pods of the old shard may all forward to the same member.
            if log.members.contains(&activity.member) {
                continue;
            }

            log.slow_threshold_us = log.slow_threshold_us.max(activity.slow_threshold_us);
            log.hot_keys_duration_ms = log.hot_keys_duration_ms.max(activity.hot_keys_duration_ms);
            log.keyed_requests = log.keyed_requests.saturating_add(activity.keyed_requests);
            log.slow_requests
                .extend(activity.slow_requests.into_iter().map(|request| MemberSlowRequest {
                    member: activity.member.clone(),
                    request,
                }));
            for hot in activity.hot_keys {
                let sum = hot_keys.entry(hot.key.clone()).or_default();
                sum.key = hot.key;
                sum.reads = sum.reads.saturating_add(hot.reads);
                sum.writes = sum.writes.saturating_add(hot.writes);
            }
            log.members.push(activity.member);
        }

        // In an incident most entries are victims that waited briefly, and by time they would hide the few requests that cause it.
        let newest_ms = log.slow_requests.iter().map(|entry| entry.request.time_ms).max().unwrap_or(0);
        let is_old = |request: &SlowRequest| newest_ms - request.time_ms > RECENT_MS;
        log.slow_requests
            .sort_by_key(|entry| (is_old(&entry.request), Reverse(entry.request.total_us)));

        let requests = |hot: &HotKey| hot.reads.saturating_add(hot.writes);
        let min_requests = log.keyed_requests / HOT_KEY_RATIO;
        log.hot_keys = hot_keys.into_values().filter(|hot| requests(hot) >= min_requests).collect();
        log.hot_keys.sort_by_key(|hot| Reverse(requests(hot)));
        log.hot_keys.truncate(MAX_HOT_KEYS);
        log
    }

    /// Returns a key's fraction of the requests that have a key.
    pub fn share(&self, hot: &HotKey) -> f64 {
        (hot.reads.saturating_add(hot.writes) as f64 / self.keyed_requests.max(1) as f64).min(1.0)
    }
}
