//! Detects a shard whose majority runs on one node although the Kubernetes cluster has another node for it.
//!
//! Nodes are listed only if all members share a node, and at most every five minutes.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Node, Taint, Toleration};
use kube::{Api, ResourceExt, api::ListParams, core::Selector};
use kvfleet_crds::KvClusterSpec;

use super::{Member, Observed, SharedNode};
use crate::{cluster::objects::placement::on_linux, error::chain, runtime::context::Context};

const RECHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Bounds the size of the response. A usable node beyond these is missed.
const MAX_LISTED_NODES: u32 = 50;

/// The last search for another node.
pub struct NodeSearch {
    at: Instant,
    generation: Option<i64>,
    found: bool,
}

pub async fn find(context: &Context, observed: &Observed, last: &mut Option<NodeSearch>) -> Option<SharedNode> {
    let shared = majority(&observed.members)?;
    let mut nodes = observed.members.iter().filter_map(node_of);
    if nodes.any(|node| node != shared.node) {
        return Some(shared);
    }
    if !context.caches.watches_nodes() {
        return None;
    }

    let generation = observed.cluster.metadata.generation;
    let search = match last.take() {
        Some(search) if search.at.elapsed() < RECHECK_INTERVAL && search.generation == generation => search,
        previous => {
            let listed = has_other_node(context, &observed.cluster.spec, &shared.node).await;
            let found = listed.unwrap_or_else(|error| {
                tracing::debug!(error = %chain(&error), "cannot list the nodes");
                previous.is_some_and(|search| search.found)
            });
            NodeSearch {
                at: Instant::now(),
                generation,
                found,
            }
        }
    };
    last.insert(search).found.then_some(shared)
}

/// A shard of one or two members survives the loss of no node, wherever they run.
fn majority(members: &[Member]) -> Option<SharedNode> {
    if members.len() < 3 {
        return None;
    }
    members.iter().filter_map(node_of).find_map(|node| {
        let sharing = members.iter().filter(|member| node_of(member) == Some(node));
        let pods: Vec<String> = sharing.map(|member| member.pod.clone()).collect();
        (pods.len() > members.len() / 2).then(|| SharedNode {
            node: node.to_owned(),
            pods,
        })
    })
}

fn node_of(member: &Member) -> Option<&str> {
    member.pod_info.as_ref()?.node.as_deref()
}

async fn has_other_node(context: &Context, spec: &KvClusterSpec, own: &str) -> kube::Result<bool> {
    let params = ListParams::default()
        .labels_from(&Selector::from_iter(on_linux(&spec.node_selector)))
        .fields("spec.unschedulable=false")
        .limit(MAX_LISTED_NODES);
    let nodes = Box::pin(Api::<Node>::all(context.client.clone()).list(&params)).await?;
    Ok(nodes.iter().any(|node| node.name_any() != own && admits(node, &spec.tolerations)))
}

/// Whether the node's taints allow a member. The control plane's node of a small cluster usually does not.
fn admits(node: &Node, tolerations: &[Toleration]) -> bool {
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    taints.all(|taint| taint.effect == "PreferNoSchedule" || tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let matches = |wanted: &Option<String>, actual: &str| wanted.as_deref().is_none_or(|wanted| wanted.is_empty() || wanted == actual);
    let is_any_value = toleration.operator.as_deref() == Some("Exists");
    let is_same_value = toleration.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default();
    matches(&toleration.key, &taint.key) && matches(&toleration.effect, &taint.effect) && (is_any_value || is_same_value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{fixtures::pod, observe::PodInfo};

    #[test]
    fn majority_needs_more_than_half_of_at_least_three_members() {
        // Each letter is the node of one member.
        for (nodes, expected) in [("a", 0), ("aa", 0), ("abc", 0), ("aba", 2), ("aaa", 3), ("aabbc", 0), ("baaba", 3)] {
            let on_node = |node: char| Member {
                pod_info: Some(PodInfo {
                    node: Some(node.to_string()),
                    ..pod("hash")
                }),
                ..Member::empty(String::new())
            };
            let members: Vec<Member> = nodes.chars().map(on_node).collect();
            assert_eq!(majority(&members).map_or(0, |shared| shared.pods.len()), expected, "{nodes}");
        }
    }

    #[test]
    fn tainted_node_counts_only_if_members_tolerate_it() {
        let node: Node = serde_yaml::from_str("spec: {taints: [{key: pool, value: db, effect: NoSchedule}]}").unwrap();
        for (tolerations, expected) in [
            ("[]", false),
            ("[{key: pool, value: db}]", true),
            ("[{key: pool, value: web}]", false),
            ("[{key: pool, operator: Exists, effect: NoExecute}]", false),
            ("[{operator: Exists}]", true),
        ] {
            let parsed: Vec<Toleration> = serde_yaml::from_str(tolerations).unwrap();
            assert_eq!(admits(&node, &parsed), expected, "{tolerations}");
        }
    }
}
