//! Step 5 of a reconcile: builds the status from the observed state and the outcome of the steps.
//!
//! The status is written only when it changes, so it contains no value that follows the traffic. Storage usage is reported in steps of 1%,
//! at most every 30 s.

mod auth;
mod conditions;
pub mod events;
mod maintenance;
mod members;
pub mod merge;
mod rebuild;
mod role_label;
mod volumes;
pub mod write;

use std::time::{Duration, Instant};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_crds::{
    KvClusterStatus,
    cluster::{Formation, ShardStatus, TlsMode},
    conditions::{ConditionType, is_true, transition},
};

use self::conditions::ConditionInputs;
use super::{
    observe::{
        Observed, PollResult, blockers,
        members::{membership, none_responded, primary, version},
        pods::running_image,
        volumes::Volumes,
    },
    outcome::Outcome,
    plan::{Step, switchover},
    reconcile_state::ReconcileState,
    shard::shard,
    window,
};
use crate::runtime::context::Context;

/// Minimum interval between updates of the storage usage.
const USAGE_UPDATE_INTERVAL: Duration = Duration::from_secs(30);
/// Time that the pods of a newly formed group have to become ready.
const FIRST_READY_TIMEOUT: Duration = Duration::from_secs(10);

pub fn compose(observed: &Observed, outcome: &Outcome, usage_due: bool, now: &Time) -> KvClusterStatus {
    let cluster = observed.cluster.as_ref();
    let previous = &observed.status;
    let names = observed.names();
    let old_shard = shard(previous);
    let formation = match (&outcome.step, old_shard) {
        (Some(Step::MarkFormed), _) => Formation::Formed,
        (_, Some(shard)) => shard.formation,
        (_, None) => Formation::Pending,
    };
    let leader = primary(observed);
    // Keep the previous primary during an election, which takes about a second, and while the operator cannot poll the members.
    let not_polled = || {
        none_responded(observed)
            && observed
                .members
                .iter()
                .any(|member| matches!(member.poll_result(), PollResult::NotPolled(_)))
    };
    let last = old_shard.and_then(|shard| shard.primary.clone());
    let last = last.filter(|last| {
        let has_pod = observed
            .members
            .iter()
            .any(|member| member.pod == *last && member.pod_info.is_some());
        has_pod && (conditions::is_in_grace_period(previous, outcome) || not_polled())
    });
    let storage_bytes = outcome.validated.as_ref().map(|validated| validated.storage_bytes);
    let (level, supported_level) = members::levels(observed, old_shard);
    let members = members::members(observed, old_shard, storage_bytes, usage_due);
    let inputs = ConditionInputs::new(observed, outcome, formation, &members);
    let pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    let count = |count: usize| i32::try_from(count).ok();
    let tls = outcome.tls.as_ref().map_or(&previous.tls, |tls| &tls.status).clone();
    let required = tls.as_ref().filter(|tls| tls.mode == TlsMode::Required);
    let endpoint = required.and_then(|tls| tls.endpoint.clone());
    KvClusterStatus {
        observed_generation: cluster.metadata.generation,
        conditions: transition(&previous.conditions, inputs.observations(), cluster.metadata.generation, now),
        cluster_id: match &outcome.validated {
            Some(validated) => Some(validated.cluster_id.clone()),
            None => previous.cluster_id.clone(),
        },
        replicas: count(pods.clone().count()),
        ready_replicas: count(pods.filter(|pod| pod.ready).count()),
        // `merge` counts these across all shards.
        ready_members: previous.ready_members.clone(),
        selector: Some(names.selector_text()),
        version: version(observed).or_else(|| previous.version.clone().filter(|_| none_responded(observed))),
        endpoint: endpoint.or_else(|| Some(names.endpoint(&observed.namespace()))),
        tls,
        trust: outcome.trust.clone().or_else(|| previous.trust.clone()),
        volume_size: Volumes::of(observed).smallest().map(Into::into),
        auth: outcome.auth.as_ref().map(|auth| &auth.status).or(previous.auth.as_ref()).cloned(),
        maintenance_window: window::status(&cluster.spec, observed.now),
        initial_restore: previous.initial_restore.clone(),
        shards: vec![ShardStatus {
            index: observed.shard,
            // `merge` fills in both.
            tenants: None,
            conditions: Vec::new(),
            formation,
            bootstrap_id: old_shard.and_then(|shard| shard.bootstrap_id.clone()),
            rebuild: rebuild::record(observed),
            switchover: switchover::status(observed),
            primary: leader.map(|(member, _)| member.pod.clone()).or(last),
            term: match leader {
                Some((_, term)) => Some(term),
                None => old_shard.and_then(|shard| shard.term),
            },
            level,
            supported_level,
            image: running_image(observed),
            pods: old_shard.and_then(|shard| shard.pods),
            most_pods: old_shard.and_then(|shard| shard.most_pods),
            rollout: old_shard.and_then(|shard| shard.rollout.clone()),
            members,
        }],
        tenants: match leader.and_then(|(member, _)| member.report.as_ref()) {
            Some(report) => u32::try_from(report.tenants).ok(),
            None => previous.tenants,
        },
    }
}

/// Moves the primary label and returns the status of this shard.
pub async fn report(context: &Context, observed: &mut Observed, outcome: &mut Outcome, state: &mut ReconcileState) -> KvClusterStatus {
    // A step may have recorded the formation in the meantime.
    observed.status = state.status(&observed.cluster);
    let labelled = role_label::update(context, observed).await;
    outcome.error = outcome.error.take().or(labelled.err());
    if outcome.step == Some(Step::MarkFormed) {
        state.formed_at = Some(Instant::now());
    }
    outcome.is_just_formed = state.formed_at.is_some_and(|time| time.elapsed() < FIRST_READY_TIMEOUT);
    outcome.failing_for = state.track_errors(outcome);
    outcome.skewed = state
        .clocks
        .update(membership(observed).unwrap_or_default(), &observed.status, Instant::now());
    let desired = outcome.validated.as_ref().map_or(observed.size, |validated| validated.members);
    outcome.blockers = blockers::find(context, observed, desired, &mut state.blockers).await;

    compose_with_grace(observed, outcome, state)
}

/// Composes the status, keeping a shard that has just become unavailable Available for the grace period.
fn compose_with_grace(observed: &Observed, outcome: &mut Outcome, state: &mut ReconcileState) -> KvClusterStatus {
    let is_due = state.usage_written.is_none_or(|time| time.elapsed() >= USAGE_UPDATE_INTERVAL);
    let now = Time(Timestamp::now());
    outcome.unavailable_for = Duration::MAX;
    let mut status = compose(observed, outcome, is_due, &now);
    if is_true(&status.conditions, ConditionType::AVAILABLE, observed.cluster.metadata.generation) {
        state.unavailable_since = None;
    } else {
        outcome.unavailable_for = state.unavailable_since.get_or_insert_with(Instant::now).elapsed();
        status = compose(observed, outcome, is_due, &now);
    }
    if is_due && status.shards != observed.status.shards {
        state.usage_written = Some(Instant::now());
    }
    status
}

#[cfg(test)]
mod tests;

#[cfg(test)]
#[path = "status/maintenance/tests.rs"]
mod maintenance_tests;
