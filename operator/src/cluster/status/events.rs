//! Publishes a Kubernetes event for each transition between two statuses of a cluster. A lasting state is reported once, when it begins,
//! even if its message changes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::events::EventType;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{Formation, ShardStatus, SwitchoverPhase},
    conditions::{ConditionType, Reason, find, is_true},
};

use crate::{expiry, runtime::context::Context};

struct StatusEvent {
    type_: EventType,
    reason: String,
    note: String,
}

pub async fn publish(context: &Context, cluster: &KvCluster, before: &KvClusterStatus, after: &KvClusterStatus) {
    for StatusEvent { type_, reason, note } in diff(before, after) {
        context.event(cluster, type_, &reason, "Reconcile", note).await;
    }
}

fn diff(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<StatusEvent> {
    let empty = ShardStatus::default();
    let from_shards = after.shards.iter().flat_map(|new| {
        let old = before.shards.iter().find(|old| old.index == new.index);
        shard_events(old.unwrap_or(&empty), new)
    });
    let normal = |(reason, note): (&str, String)| StatusEvent {
        type_: EventType::Normal,
        reason: reason.to_owned(),
        note,
    };
    let trust = before.trust.as_ref().zip(after.trust.as_ref());
    let renewed = trust.filter(|(old, new)| new.certificates_expire_at > old.certificates_expire_at);
    let renewed = renewed.map(|(_, new)| {
        (
            "CertificatesRenewed",
            format!("the certificates now expire at {}", new.certificates_expire_at.0),
        )
    });
    from_shards
        .chain(renewed)
        .chain(tls_events(before, after))
        .chain(initial_restore_event(before, after))
        .map(normal)
        .chain(switchover_event(before, after))
        .chain(condition_events(before, after))
        .chain(warning_events(before, after))
        .collect()
}

/// Returns the events of the conditions that are present only as a warning.
fn warning_events(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<StatusEvent> {
    let begun = |type_| find(&after.conditions, type_).filter(|_| find(&before.conditions, type_).is_none());
    let conditions = [
        expiry::changed(&before.conditions, &after.conditions),
        begun(ConditionType::MAJORITY_ON_ONE_NODE),
        begun(ConditionType::QUOTAS_EXCEED_STORAGE),
        begun(ConditionType::MEMORY_LIMIT_LOW),
    ];
    let event = |condition: &Condition| StatusEvent {
        type_: EventType::Warning,
        reason: condition.reason.clone(),
        note: condition.message.clone(),
    };
    conditions.into_iter().flatten().map(event).collect()
}

fn switchover_event(before: &KvClusterStatus, after: &KvClusterStatus) -> Option<StatusEvent> {
    let [old, new] = [before, after].map(|status| status.shards.iter().find_map(|shard| shard.switchover.as_ref()));
    let new = new.filter(|new| old.is_none_or(|old| (&old.request, old.phase) != (&new.request, new.phase)))?;
    let (type_, reason) = match new.phase {
        SwitchoverPhase::Accepted => return None,
        SwitchoverPhase::Completed => (EventType::Normal, "SwitchedOver"),
        SwitchoverPhase::Refused => (EventType::Warning, "SwitchoverRefused"),
    };
    Some(StatusEvent {
        type_,
        reason: reason.to_owned(),
        note: new.message.clone(),
    })
}

fn initial_restore_event(before: &KvClusterStatus, after: &KvClusterStatus) -> Option<(&'static str, String)> {
    match (&before.initial_restore, &after.initial_restore) {
        (None, Some(awaited)) => Some(("InitialRestoreAwaited", awaited.message.clone())),
        (Some(ended), None) => Some((
            "InitialRestoreEnded",
            format!("Tenants and backups no longer wait for the KvRestore {}", ended.name),
        )),
        _ => None,
    }
}

fn tls_events(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<(&'static str, String)> {
    let [old, new] = [before, after].map(|status| status.tls.clone().unwrap_or_default());
    let mut events = Vec::new();
    if old.mode != new.mode {
        events.push((
            "TlsModeChanged",
            format!("the Tenants' Secrets now advertise the TLS mode {:?}", new.mode),
        ));
    } else if old.ca_bundle != new.ca_bundle {
        events.push(("CaBundleChanged", "ca.crt in the Tenants' Secrets has changed".to_owned()));
    }
    if let (Some(previous), Some(current)) = (old.expires_at, new.expires_at)
        && previous != current
    {
        events.push((
            "DataCertificateChanged",
            format!("the certificate of the data port now expires at {}", current.0),
        ));
    }
    events
}

fn shard_events(old: &ShardStatus, new: &ShardStatus) -> Vec<(&'static str, String)> {
    let mut events = Vec::new();
    let was_formed = old.formation == Formation::Formed;
    if new.formation == Formation::Formed && !was_formed {
        events.push(("Formed", format!("the group of shard {} is formed", new.index)));
    }
    match (&old.primary, &new.primary) {
        (Some(previous), Some(current)) if previous != current => {
            events.push(("PrimaryChanged", format!("the primary changed from {previous} to {current}")))
        }
        (None, Some(current)) => events.push(("PrimaryChanged", format!("{current} is the primary"))),
        _ => {}
    }
    if let (Some(previous), Some(current)) = (old.level, new.level)
        && current > previous
    {
        let note =
            format!("feature level {current} is active: the members can no longer be rolled back to a release that does not support it");
        events.push(("LevelRaised", note));
    }
    // The voters are known only while there is a primary.
    if was_formed && old.primary.is_some() && new.primary.is_some() {
        let voters = |shard: &ShardStatus| -> Vec<(String, String)> {
            let voters = shard.members.iter().filter(|member| member.voter);
            voters.filter_map(|member| Some((member.pod.clone(), member.id.clone()?))).collect()
        };
        let old_voters = voters(old);
        let new_voters = voters(new);
        for (pod, id) in old_voters.iter().filter(|voter| !new_voters.contains(voter)) {
            events.push(("MemberLeft", format!("member {id} in {pod} is no longer a voter")));
        }
        for (pod, id) in new_voters.iter().filter(|voter| !old_voters.contains(voter)) {
            events.push(("MemberJoined", format!("member {id} in {pod} became a voter")));
        }
    }
    events
}

fn condition_events(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<StatusEvent> {
    let is_ready = is_true(&after.conditions, ConditionType::READY, after.observed_generation);
    let mut events: Vec<StatusEvent> = Vec::new();
    for type_ in [
        ConditionType::AVAILABLE,
        ConditionType::DEGRADED,
        ConditionType::PROGRESSING,
        ConditionType::READY,
    ] {
        let Some(current) = find(&after.conditions, type_) else { continue };
        let previous = find(&before.conditions, type_).map(|old| old.reason.as_str());
        let has_reason = |reasons: &[Reason]| reasons.iter().any(|reason| reason.as_str() == current.reason);
        // The Forming, Formed and Ready events imply these, and Ready only repeats another condition unless it is true.
        let is_implied = has_reason(&[Reason::NOT_FORMED])
            || previous == Some(Reason::NOT_FORMED.as_str()) && has_reason(&[Reason::QUORUM_AVAILABLE])
            || has_reason(&[Reason::HEALTHY, Reason::CONVERGED]) && (is_ready || previous.is_none())
            || type_ == ConditionType::READY && !is_ready;
        // The condition CertificateExpiring has the event for an expiry.
        let is_implied = is_implied || has_reason(&[Reason::CERTIFICATE_EXPIRED]);
        if previous == Some(current.reason.as_str()) || is_implied || events.iter().any(|event| event.reason == current.reason) {
            continue;
        }
        let is_warning =
            has_reason(&[Reason::QUORUM_LOST, Reason::MEMBERS_UNREACHABLE]) || type_ == ConditionType::DEGRADED && current.status == "True";
        events.push(StatusEvent {
            type_: if is_warning { EventType::Warning } else { EventType::Normal },
            reason: current.reason.clone(),
            note: current.message.clone(),
        });
    }
    events
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Builds a status from Available, Progressing, Degraded and Ready, each written as `True Reason`, and the id of the only voter.
    fn status(conditions: &str, voter: &str) -> KvClusterStatus {
        let types = ["Available", "Progressing", "Degraded", "Ready"];
        let conditions = types.iter().zip(conditions.split(", ")).map(|(type_, text)| {
            let (status, reason) = text.split_once(' ').unwrap();
            json!({"type": type_, "status": status, "reason": reason, "message": voter, "lastTransitionTime": "2026-01-01T00:00:00Z"})
        });
        let members = json!([{"pod": "p", "id": voter, "voter": true, "ready": true}]);
        let shards = json!([{"index": 0, "formation": "Formed", "primary": "p", "members": members}]);
        serde_json::from_value(json!({"conditions": conditions.collect::<Vec<_>>(), "shards": shards})).unwrap()
    }

    #[test]
    fn certificate_renewal_emits_an_event() {
        let until = |year: u32| -> KvClusterStatus {
            let trust = json!({"authorityExpiresAt": "2036-01-01T00:00:00Z", "certificatesExpireAt": format!("{year}-01-01T00:00:00Z")});
            serde_json::from_value(json!({ "trust": trust })).unwrap()
        };
        assert_eq!(diff(&until(2027), &until(2028))[0].reason, "CertificatesRenewed");
        assert!(diff(&until(2028), &until(2028)).is_empty() && diff(&KvClusterStatus::default(), &until(2028)).is_empty());
    }

    #[test]
    fn warning_condition_emits_an_event_when_it_begins_or_its_certificate_changes() {
        let with = |type_: &str, message: &str| -> KvClusterStatus {
            let time = "2026-01-01T00:00:00Z";
            let condition = json!({"type": type_, "status": "True", "reason": "Why", "message": message, "lastTransitionTime": time});
            serde_json::from_value(json!({ "conditions": [condition] })).unwrap()
        };
        for (type_, for_new_message) in [("CertificateExpiring", 1), ("MajorityOnOneNode", 0), ("QuotasExceedStorage", 0)] {
            let begun = diff(&KvClusterStatus::default(), &with(type_, "a"));
            assert!(matches!(&begun[..], [event] if event.type_ == EventType::Warning && event.note == "a"));
            assert!(diff(&with(type_, "a"), &with(type_, "a")).is_empty());
            assert_eq!(diff(&with(type_, "a"), &with(type_, "b")).len(), for_new_message);
        }
    }

    #[test]
    fn each_transition_emits_one_event() {
        let ready = "True QuorumAvailable, False Converged, False Healthy, True Ready";
        let lost = "False QuorumLost, False Converged, True MemberMissing, False QuorumLost";
        let replacing = "True QuorumAvailable, True ReplacingMember, True MemberMissing, False MemberMissing";
        let unknown = "Unknown MembersUnreachable, False Converged, Unknown MembersUnreachable, Unknown MembersUnreachable";
        let mut before = status(ready, "1");
        for (conditions, voter, expected) in [
            (ready, "1", ""),
            (lost, "1", "Warning QuorumLost, Warning MemberMissing"),
            (lost, "1", ""),
            (replacing, "1", "Normal QuorumAvailable, Normal ReplacingMember"),
            (replacing, "2", "Normal MemberLeft, Normal MemberJoined"),
            (ready, "2", "Normal Ready"),
            (unknown, "2", "Warning MembersUnreachable"),
        ] {
            let after = status(conditions, voter);
            let actual = diff(&before, &after)
                .into_iter()
                .map(|event| format!("{:?} {}", event.type_, event.reason));
            assert_eq!(actual.collect::<Vec<_>>().join(", "), expected);
            before = after;
        }
    }
}
