//! Points the client Service at one surviving member while no pod of the cluster is ready, so that local reads outlast a lost quorum.
//!
//! A member cannot decide this itself, because a lost majority and its own partition look the same to it (docs/internals/adr/0072).

use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt, runtime::events::EventType};
use kvfleet_api::admin::{MemberReport, MemberState, Role};

use crate::{
    cluster::observe::{Member, Observed, PodInfo, pod_state::PodState},
    error::Error,
    runtime::{
        apply::{apply, difference, was_applied},
        context::Context,
    },
};

/// The StatefulSet controller sets this label on each pod.
const LABEL_POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

/// Chooses the survivor, and returns `service` with it selected. `selected` holds the previous choice, and is updated.
pub async fn route(context: &Context, observed: &Observed, service: &Service, selected: &mut Option<String>) -> Service {
    let members: Vec<&Member> = observed.all_members().collect();
    let survivor = choose(&members, selected.as_deref());
    if let Some(pod) = survivor
        && selected.as_deref() != survivor
    {
        let note = format!(
            "no member is ready, so the Service {} selects {pod} until one is",
            service.name_any()
        );
        let cluster = observed.cluster.as_ref();
        context.event(cluster, EventType::Warning, "SurvivorSelected", "Route", note).await;
    }
    *selected = survivor.map(str::to_owned);
    selecting(service, survivor)
}

/// Applies a new choice to a paused cluster. A Service that also has a deferred change or a manual edit of its selector is left alone.
pub async fn apply_while_paused(context: &Context, service: &Service) -> Result<(), Error> {
    if difference(context, service).await?.is_none() {
        return Ok(());
    }
    let namespace = service.namespace().unwrap_or_default();
    let name = service.name_any();
    let api: Api<Service> = Api::namespaced(context.client.clone(), &namespace);
    let live = api.get_opt(&name).await;
    let Some(live) = live.map_err(Error::kubernetes(format!("read Service {namespace}/{name}")))? else {
        return Ok(());
    };

    let previous = selected_pod(&live);
    if previous != selected_pod(service) && was_applied(&live, &selecting(service, previous)) {
        apply(context, service.clone()).await?;
    }
    Ok(())
}

/// Returns the member with the newest data, or `None` if any pod is ready.
fn choose<'a>(members: &[&'a Member], previous: Option<&str>) -> Option<&'a str> {
    if members.iter().any(|member| member.is_pod_ready()) {
        return None;
    }
    let running = members.iter().filter(|member| member.pod_info.as_ref().is_some_and(has_served));
    let is_previous = |member: &Member| previous == Some(member.pod.as_str());
    let eligible = running.filter(|member| match &member.report {
        Some(report) => serves_local_reads(report) && !is_cut_off(report, members),
        // One late response must not empty the Service again.
        None => is_previous(member),
    });
    let best = eligible.max_by_key(|member| {
        let applied = member.report.as_ref().map(|report| report.applied_index);
        (applied, is_previous(member))
    });
    best.map(|member| member.pod.as_str())
}

/// A member serves local reads only after it has heard from a leader, so a pod that was never ready has none to serve.
fn has_served(pod: &PodInfo) -> bool {
    !pod.never_ready && !pod.deleting && pod.state == PodState::Running
}

fn serves_local_reads(report: &MemberReport) -> bool {
    report.state == MemberState::Member && report.fenced != Some(true)
}

/// Whether another member leads the shard without this one. Its data is then newer, even if its pod is not ready.
fn is_cut_off(report: &MemberReport, members: &[&Member]) -> bool {
    let mut others = members.iter().filter_map(|member| member.report.as_ref());
    !report.ready && others.any(|other| other.shard == report.shard && other.id != report.id && other.role == Some(Role::Primary))
}

fn selecting(service: &Service, pod: Option<&str>) -> Service {
    let mut service = service.clone();
    let spec = service.spec.get_or_insert_default();
    let selector = spec.selector.get_or_insert_default();
    match pod {
        Some(pod) => selector.insert(LABEL_POD_NAME.to_owned(), pod.to_owned()),
        None => selector.remove(LABEL_POD_NAME),
    };
    spec.publish_not_ready_addresses = pod.map(|_| true);
    service
}

fn selected_pod(service: &Service) -> Option<&str> {
    service.spec.as_ref()?.selector.as_ref()?.get(LABEL_POD_NAME).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixtures::{pod, report};

    /// Builds a member from words such as `unready 7`, where the number is its applied index.
    fn member(ordinal: u64, words: &str) -> Member {
        let has = |word| words.split(' ').any(|own| own == word);
        let mut report = report(ordinal, if has("leads") { Role::Primary } else { Role::Follower });
        report.ready = has("ready");
        report.fenced = Some(has("fenced"));
        report.applied_index = words.split(' ').find_map(|word| word.parse().ok());
        if has("quarantined") {
            report.state = MemberState::Quarantined;
        }
        let info = PodInfo {
            ready: has("ready"),
            never_ready: has("new"),
            deleting: has("terminating"),
            ..pod("hash")
        };
        Member {
            pod_info: (!has("gone")).then_some(info),
            report: (!has("gone") && !has("silent")).then_some(report),
            ..Member::empty(format!("p{ordinal}"))
        }
    }

    #[test]
    fn survivor_is_selected_only_while_no_pod_is_ready() {
        for (states, previous, expected) in [
            (["gone", "unready 7", "gone"], None, Some("p1")),
            (["unready 9", "unready 7", "silent"], None, Some("p0")),
            (["unready 7", "unready 7", "gone"], Some("p0"), Some("p0")),
            (["ready terminating 9", "unready 7", "gone"], None, Some("p1")),
            (["silent", "gone", "gone"], Some("p0"), Some("p0")),
            (["silent", "unready 7", "gone"], Some("p0"), Some("p1")),
            (["leads 7", "unready 7", "gone"], None, Some("p0")),
            (["silent", "gone", "gone"], None, None),
            (["new 7", "fenced 7", "quarantined 7"], None, None),
            // A member that is cut off from a quorum gets no traffic, even if the operator can reach only that member.
            (["ready silent", "ready silent", "unready 7"], Some("p2"), None),
            (["leads fenced 9", "fenced 9", "unready 7"], None, None),
        ] {
            let members: Vec<Member> = (0..).zip(states).map(|(ordinal, words)| member(ordinal, words)).collect();
            let members: Vec<&Member> = members.iter().collect();
            assert_eq!(choose(&members, previous), expected, "{states:?}");
        }
    }
}
