//! Follows a changed pin in the status of the KvCluster and of the Tenant.

use std::time::Duration;

use kvfleet_crds::{KvCluster, Tenant, cluster::MovePhase, conditions::ConditionType};

use crate::{
    error::{Error, ErrorKind, Result},
    fleet::{moves::MoveSummary, related::TenantSummary},
    operations::{
        cluster::{ClusterApi, awaiting_operator, check_active, current_status, true_condition},
        wait::{Progress, poll},
    },
    output::Output,
};

/// Whether `shard` serves the tenant, and no move is requested or under way. `cluster` is from before the change of the pin.
pub(super) fn is_settled_on(cluster: &KvCluster, tenant: &TenantSummary, shard: u32) -> bool {
    let old_pin = cluster.spec.tenancy.pinned_shard(&tenant.name);
    old_pin.is_none_or(|pin| pin == shard) && awaited(cluster, &tenant.name, Some(shard), tenant.shard).is_none()
}

/// Waits until `pin` has taken effect. Returns the shard that serves the tenant, or `None` if it has no Tenant.
pub(super) async fn follow(
    api: &ClusterApi<'_>,
    tenant: &TenantSummary,
    pin: Option<u32>,
    limit: Duration,
    output: Output,
) -> Result<Option<u32>> {
    let followed = poll(output, limit, async || {
        let cluster = api.get().await?;
        assess(&cluster, &tenant.name, pin, serving_shard(api, tenant, pin).await?)
    });
    let cause = match followed.await {
        Ok(Progress::Done(shard)) => return Ok(shard),
        Ok(Progress::Pending(state)) => format!("timed out ({state})"),
        Err(error) if error.kind == ErrorKind::Denied => error.message,
        Err(error) => return Err(error),
    };
    let remedy = match pin {
        Some(_) => "the move stays requested: follow it with `kubectl kv status`, or cancel it with --unpin",
        None => "the pin is removed: see `kubectl kv status`",
    };
    Err(Error::new(ErrorKind::OutcomeUnknown, format!("{cause}; {remedy}")))
}

async fn serving_shard(api: &ClusterApi<'_>, tenant: &TenantSummary, pin: Option<u32>) -> Result<Option<u32>> {
    let Some(namespace) = &tenant.namespace else { return Ok(None) };
    let Some(name) = &tenant.object else { return Ok(None) };
    match api.kubernetes.get::<Tenant>(namespace, name).await {
        Ok(object) if object.metadata.deletion_timestamp.is_none() => Ok(object.status.and_then(|status| status.shard)),
        Err(error) if error.kind != ErrorKind::NotFound => Err(error),
        _ if pin.is_none() => Ok(None),
        _ => Err(Error::not_found(format!(
            "Tenant {name} was deleted; a pin stays until you run `kubectl kv move {} --unpin`",
            tenant.name
        ))),
    }
}

/// `shard` is from the Tenant's status. It is not enough by itself, because it still names the source after the tenant has left.
fn assess(cluster: &KvCluster, name: &str, pin: Option<u32>, shard: Option<u32>) -> Result<Progress<Option<u32>>> {
    if cluster.spec.tenancy.pinned_shard(name) != pin {
        return Err(Error::conflict(format!(
            "the pin of {name} was changed, perhaps by a GitOps tool: set spec.tenancy.placement in the manifest"
        )));
    }
    let Some(state) = awaited(cluster, name, pin, shard) else {
        return Ok(Progress::Done(shard));
    };
    check_active(cluster).map_err(|error| Error::conflict(format!("{error}; the change of the pin stays requested")))?;
    Ok(Progress::Pending(state))
}

/// Describes what has yet to happen.
fn awaited(cluster: &KvCluster, name: &str, pin: Option<u32>, shard: Option<u32>) -> Option<String> {
    let Some(status) = current_status(cluster) else {
        return Some(awaiting_operator(cluster));
    };
    let Some(entry) = status.moves.iter().find(|entry| entry.tenant == name) else {
        if pin == shard {
            return None;
        }
        let target = pin?;
        let mut conditions = [ConditionType::DEGRADED, ConditionType::PROGRESSING].into_iter();
        let cause = conditions.find_map(|type_| true_condition(&status.conditions, type_));
        let cause = cause.map(|cause| format!("; {}: {}", cause.reason, cause.message));
        return Some(format!("waiting for the move to shard {target}{}", cause.unwrap_or_default()));
    };
    let summary = MoveSummary::of(entry);
    if pin.is_some_and(|pin| pin != entry.to) {
        return Some(format!("waiting for an earlier move to end: {summary}"));
    }
    let is_served = entry.phase == MovePhase::Finishing && shard.is_none_or(|shard| shard == entry.to);
    (!is_served).then(|| summary.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// The cluster has generation 2. `phase` is that of a move from shard 0 to shard 1, or empty.
    fn is_done(observed_generation: i64, phase: &str, pin: Option<u32>, shard: u32) -> bool {
        let entry = (!phase.is_empty()).then(|| json!({"id": "a", "tenant": "acme", "from": 0, "to": 1, "phase": phase}));
        let cluster = json!({
            "metadata": {"name": "a", "generation": 2},
            "spec": {"storage": {"size": "1Gi"}},
            "status": {"observedGeneration": observed_generation, "moves": Vec::from_iter(entry)},
        });
        awaited(&from_value(cluster).unwrap(), "acme", pin, Some(shard)).is_none()
    }

    #[test]
    fn move_is_complete_once_the_target_serves() {
        assert!(is_done(2, "Finishing", Some(1), 1) && is_done(2, "", Some(1), 1));
        assert!(!is_done(2, "Switching", Some(1), 1));
        assert!(!is_done(2, "Finishing", Some(1), 0) && !is_done(2, "", Some(1), 0));
        assert!(!is_done(1, "", Some(1), 1));
    }

    #[test]
    fn changed_pin_waits_for_the_earlier_move() {
        for phase in ["Pending", "Copying", "Cancelling", "Switching", "Finishing"] {
            assert!(!is_done(2, phase, Some(0), 0) && !is_done(2, phase, None, 0), "{phase}");
        }
        assert!(!is_done(2, "Finishing", Some(0), 1));
        assert!(is_done(2, "Finishing", None, 1) && is_done(2, "", None, 0));
    }
}
