//! Detects unresponsive members whose node has been missing for [`NODE_GRACE_PERIOD`]. Kubernetes removes such a pod only after 40 to 60 s
//! (docs/internals/adr/0029).
//!
//! Costs one uncached read every 5 s for the node of each unresponsive member.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kvfleet_crds::cluster::Formation;

use super::{Member, Observed, PollResult};
use crate::{
    error::{Error, chain},
    runtime::context::Context,
};

/// Time for a kubelet to register again, or for a user to replace the Node object.
pub const NODE_GRACE_PERIOD: Duration = Duration::from_secs(10);
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The last check of each unresponsive member's node, by node name.
#[derive(Default)]
pub struct MissingNodes(BTreeMap<String, NodeCheck>);

#[derive(Clone, Copy)]
struct NodeCheck {
    at: Instant,
    /// The time of the first of the consecutive checks that did not find the node.
    missing_since: Option<Instant>,
}

impl MissingNodes {
    /// Returns the pods whose node was deleted, with the name of that node.
    pub async fn find(&mut self, context: &Context, observed: &Observed) -> BTreeMap<String, String> {
        let should_check = context.caches.watches_nodes() && observed.formation() == Formation::Formed;
        let unresponsive: Vec<(&str, &str)> = if should_check {
            observed.members.iter().filter_map(unresponsive_node).collect()
        } else {
            Vec::new()
        };
        self.0.retain(|cached, _| unresponsive.iter().any(|(_, node)| node == cached));
        let mut deleted = BTreeMap::new();
        for (pod, node) in unresponsive {
            if self.0.get(node).is_none_or(|check| check.at.elapsed() >= RECHECK_INTERVAL) {
                let is_missing = is_missing(context, node).await.unwrap_or_else(|error| {
                    tracing::debug!(pod, error = %chain(&error), "cannot check whether the pod's node exists");
                    false
                });
                self.record(node, is_missing, Instant::now());
            }
            if self.is_deleted(node, Instant::now()) {
                deleted.insert(pod.to_owned(), node.to_owned());
            }
        }
        deleted
    }

    fn record(&mut self, node: &str, is_missing: bool, at: Instant) {
        let previous = self.0.get(node).and_then(|check| check.missing_since);
        let missing_since = is_missing.then(|| previous.unwrap_or(at));
        self.0.insert(node.to_owned(), NodeCheck { at, missing_since });
    }

    fn is_deleted(&self, node: &str, now: Instant) -> bool {
        let since = self.0.get(node).and_then(|check| check.missing_since);
        since.is_some_and(|since| now.duration_since(since) >= NODE_GRACE_PERIOD)
    }
}

/// Returns the pod and node of an unresponsive member. Skips a force-deleted pod, which a second deletion would not remove.
fn unresponsive_node(member: &Member) -> Option<(&str, &str)> {
    let node = member.pod_info.as_ref().filter(|pod| !pod.force_deleted)?.node.as_deref()?;
    matches!(member.poll_result(), PollResult::NoResponse(_)).then_some((member.pod.as_str(), node))
}

/// Whether the API server confirms that this Node does not exist.
pub async fn is_missing(context: &Context, node: &str) -> Result<bool, Error> {
    let nodes: Api<Node> = Api::all(context.client.clone());
    let found = nodes.get_metadata_opt(node).await;
    Ok(found.map_err(Error::kubernetes(format!("read Node {node}")))?.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixtures::pod;

    #[test]
    fn force_deleted_pod_is_not_reported_again() {
        let mut member = Member::empty("p".to_owned());
        let mut info = pod("h");
        info.node = Some("n".to_owned());
        info.deleting = true;
        member.pod_info = Some(info.clone());
        assert_eq!(unresponsive_node(&member), Some(("p", "n")));
        info.force_deleted = true;
        member.pod_info = Some(info);
        assert_eq!(unresponsive_node(&member), None);
    }

    #[test]
    fn node_is_deleted_after_ten_seconds_of_continuous_absence() {
        let mut nodes = MissingNodes::default();
        let start = Instant::now();
        for (second, is_missing, is_deleted) in [
            (0, true, false),
            (5, false, false),
            (10, true, false),
            (15, true, false),
            (20, true, true),
            (25, false, false),
        ] {
            let now = start + Duration::from_secs(second);
            nodes.record("a", is_missing, now);
            assert_eq!(
                (nodes.is_deleted("a", now), nodes.is_deleted("b", now)),
                (is_deleted, false),
                "{second} s"
            );
        }
    }
}
