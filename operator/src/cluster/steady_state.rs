//! Cheap health poll of a converged cluster: one request to each primary, over a persistent connection.
//!
//! A changed report or a missing response triggers a full reconcile. The poll writes nothing: only full reconciles update status.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::admin::{MemberInfo, MemberReport};
use kvfleet_client::admin::AdminClient;
use kvfleet_crds::conditions::{ConditionType, is_true};

use super::{
    observe::{
        clocks::is_skewed,
        members::{poll, primary},
    },
    plan::Step,
    shards::ShardResult,
    status::certificates,
};
use crate::runtime::{
    caches::Caches,
    key::{Key, key},
};

/// A follower that has not responded to the primary for this long may be down.
const MAX_SILENCE_MS: u64 = 3_000;

pub struct SteadyState {
    cluster: Key,
    since: Instant,
    /// The next time at which a certificate begins to warn, or expires.
    certificate_change: Option<Timestamp>,
    primaries: Vec<Primary>,
    /// The members' nodes. They are checked in each poll, because a cordon triggers no reconcile.
    nodes: Vec<String>,
    /// The sum of the storage quotas of each shard. A change of a Tenant triggers no reconcile either.
    quota_bytes: Vec<Option<u64>>,
}

struct Primary {
    admin: AdminClient,
    address: SocketAddr,
    report: MemberReport,
}

impl SteadyState {
    /// Returns `None` unless every shard is ready and converged, without errors, and every member has responded.
    pub fn from_results(results: &[ShardResult]) -> Option<Self> {
        let mut primaries = Vec::with_capacity(results.len());
        for ShardResult { observed, status, outcome } in results {
            let has_condition = |type_| is_true(&status.conditions, type_, observed.cluster.metadata.generation);
            let are_ready = observed.members.iter().all(|member| {
                member
                    .report
                    .as_ref()
                    .is_some_and(|report| report.ready && !report.members.iter().any(is_skewed))
            });
            let is_converged = outcome.step == Some(Step::Converged)
                && outcome.error.is_none()
                && status.trust.as_ref().is_none_or(|trust| trust.rotation.is_none());
            if !is_converged
                || !are_ready
                || !has_condition(ConditionType::READY)
                || has_condition(ConditionType::DEGRADED)
                || has_condition(ConditionType::PROGRESSING)
            {
                return None;
            }
            let (leader, _) = primary(observed)?;
            primaries.push(Primary {
                admin: observed.admin.clone()?,
                address: leader.pod_info.as_ref()?.address?,
                report: leader.report.clone()?,
            });
        }
        let members = results.iter().flat_map(|result| &result.observed.members);
        let nodes = members.filter_map(|member| member.pod_info.as_ref()?.node.clone()).collect();
        let first = results.first()?;
        Some(SteadyState {
            certificate_change: certificates::next_change(&first.status.certificates, first.observed.now),
            nodes,
            cluster: key(&*first.observed.cluster),
            quota_bytes: results.iter().map(|result| result.observed.infra.quota_bytes).collect(),
            since: Instant::now(),
            primaries,
        })
    }

    /// Whether the full reconcile can be skipped. It is skipped for at most `resync`.
    pub async fn is_unchanged(&self, resync: Duration, caches: &Caches) -> bool {
        let has_same_quotas = |(shard, bytes): (u32, &Option<u64>)| caches.quota_bytes(&self.cluster, shard) == *bytes;
        self.since.elapsed() < resync
            && (0..).zip(&self.quota_bytes).all(has_same_quotas)
            && self.certificate_change.is_none_or(|time| Timestamp::now() < time)
            && !self.nodes.iter().any(|node| caches.is_cordoned(node))
            && !join_all(self.primaries.iter().map(Primary::is_unchanged)).await.contains(&false)
    }
}

impl Primary {
    async fn is_unchanged(&self) -> bool {
        let response = poll(Ok(&self.admin), &self.report.name, Some(self.address)).await;
        response.is_ok_and(|current| is_same(&self.report, current))
    }
}

/// Lists the fields that may change with traffic, so that a new field of the report counts as a change by default.
fn is_same(before: &MemberReport, current: MemberReport) -> bool {
    let summary = |member: &MemberInfo| (member.id, member.voter, member.caught_up, is_skewed(member));
    let are_reachable = current
        .members
        .iter()
        .all(|member| member.heard_ms.is_none_or(|age| age < MAX_SILENCE_MS));
    let has_same_members = current.members.iter().map(summary).eq(before.members.iter().map(summary));
    let disks = before.disk.zip(current.disk);
    let has_same_free_space = disks.is_none_or(|(before, current)| before.room.abs_diff(current.room) <= before.size / 100);
    let normalized = MemberReport {
        last_log_index: before.last_log_index,
        applied_index: before.applied_index,
        applied_revision: before.applied_revision,
        storage_used: before.storage_used,
        disk: before.disk,
        members: before.members.clone(),
        ..current
    };
    are_reachable && has_same_members && has_same_free_space && normalized == *before
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_changes_caused_by_traffic_are_ignored() {
        let report = json!({
            "clusterId": "c", "shard": 0, "id": "1", "name": "p0", "version": "1", "format": 1, "state": "Member", "role": "Primary",
            "ready": true, "term": 2, "appliedRevision": 5, "supportedLevels": { "lowest": 1, "highest": 4 }, "levelHeldBy": [],
            "storageUsed": 9, "tenants": 1, "disk": { "size": 1_000, "room": 900 },
            "members": [{ "id": "2", "name": "p1", "peer": "p1:1", "voter": true, "role": "Follower", "caughtUp": true, "heardMs": 10,
                "clockSkewMs": 0 }],
        });
        let before = serde_json::from_value(report.clone()).unwrap();
        for (field, value, same) in [
            ("/appliedRevision", json!(900), true),
            ("/members/0/heardMs", json!(200), true),
            ("/members/0/clockSkewMs", json!(-20), true),
            ("/members/0/clockSkewMs", json!(-2_000), false),
            ("/disk/room", json!(895), true),
            ("/disk/room", json!(880), false),
            ("/members/0/heardMs", json!(5_000), false),
            ("/members/0/id", json!("3"), false),
            ("/role", json!("Follower"), false),
            ("/term", json!(3), false),
            ("/tenants", json!(2), false),
        ] {
            let mut current = report.clone();
            *current.pointer_mut(field).unwrap() = value;
            assert_eq!(is_same(&before, serde_json::from_value(current).unwrap()), same, "{field}");
        }
    }
}
