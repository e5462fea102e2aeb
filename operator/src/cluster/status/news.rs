//! Events for what has changed of a cluster.
//!
//! In: the status before a pass, and after it. Out: an event for each transition. Absent: states. What lasts is told once, when it begins,
//! however its message moves.

use kube::runtime::events::EventType;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{Formation, ShardStatus},
    conditions::{ConditionType, Reason, find, holds},
};

use crate::runtime::context::Context;

struct News {
    type_: EventType,
    reason: String,
    note: String,
}

pub async fn tell(context: &Context, cluster: &KvCluster, before: &KvClusterStatus, after: &KvClusterStatus) {
    for News { type_, reason, note } in between(before, after) {
        context.event(cluster, type_, &reason, "Reconcile", note).await;
    }
}

fn between(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<News> {
    let unseen = ShardStatus::default();
    let of_shards = after.shards.iter().flat_map(|new| {
        let old = before.shards.iter().find(|old| old.index == new.index);
        of_shard(old.unwrap_or(&unseen), new)
    });
    let normal = |(reason, note): (&str, String)| News {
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
    of_shards.chain(renewed).map(normal).chain(of_conditions(before, after)).collect()
}

fn of_shard(old: &ShardStatus, new: &ShardStatus) -> Vec<(&'static str, String)> {
    let mut news = Vec::new();
    let was_formed = old.formation == Formation::Formed;
    if new.formation == Formation::Formed && !was_formed {
        news.push(("Formed", format!("the group of shard {} runs", new.index)));
    }
    match (&old.primary, &new.primary) {
        (Some(was), Some(now)) if was != now => news.push(("PrimaryChanged", format!("{now} leads in place of {was}"))),
        (None, Some(now)) => news.push(("PrimaryChanged", format!("{now} leads"))),
        _ => {}
    }
    if let (Some(was), Some(now)) = (old.level, new.level)
        && now > was
    {
        let note = format!("every member knows feature level {now}: it is in use, and a program that knows less can no longer be put back");
        news.push(("LevelRaised", note));
    }
    // Only a primary knows who votes.
    if was_formed && old.primary.is_some() && new.primary.is_some() {
        let voters = |shard: &ShardStatus| -> Vec<(String, String)> {
            let voters = shard.members.iter().filter(|member| member.voter);
            voters.filter_map(|member| Some((member.pod.clone(), member.id.clone()?))).collect()
        };
        let (were, are) = (voters(old), voters(new));
        for (pod, id) in were.iter().filter(|voter| !are.contains(voter)) {
            news.push(("MemberLeft", format!("member {id} in {pod} no longer votes")));
        }
        for (pod, id) in are.iter().filter(|voter| !were.contains(voter)) {
            news.push(("MemberJoined", format!("member {id} in {pod} votes")));
        }
    }
    news
}

fn of_conditions(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<News> {
    let is_ready = holds(&after.conditions, ConditionType::READY, after.observed_generation);
    let mut news: Vec<News> = Vec::new();
    for type_ in [
        ConditionType::AVAILABLE,
        ConditionType::DEGRADED,
        ConditionType::PROGRESSING,
        ConditionType::READY,
    ] {
        let Some(now) = find(&after.conditions, type_) else { continue };
        let was = find(&before.conditions, type_).map(|old| old.reason.as_str());
        let is = |reasons: &[Reason]| reasons.iter().any(|reason| reason.as_str() == now.reason);
        // Forming, Formed and Ready say these, and a Ready that is false repeats another condition.
        let is_implied = is(&[Reason::NOT_FORMED])
            || was == Some(Reason::NOT_FORMED.as_str()) && is(&[Reason::QUORUM_AVAILABLE])
            || is(&[Reason::HEALTHY, Reason::CONVERGED]) && (is_ready || was.is_none())
            || type_ == ConditionType::READY && !is_ready;
        if was == Some(now.reason.as_str()) || is_implied || news.iter().any(|told| told.reason == now.reason) {
            continue;
        }
        let is_trouble =
            is(&[Reason::QUORUM_LOST, Reason::MEMBERS_UNREACHABLE]) || type_ == ConditionType::DEGRADED && now.status == "True";
        news.push(News {
            type_: if is_trouble { EventType::Warning } else { EventType::Normal },
            reason: now.reason.clone(),
            note: now.message.clone(),
        });
    }
    news
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Available, Progressing, Degraded and Ready, each as `True Reason`; and the id of the only voter.
    fn status(conditions: &str, voter: &str) -> KvClusterStatus {
        let types = ["Available", "Progressing", "Degraded", "Ready"];
        let conditions = types.iter().zip(conditions.split(", ")).map(|(type_, told)| {
            let (status, reason) = told.split_once(' ').unwrap();
            json!({"type": type_, "status": status, "reason": reason, "message": voter, "lastTransitionTime": "2026-01-01T00:00:00Z"})
        });
        let members = json!([{"pod": "p", "id": voter, "voter": true, "ready": true}]);
        let shards = json!([{"index": 0, "formation": "Formed", "primary": "p", "members": members}]);
        serde_json::from_value(json!({"conditions": conditions.collect::<Vec<_>>(), "shards": shards})).unwrap()
    }

    #[test]
    fn new_certificates_are_told() {
        let until = |year: u32| -> KvClusterStatus {
            let trust = json!({"authorityExpiresAt": "2036-01-01T00:00:00Z", "certificatesExpireAt": format!("{year}-01-01T00:00:00Z")});
            serde_json::from_value(json!({ "trust": trust })).unwrap()
        };
        assert_eq!(between(&until(2027), &until(2028))[0].reason, "CertificatesRenewed");
        assert!(between(&until(2028), &until(2028)).is_empty() && between(&KvClusterStatus::default(), &until(2028)).is_empty());
    }

    #[test]
    fn each_transition_is_told_once() {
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
            let told = between(&before, &after)
                .into_iter()
                .map(|news| format!("{:?} {}", news.type_, news.reason));
            assert_eq!(told.collect::<Vec<_>>().join(", "), expected);
            before = after;
        }
    }
}
