//! Merges the statuses of all shards into the cluster's status. Each condition comes from the shard that is in the worst state.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kvfleet_crds::{
    KvClusterStatus,
    cluster::ShardStatus,
    conditions::{ConditionType, find},
};

/// The status of one shard, composed as if it were the only one.
pub struct ShardPart {
    pub status: KvClusterStatus,
    /// Whether the shard is being added and has no tenants yet. The cluster is available without it.
    pub is_added: bool,
}

/// Merges `parts`, which must be in shard order. Fields that all shards share are taken from the first.
pub fn merge(parts: &[ShardPart], previous: &KvClusterStatus, replicas: i32, now: &Time) -> KvClusterStatus {
    let ready: i32 = parts.iter().filter_map(|part| part.status.ready_replicas).sum();
    let ready_members = Some(format!("{ready}/{}", parts.len() * usize::try_from(replicas).unwrap_or_default()));
    let first = match parts {
        [] => return previous.clone(),
        [only] => {
            let mut status = only.status.clone();
            if previous.shards.len() > 1 {
                // The remaining shard may have been Ready while the cluster was not.
                set_transition_times(&mut status.conditions, previous, now);
            }
            return KvClusterStatus { ready_members, ..status };
        }
        [first, ..] => &first.status,
    };
    let all = || parts.iter().map(|part| &part.status);
    let serving = || parts.iter().filter(|part| !part.is_added).map(|part| &part.status);
    let mut conditions: Vec<Condition> = Vec::new();
    for condition in all().flat_map(|status| &status.conditions) {
        if !conditions.iter().any(|merged| merged.type_ == condition.type_) {
            conditions.extend(worst(parts, &condition.type_));
        }
    }
    // kstatus uses whichever of Stalled and Reconciling it finds first.
    if find(&conditions, ConditionType::STALLED).is_some() {
        conditions.retain(|condition| condition.type_ != ConditionType::RECONCILING.as_str());
    }
    set_transition_times(&mut conditions, previous, now);
    let entry = |status: &KvClusterStatus| {
        Some(ShardStatus {
            conditions: status.conditions.clone(),
            tenants: status.tenants,
            ..status.shards.first()?.clone()
        })
    };
    KvClusterStatus {
        conditions,
        // The scale subresource compares this with `spec.replicas`, which is per shard. They are equal only once every shard has that size.
        replicas: all()
            .filter_map(|status| status.replicas)
            .max_by_key(|pods| pods.abs_diff(replicas)),
        ready_replicas: all().filter_map(|status| status.ready_replicas).min(),
        ready_members,
        version: first
            .version
            .clone()
            .filter(|_| serving().all(|status| status.version == first.version)),
        tenants: serving().map(|status| status.tenants).sum(),
        shards: all().filter_map(entry).collect(),
        ..first.clone()
    }
}

fn set_transition_times(conditions: &mut [Condition], previous: &KvClusterStatus, now: &Time) {
    for condition in conditions {
        let mut before = previous.conditions.iter();
        let unchanged = before.find(|old| old.type_ == condition.type_ && old.status == condition.status);
        condition.last_transition_time = unchanged.map_or(now, |old| &old.last_transition_time).clone();
    }
}

/// Returns the worst condition of this type, with its shard named in the message. Ties go to the first shard.
fn worst(parts: &[ShardPart], type_: &str) -> Option<Condition> {
    let is_available = type_ == ConditionType::AVAILABLE.as_str();
    let true_is_healthy = is_available || type_ == ConditionType::READY.as_str();
    let rank = |condition: &Condition| match (condition.status.as_str(), true_is_healthy) {
        ("False", true) | ("True", false) => 0,
        ("Unknown", _) => 1,
        _ => 2,
    };
    let counted = parts.iter().enumerate().filter(|(_, part)| !(is_available && part.is_added));
    let found: Vec<(usize, &ShardPart, &Condition)> = counted
        .filter_map(|(index, part)| Some((index, part, part.status.conditions.iter().find(|own| own.type_ == type_)?)))
        .collect();
    // A shard that is only waiting must not hide one that needs user action.
    let is_true = |part: &ShardPart, type_| find(&part.status.conditions, type_).is_some_and(|own| own.status == "True");
    let urgency = |part: &ShardPart| (!is_true(part, ConditionType::DEGRADED), is_true(part, ConditionType::AVAILABLE));
    let (index, _, chosen) = *found.iter().min_by_key(|(_, part, own)| (rank(own), urgency(part)))?;
    let same_reason = found
        .iter()
        .filter(|(other, _, own)| *other != index && own.reason == chosen.reason);
    let same_reason: Vec<String> = same_reason.map(|(other, ..)| format!("shard {other}")).collect();
    let is_shared = type_ == ConditionType::CERTIFICATE_EXPIRING.as_str();
    let message = if is_shared || found.len() == parts.len() && found.iter().all(|(.., own)| own.message == chosen.message) {
        chosen.message.clone()
    } else if true_is_healthy && chosen.status == "True" {
        format!("{} of {} shards have a leader and a quorum", found.len(), parts.len())
    } else if same_reason.is_empty() {
        format!("shard {index}: {}", chosen.message)
    } else {
        format!(
            "shard {index}: {} (also {}: see status.shards)",
            chosen.message,
            same_reason.join(", ")
        )
    };
    Some(Condition { message, ..chosen.clone() })
}
