//! Reports moves in the cluster's conditions, events and metrics.

use std::{collections::BTreeMap, fmt};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::runtime::events::EventType;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{MovePhase, MoveStatus},
    conditions::{ConditionType, Observation, Reason, find, is_true, transition},
    variant_name,
};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use crate::runtime::{caches::typed::TypedCache, context::Context, key::key};

/// The number of moves that an event names.
const MAX_NAMED: usize = 8;

/// Describes the first blocked move. One whose tenant is not served comes first.
pub fn blocked(moves: &[MoveStatus]) -> Option<String> {
    let blocked = || moves.iter().filter(|entry| entry.reason.is_some());
    let first = blocked().min_by_key(|entry| entry.phase != MovePhase::Switching)?;
    let others = if blocked().count() > 1 { " (status.moves has more)" } else { "" };
    Some(format!(
        "the move of {} is blocked: {}: {}{others}",
        describe(first),
        first.reason.as_ref()?,
        first.message.as_ref()?
    ))
}

/// Returns the reason and the message of Progressing. `waiting` is the number of moves without an entry.
pub fn progress(status: &KvClusterStatus, desired_shards: u32, waiting: usize) -> Option<(Reason, String)> {
    let unfinished: Vec<_> = status.moves.iter().filter(|entry| entry.phase != MovePhase::Finishing).collect();
    let message = match (unfinished.as_slice(), waiting) {
        _ if status.moves.is_empty() => {
            let last = status.shards.last().filter(|last| last.index >= desired_shards)?.index;
            return Some((
                Reason::REMOVING_SHARD,
                format!("shard {last} is removed when it has been empty for a minute"),
            ));
        }
        ([], 1..) => format!("{waiting} queued for a move; a tenant that has just moved waits a minute"),
        ([], _) => {
            "the targets serve the moved tenants, and the sources keep their copies for a minute, and until any backup has them".to_owned()
        }
        ([only], _) if only.phase == MovePhase::Cancelling => format!("cancelling the move of {}", describe(only)),
        ([only], 0) => format!("moving {}", describe(only)),
        (all, _) => format!("{} moves remain: see status.moves", all.len() + waiting),
    };
    Some((Reason::MOVING_TENANTS, message))
}

/// Adds moves to the merged conditions. What the shards report takes precedence: a move is expected to wait for a rollout or a new shard.
pub fn amend(status: &mut KvClusterStatus, before: &KvClusterStatus, progress: (Reason, String), blocked: Option<String>, now: &Time) {
    let generation = status.observed_generation;
    let has_reason = |type_, reason: Reason| find(&status.conditions, type_).is_some_and(|own| own.reason == reason.as_str());
    let is_converged = has_reason(ConditionType::PROGRESSING, Reason::CONVERGED);
    let mut found = Vec::new();
    if is_converged {
        found.push(Observation::new(ConditionType::PROGRESSING, true, progress.0, progress.1));
    }
    if (is_converged || has_reason(ConditionType::PROGRESSING, Reason::PAUSED)) && has_reason(ConditionType::DEGRADED, Reason::HEALTHY) {
        found.extend(blocked.map(|message| Observation::new(ConditionType::DEGRADED, true, Reason::MOVE_BLOCKED, message)));
    }
    if is_true(&status.conditions, ConditionType::READY, generation) {
        found.push(match found.last() {
            Some(cause) if is_converged => Observation::new(ConditionType::READY, false, cause.reason, &cause.message),
            _ => Observation::new(
                ConditionType::READY,
                false,
                Reason::PAUSED,
                "moves wait until maintenance.paused is false",
            ),
        });
    }
    for new in transition(&before.conditions, found, generation, now) {
        match status.conditions.iter_mut().find(|old| old.type_ == new.type_) {
            Some(old) => *old = new,
            None => status.conditions.push(new),
        }
    }
}

/// Publishes one event for all moves that have entered a phase, because a shard can have thousands of tenants.
pub async fn publish(context: &Context, cluster: &KvCluster, changed: &[MoveStatus]) {
    for (phase, reason, verb) in [
        (MovePhase::Finishing, "TenantsMoved", "moved"),
        (MovePhase::Cancelling, "MoveCancelled", "cancelled the move of"),
    ] {
        let mut moves: Vec<String> = changed.iter().filter(|entry| entry.phase == phase).map(describe).collect();
        if moves.len() > MAX_NAMED {
            let rest = moves.split_off(MAX_NAMED);
            moves.push(format!("and {} more", rest.len()));
        }
        if !moves.is_empty() {
            let note = format!("{verb} {}", moves.join(", "));
            context.event(cluster, EventType::Normal, reason, "Move", note).await;
        }
    }
}

fn describe(entry: &MoveStatus) -> String {
    format!("{} from shard {} to {}", entry.tenant, entry.from, entry.to)
}

/// Exports `status.moves` of the cached clusters. A cluster without moves has no series.
pub struct MovesCollector(pub Vec<TypedCache<KvCluster>>);

impl fmt::Debug for MovesCollector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("MovesCollector")
    }
}

impl Collector for MovesCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let mut series: BTreeMap<_, [u64; 2]> = BTreeMap::new();
        for cluster in self.0.iter().flat_map(|cache| cache.store.state()) {
            for entry in cluster.status.iter().flat_map(|status| &status.moves) {
                let (namespace, name) = key(&*cluster);
                // A manually edited status must not corrupt the whole scrape.
                let reason = entry
                    .reason
                    .iter()
                    .flat_map(|reason| reason.chars())
                    .filter(char::is_ascii_alphanumeric);
                let labels = [
                    ("namespace", namespace),
                    ("name", name),
                    ("phase", variant_name(&entry.phase)),
                    ("reason", reason.collect()),
                ];
                let [moves, bytes] = series.entry(labels).or_default();
                *moves += 1;
                *bytes = bytes.saturating_add(entry.bytes.saturating_sub(entry.copied_bytes));
            }
        }
        let metrics = [
            (
                "kvfleet_cluster_moves",
                "Entries of status.moves. The reason is empty unless they are blocked.",
            ),
            (
                "kvfleet_cluster_move_remaining_bytes",
                "Bytes that the entries of status.moves have yet to copy.",
            ),
        ];
        for (index, (metric, help)) in metrics.into_iter().enumerate() {
            let mut family = encoder.encode_descriptor(metric, help, None, MetricType::Gauge)?;
            for (labels, values) in &series {
                let value = values.get(index).and_then(|value| i64::try_from(*value).ok());
                family.encode_family(labels)?.encode_gauge(&value.unwrap_or(i64::MAX))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;

    use super::*;

    fn amended(progressing: Reason, blocked: Option<&str>, before: &KvClusterStatus, second: i64) -> (KvClusterStatus, String) {
        let now = Time(Timestamp::from_second(second).unwrap());
        let is_busy = progressing == Reason::ROLLING_OUT;
        let of_shards = vec![
            Observation::new(ConditionType::PROGRESSING, is_busy, progressing, ""),
            Observation::new(ConditionType::DEGRADED, false, Reason::HEALTHY, ""),
            Observation::new(
                ConditionType::READY,
                !is_busy,
                if is_busy { progressing } else { Reason::READY },
                "",
            ),
        ];
        let mut status = KvClusterStatus {
            conditions: transition(&before.conditions, of_shards, None, &now),
            ..KvClusterStatus::default()
        };
        amend(
            &mut status,
            before,
            (Reason::MOVING_TENANTS, String::new()),
            blocked.map(str::to_owned),
            &now,
        );
        let reasons = status
            .conditions
            .iter()
            .map(|own| own.reason.as_str())
            .collect::<Vec<_>>()
            .join(" ");
        (status, reasons)
    }

    #[test]
    fn moves_show_in_conditions_unless_a_shard_is_busy() {
        for (progressing, blocked, expected) in [
            (Reason::CONVERGED, None, "MovingTenants Healthy MovingTenants MovingTenants"),
            (Reason::CONVERGED, Some("full"), "MovingTenants MoveBlocked MoveBlocked MoveBlocked"),
            (Reason::PAUSED, Some("paused"), "Paused MoveBlocked Paused"),
            (Reason::ROLLING_OUT, Some("down"), "RollingOut Healthy RollingOut RollingOut"),
        ] {
            let (first, reasons) = amended(progressing, blocked, &KvClusterStatus::default(), 0);
            assert_eq!(reasons, expected);
            assert_eq!(amended(progressing, blocked, &first, 9).0, first, "nothing to write");
            let is_stalled = is_true(
                &amended(progressing, blocked, &first, 600).0.conditions,
                ConditionType::STALLED,
                None,
            );
            assert_eq!(is_stalled, blocked == Some("full"));
        }
    }

    #[test]
    fn progress_counts_the_moves_that_wait_for_a_finishing_one() {
        let mut status = KvClusterStatus::default();
        status.moves.push(MoveStatus {
            phase: MovePhase::Finishing,
            ..MoveStatus::default()
        });
        assert!(progress(&status, 2, 0).unwrap().1.starts_with("the targets serve"));
        assert!(progress(&status, 2, 1).unwrap().1.starts_with("1 queued"));
    }
}
