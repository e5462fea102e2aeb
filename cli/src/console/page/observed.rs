//! The summaries of clusters, after their status is checked against their pods and their members' responses.

use k8s_openapi::api::core::v1::Pod;
use maud::{Html, html};

use super::load;
use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, Objects},
        route::ClusterId,
        view::{self, Tone},
    },
    fleet::summary::{ClusterSummary, ReadyPods},
};

fn ready_pods(pods: &Objects<Pod>) -> ReadyPods {
    ReadyPods::of(pods.items.iter().map(|pod| &**pod))
}

/// Returns `None` while the pods are loading, and if the cluster cannot be read.
pub fn cluster(data: &Data, kubernetes: &Kubernetes, id: &ClusterId) -> Option<ClusterSummary> {
    let objects = data.cluster(kubernetes, id);
    let pods = data.member_pods_in(kubernetes, &id.namespace);
    let history = data.history(kubernetes, id);
    if pods.is_loading() {
        return None;
    }

    let mut summary = ClusterSummary::of_guarded(objects.value.as_ref()?.items.first()?);
    summary.observe(pods.current().map(ready_pods).as_ref(), load::current(&history));
    Some(summary)
}

/// Returns all clusters that the caller may list, or `None` while the pods are loading. It contacts no member.
pub fn clusters(data: &Data, kubernetes: &Kubernetes) -> Option<Vec<ClusterSummary>> {
    let objects = data.clusters(kubernetes);
    let pods = data.member_pods(kubernetes);
    if pods.is_loading() {
        return None;
    }

    let ready = pods.current().map(ready_pods);
    let only_namespace = pods.current().and_then(|pods| Some(&pods.limited_to.as_ref()?.0));
    let items = objects.value.iter().flat_map(|objects| &objects.items);
    let mut clusters: Vec<_> = items.map(|object| ClusterSummary::of_guarded(object)).collect();
    for cluster in &mut clusters {
        if only_namespace.is_none_or(|namespace| cluster.namespace.as_ref() == Some(namespace)) {
            cluster.observe(ready.as_ref(), None);
        }
    }
    Some(clusters)
}

/// Names the first cluster with an outdated status, for a page that shows other objects of the same operator.
pub fn callout(clusters: &[ClusterSummary]) -> Html {
    html! { @if let Some(warning) = clusters.iter().find_map(ClusterSummary::outdated_warning) {
        (view::callout(Tone::Warning, "This page may be outdated", &view::message(&warning)))
    } }
}
