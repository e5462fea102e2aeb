//! Step 5 of a reconcile: builds the status from the observed state and the outcome of the steps.
//!
//! The status is written only when it changes, so it contains no value that follows the traffic. Storage usage is reported in steps of 1%,
//! at most every 30 s.

mod auth;
pub mod certificates;
mod colocation;
mod conditions;
pub mod events;
mod maintenance;
pub mod members;
mod memory_limit;
pub mod merge;
mod overcommit;
mod quorum_loss;
mod rebuild;
pub mod retained;
mod volumes;
pub mod write;

use std::time::{Duration, Instant};

use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{
    KvClusterStatus,
    cluster::{Formation, MemberRole, ShardStatus, TlsMode},
    conditions::{ConditionType, Reason, find, is_true, transition},
    names::{LABEL_ROLE, MANAGER, ROLE_PRIMARY},
};
use serde_json::json;

use self::conditions::ConditionInputs;
use super::{
    observe::{
        Observed, PollResult, blockers, floor,
        members::{is_primary_confirmed, membership, none_responded, primary, version},
        pods::running_image,
        volumes::Volumes,
    },
    outcome::Outcome,
    plan::{Step, switchover},
    reconcile_state::ReconcileState,
    shard::shard,
    window,
};
use crate::{error::Error, runtime::context::Context};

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
    // The record keeps the cluster below the floor while its members are down, and tells the other controllers.
    let level = observed.stop_required.as_ref().and_then(|_| floor::level_below(observed)).or(level);
    let members = members::members(observed, old_shard, storage_bytes, usage_due);
    let inputs = ConditionInputs::new(observed, outcome, formation, &members);
    let mut observations = inputs.observations();
    observations.extend(colocation::observation(observed));
    observations.extend(overcommit::observation(observed));
    observations.extend(outcome.validated.as_ref().and_then(memory_limit::observation));
    let pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    let count = |count: usize| i32::try_from(count).ok();
    let tls = outcome.tls.as_ref().map_or(&previous.tls, |tls| &tls.status).clone();
    let required = tls.as_ref().filter(|tls| tls.mode == TlsMode::Required);
    let endpoint = required.and_then(|tls| tls.endpoint.clone());
    let mut status = KvClusterStatus {
        observed_generation: cluster.metadata.generation,
        conditions: transition(&previous.conditions, observations, cluster.metadata.generation, now),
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
        pod_defaults: outcome
            .validated
            .as_ref()
            .map(|validated| validated.pod_defaults)
            .or(previous.pod_defaults),
        tls,
        trust: outcome.trust.clone().or_else(|| previous.trust.clone()),
        certificates: certificates::entries(observed, outcome).to_vec(),
        volume_size: Volumes::of(observed).smallest().map(Into::into),
        auth: outcome.auth.as_ref().map(|auth| &auth.status).or(previous.auth.as_ref()).cloned(),
        maintenance_window: window::status(&cluster.spec, observed.now),
        initial_restore: previous.initial_restore.clone(),
        most_shards: previous.most_shards,
        moves: previous.moves.clone(),
        retained_tenants: previous.retained_tenants.clone(),
        purge: previous.purge.clone(),
        shards: vec![ShardStatus {
            index: observed.shard,
            // `merge` fills in both.
            tenants: None,
            conditions: Vec::new(),
            retained: old_shard.and_then(|shard| shard.retained.clone()),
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
            volume_change: old_shard.and_then(|shard| shard.volume_change.clone()),
            members,
        }],
        tenants: match leader.and_then(|(member, _)| member.report.as_ref()) {
            Some(report) => u32::try_from(report.tenants).ok(),
            None => previous.tenants,
        },
    };

    let available = find(&status.conditions, ConditionType::AVAILABLE);
    if available.is_some_and(|available| available.reason == Reason::QUORUM_LOST.as_str()) && !is_primary_confirmed(observed) {
        status.shards.iter_mut().for_each(clear_primary);
    }
    status
}

fn clear_primary(shard: &mut ShardStatus) {
    shard.primary = None;
    for member in &mut shard.members {
        member.role.take_if(|role| *role == MemberRole::Primary);
    }
}

/// Moves the primary label and returns the status of this shard.
pub async fn report(context: &Context, observed: &mut Observed, outcome: &mut Outcome, state: &mut ReconcileState) -> KvClusterStatus {
    // A step may have recorded the formation in the meantime.
    observed.status = state.status(&observed.cluster);
    let labelled = update_role_label(context, observed).await;
    outcome.error = outcome.error.take().or(labelled.err());
    if outcome.step == Some(Step::MarkFormed) {
        state.formed_at = Some(Instant::now());
    }
    outcome.is_just_formed = state.formed_at.is_some_and(|time| time.elapsed() < FIRST_READY_TIMEOUT);
    outcome.reached = state.last_response.keys().cloned().collect();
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

/// Moves the role label to the primary's pod. Does nothing while no primary is known.
///
/// The label is only a hint for users and for the `<cluster>-primary` Service: Raft handles failover.
async fn update_role_label(context: &Context, observed: &Observed) -> Result<(), Error> {
    let Some((leader, _)) = primary(observed) else {
        return Ok(());
    };
    let namespace = observed.namespace();
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    for member in &observed.members {
        let Some(info) = &member.pod_info else { continue };
        let is_primary = member.pod == leader.pod;
        if info.labelled_primary == is_primary {
            continue;
        }
        let role = is_primary.then_some(ROLE_PRIMARY);
        // A merge patch removes the label whichever field manager set it. Server-side apply would not.
        let patch = Patch::Merge(json!({ "metadata": { "uid": info.uid, "labels": { LABEL_ROLE: role } } }));
        match api.patch_metadata(&member.pod, &PatchParams::apply(MANAGER), &patch).await {
            Ok(_) => {}
            // The pod was deleted or replaced. Its watch event triggers the next reconcile.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) || status.message.contains("metadata.uid") => {}
            Err(error) => return Err(Error::kubernetes(format!("label Pod {namespace}/{}", member.pod))(error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod maintenance_tests;
