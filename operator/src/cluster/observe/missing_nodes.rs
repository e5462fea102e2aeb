//! Silent members whose pod is on a node that no longer exists. Kubernetes removes such a pod only after 40 to 60 s (docs/adr/0029).
//!
//! In: the members as seen, and one uncached read every 5 s for the node of each that is silent. Out: the pods whose node has been missing
//! for [`GONE_AFTER`]. Absent: what is to be done.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kvfleet_crds::cluster::Formation;

use super::{Heard, Member, Observed};
use crate::{
    error::{Error, chain},
    runtime::context::Context,
};

/// A kubelet that registers again, or a person who replaces a Node object, has this long.
pub const GONE_AFTER: Duration = Duration::from_secs(10);
const ASK_AGAIN: Duration = Duration::from_secs(5);

/// The last answer about the node of each silent member.
#[derive(Default)]
pub struct MissingNodes(BTreeMap<String, Answer>);

#[derive(Clone, Copy)]
struct Answer {
    at: Instant,
    /// The first of the answers in a row that did not find it.
    missing_since: Option<Instant>,
}

impl MissingNodes {
    /// The pods whose node is gone, and that node.
    pub async fn look(&mut self, context: &Context, observed: &Observed) -> BTreeMap<String, String> {
        let is_asked = context.caches.sees_nodes() && observed.formation() == Formation::Formed;
        let silent = observed.members.iter().filter(|_| is_asked).filter_map(silent_on);
        let silent: Vec<(&str, &str)> = silent.collect();
        self.0.retain(|known, _| silent.iter().any(|(_, node)| node == known));
        let mut gone = BTreeMap::new();
        for (pod, node) in silent {
            if self.0.get(node).is_none_or(|answer| answer.at.elapsed() >= ASK_AGAIN) {
                let is_missing = is_missing(context, node).await.unwrap_or_else(|error| {
                    tracing::debug!(pod, error = %chain(&error), "it is not known whether its node exists");
                    false
                });
                self.note(node, is_missing, Instant::now());
            }
            if self.is_gone(node, Instant::now()) {
                gone.insert(pod.to_owned(), node.to_owned());
            }
        }
        gone
    }

    fn note(&mut self, node: &str, is_missing: bool, at: Instant) {
        let before = self.0.get(node).and_then(|answer| answer.missing_since);
        let missing_since = is_missing.then(|| before.unwrap_or(at));
        self.0.insert(node.to_owned(), Answer { at, missing_since });
    }

    fn is_gone(&self, node: &str, now: Instant) -> bool {
        let since = self.0.get(node).and_then(|answer| answer.missing_since);
        since.is_some_and(|since| now.duration_since(since) >= GONE_AFTER)
    }
}

/// The pod and the node of a member that does not answer. To delete a pod by force a second time would not remove it.
fn silent_on(member: &Member) -> Option<(&str, &str)> {
    let node = member.seen.as_ref().filter(|pod| !pod.force_deleted)?.node.as_deref()?;
    matches!(member.heard(), Heard::Silent(_)).then_some((member.pod.as_str(), node))
}

/// Whether the API server itself says that there is no Node of this name.
///
/// # Errors
/// [`Error::Kubernetes`]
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
    fn a_pod_that_a_finalizer_keeps_is_deleted_once() {
        let (mut member, mut seen) = (Member::empty("p".to_owned()), pod("h"));
        (seen.node, seen.deleting) = (Some("n".to_owned()), true);
        member.seen = Some(seen.clone());
        assert_eq!(silent_on(&member), Some(("p", "n")));
        seen.force_deleted = true;
        member.seen = Some(seen);
        assert_eq!(silent_on(&member), None);
    }

    #[test]
    fn a_node_is_gone_after_ten_seconds_in_which_it_was_never_found() {
        let (mut nodes, begun) = (MissingNodes::default(), Instant::now());
        for (second, is_missing, is_gone) in [
            (0, true, false),
            (5, false, false),
            (10, true, false),
            (15, true, false),
            (20, true, true),
            (25, false, false),
        ] {
            let now = begun + Duration::from_secs(second);
            nodes.note("a", is_missing, now);
            assert_eq!((nodes.is_gone("a", now), nodes.is_gone("b", now)), (is_gone, false), "{second} s");
        }
    }
}
