//! Collects the [`InfraState`]: which members are on cordoned nodes, and which volumes were lost with their node.
//!
//! Uncached reads are made only during a change of class, and for a pod that cannot be scheduled or whose PVC is not in the cache. A failed
//! read, such as one without permission, never counts as a loss. Neither does a node that is only unready: it may return with its disks.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, PersistentVolume, PersistentVolumeClaim};
use kube::{Api, ResourceExt, api::ListParams};
use kvfleet_crds::{
    cluster::Formation,
    names::{ClusterNames, LABEL_CLUSTER_ID, with_label},
};

use super::{
    InfraState, Member, Observed,
    blockers::command_to_restore,
    classes::ClassProblem,
    colocation::{self, NodeSearch},
    missing_nodes::{MissingNodes, is_missing},
    pod_state::PodState,
    volumes::Volumes,
};
use crate::{
    error::{Error, chain},
    runtime::{context::Context, key::key},
};

/// Time for which the reads for unschedulable pods and uncached PVCs are reused.
const CACHE_TTL: Duration = Duration::from_secs(5);
const HOSTNAME: &str = "kubernetes.io/hostname";
/// PVC annotation: the node that the scheduler selected for provisioning.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Node and volume state that is kept between reconciles.
#[derive(Default)]
pub struct InfraTracker {
    /// The time of the last check, the pod resource versions and PVC UIDs at that time, and its result.
    cached: Option<(Instant, Vec<Option<String>>, InfraState)>,
    missing: MissingNodes,
    other_node: Option<NodeSearch>,
    /// The last check of the classes of the spec.
    classes: Option<ClassCheck>,
    /// After a failed resize: the retry time, and the reason if it was rejected.
    pub resize: Option<(Instant, Option<String>)>,
    /// The spec generation at that failure. A new generation is tried immediately.
    pub generation: Option<i64>,
    /// The earliest time for another leadership transfer off a cordoned node.
    pub next_transfer: Option<Instant>,
    /// Whether the operator itself has deleted the StatefulSet, and has yet to create it again.
    pub recreating_set: bool,
}

struct ClassCheck {
    at: Instant,
    generation: Option<i64>,
    problem: Option<ClassProblem>,
}

pub async fn inspect(context: &Context, observed: &Observed, tracker: &mut InfraTracker) -> InfraState {
    let now = Instant::now();
    let volumes = Volumes::of(observed);
    // A change of class deletes unused PVCs even before the group is formed.
    let may_lose_claims = observed.formation() == Formation::Formed || volumes.classes.record.is_some();
    let has_volumes = !observed.cluster.spec.storage.is_in_memory() && may_lose_claims;
    let generation = observed.cluster.metadata.generation;
    tracker.classes = match tracker.classes.take() {
        _ if !volumes.has_class_drift() => None,
        Some(check) if check.at.elapsed() < CACHE_TTL && check.generation == generation => Some(check),
        _ => Some(ClassCheck {
            at: now,
            generation,
            problem: Box::pin(volumes.classes.desired.check(&context.client, &observed.claims))
                .await
                .err(),
        }),
    };
    let to_check: Vec<&Member> = observed
        .members
        .iter()
        .filter(|member| has_volumes && (is_unschedulable(member) || has_uncached_claim(observed, member)))
        .collect();
    let mut found = InfraState::default();
    let previous = tracker.cached.take();
    if !to_check.is_empty() {
        let pods = to_check.iter().map(|member| member.pod_info.as_ref()?.resource_version.clone());
        let versions: Vec<_> = pods.chain(observed.claims.iter().map(|claim| claim.uid())).collect();
        let cached = match previous.filter(|(at, cached_versions, _)| at.elapsed() < CACHE_TTL && *cached_versions == versions) {
            Some(cached) => cached,
            None => (now, versions, Box::pin(check_claims(context, observed, &to_check)).await),
        };
        found = cached.2.clone();
        tracker.cached = Some(cached);
    }
    if tracker.generation != generation {
        tracker.resize = None;
    }
    let is_cordoned = |member: &&Member| {
        let node = member.pod_info.as_ref().and_then(|pod| pod.node.as_deref());
        node.is_some_and(|node| context.caches.is_cordoned(node))
    };
    InfraState {
        node_deleted: Box::pin(tracker.missing.find(context, observed)).await,
        shared_node: Box::pin(colocation::find(context, observed, &mut tracker.other_node)).await,
        quota_bytes: context.caches.quota_bytes(&key(&*observed.cluster), observed.shard),
        cordoned: observed
            .members
            .iter()
            .filter(is_cordoned)
            .map(|member| member.pod.clone())
            .collect(),
        transfer_cooldown: tracker.next_transfer.is_some_and(|at| now < at),
        resize_backoff: tracker.resize.as_ref().is_some_and(|(at, _)| now < *at),
        resize_rejection: tracker.resize.as_ref().and_then(|(_, reason)| reason.clone()),
        class_problem: tracker.classes.as_ref().and_then(|check| check.problem.clone()),
        ..found
    }
}

fn is_unschedulable(member: &Member) -> bool {
    let pod = member.pod_info.as_ref();
    pod.is_some_and(|pod| pod.node.is_none() && !pod.deleting && matches!(pod.state, PodState::Blocked(_)))
}

/// A member that responds has a PVC, even if the cache does not show it.
fn has_uncached_claim(observed: &Observed, member: &Member) -> bool {
    let name = ClusterNames::claim_of(&member.pod);
    member.report.is_some() && !observed.claims.iter().any(|claim| claim.name_any() == name)
}

async fn check_claims(context: &Context, observed: &Observed, to_check: &[&Member]) -> InfraState {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &observed.namespace());
    let mut found = InfraState::default();
    for member @ Member { pod, .. } in to_check {
        let name = ClusterNames::claim_of(pod);
        match observed.claims.iter().find(|claim| claim.name_any() == name) {
            Some(claim) => match lost_node(context, claim).await {
                Ok(node) => found.stranded.extend(node.map(|node| (pod.clone(), node))),
                Err(error) => tracing::debug!(pod, error = %chain(&error), "cannot check whether the node of the pod's volume exists"),
            },
            None => match claims.get_metadata_opt(&name).await {
                Ok(None) if is_unschedulable(member) => found.claim_missing.push(pod.clone()),
                Ok(Some(claim)) if !is_unschedulable(member) => {
                    let id = observed.status.cluster_id.as_deref().unwrap_or_default();
                    let expected = with_label(observed.names().shard_labels(observed.shard), LABEL_CLUSTER_ID, id);
                    found.relabel_commands.extend(command_to_restore("pvc", &claim, &expected));
                }
                _ => {}
            },
        }
    }
    found
}

/// Returns the node that the PVC's volume is local to, if the API server confirms that this node no longer exists.
pub async fn lost_node(context: &Context, claim: &PersistentVolumeClaim) -> Result<Option<String>, Error> {
    let Some(name) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref()) else {
        return Ok(None);
    };
    let volumes: Api<PersistentVolume> = Api::all(context.client.clone());
    let volume = volumes
        .get(name)
        .await
        .map_err(Error::kubernetes(format!("read PersistentVolume {name}")))?;
    let Some(node) = local_to(&volume, claim.annotations().get(SELECTED_NODE).map(String::as_str)) else {
        return Ok(None);
    };
    if !is_missing(context, node).await? {
        return Ok(None);
    }
    let nodes: Api<Node> = Api::all(context.client.clone());
    let failed = Error::kubernetes(format!("read Node {node}"));
    // A hostname may differ from the name of its Node. A label value has at most 63 characters.
    let by_host = ListParams::default().labels(&format!("{HOSTNAME}={node}"));
    let is_deleted = node.len() > 63 || nodes.list_metadata(&by_host).await.map_err(failed)?.items.is_empty();
    Ok(is_deleted.then(|| node.to_owned()))
}

/// Returns the only node on which a volume can be used. A zone does not count, even if it currently has no nodes. CSI drivers for local
/// disks use their own labels, which are recognized by holding the name of the node that the scheduler selected.
fn local_to<'a>(volume: &'a PersistentVolume, selected: Option<&str>) -> Option<&'a str> {
    let required = volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let [term] = required.node_selector_terms.as_slice() else {
        return None;
    };
    let node = |requirement: &'a NodeSelectorRequirement| {
        let [value] = requirement.values.as_deref()? else { return None };
        let names_a_node = [HOSTNAME, "metadata.name"].contains(&requirement.key.as_str()) || selected == Some(value.as_str());
        (requirement.operator == "In" && names_a_node).then_some(value.as_str())
    };
    term.match_expressions.iter().chain(&term.match_fields).flatten().find_map(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_single_node_affinity_makes_volume_local() {
        let term = |key: &str, operator: &str, values: &str| {
            format!("{{matchExpressions: [{{key: {key}, operator: {operator}, values: [{values}]}}]}}")
        };
        for (terms, expected) in [
            (term(HOSTNAME, "In", "host"), Some("host")),
            (term("topology.topolvm.io/node", "In", "a"), Some("a")),
            (term("metadata.name", "In", "b").replace("Expressions", "Fields"), Some("b")),
            (term("topology.kubernetes.io/zone", "In", "west-1"), None),
            (term(HOSTNAME, "In", "a, b"), None),
            (term(HOSTNAME, "NotIn", "a"), None),
            (format!("{}, {}", term(HOSTNAME, "In", "a"), term(HOSTNAME, "In", "b")), None),
        ] {
            let text = format!("{{spec: {{nodeAffinity: {{required: {{nodeSelectorTerms: [{terms}]}}}}}}}}");
            assert_eq!(local_to(&serde_yaml::from_str(&text).unwrap(), Some("a")), expected, "{terms}");
        }
        assert_eq!(local_to(&PersistentVolume::default(), Some("a")), None);
    }
}
