//! Predicts whether Kubernetes would reject the pod that replaces a running member, so that the member is not stopped.
//!
//! A dry run would need the permission to create pods. Instead, the template is compared with its PriorityClass, and with the namespace's
//! LimitRanges and ResourceQuotas. A rule that the operator may not read is skipped, and so is whatever a webhook could change. A rollout
//! then stops at its first pod.

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{LimitRangeItem, Pod, PodSpec, ResourceQuota, ScopedResourceSelectorRequirement},
    scheduling::v1::PriorityClass,
};
use kube::{Api, ResourceExt, api::ListParams, core::Selector};
use kvfleet_crds::names::NODE_APPLICATION;

use super::Observed;
use crate::{
    error::Error,
    runtime::{
        context::Context,
        limit_ranges::{Amounts, Bounds, CPU, EPHEMERAL_STORAGE, MEMORY, parse, quantity, read},
    },
};

const RESOURCES: [&str; 3] = [CPU, MEMORY, EPHEMERAL_STORAGE];

/// Returns the reason why `pods` could not be recreated, one at a time, from the template of `set`, and the remedy.
pub async fn rejection(context: &Context, observed: &Observed, set: &StatefulSet, pods: &[&str]) -> Result<Option<String>, Error> {
    let Some(template) = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref()) else {
        return Ok(None);
    };

    if let Some(class) = &template.priority_class_name {
        let found = Api::<PriorityClass>::all(context.client.clone()).get_metadata_opt(class).await;
        if let Some(None) = if_permitted(found, format!("read PriorityClass {class}"))? {
            return Ok(Some(format!(
                "the PriorityClass {class} does not exist: create it, or name another in spec.priorityClassName"
            )));
        }
    }

    let namespace = observed.namespace();
    let ranges = &observed.infra.limit_ranges;
    let quotas = Api::<ResourceQuota>::namespaced(context.client.clone(), &namespace)
        .list(&ListParams::default())
        .await;
    let quotas = if_permitted(quotas, format!("list the ResourceQuotas of {namespace}"))?;
    let quotas = quotas.map(|quotas| quotas.items).unwrap_or_default();
    if quotas.is_empty() && ranges.is_empty() {
        return Ok(None);
    }

    // The cache drops the resources of pods.
    let own = ListParams::default().labels_from(&Selector::from_iter(observed.names().shard_labels(observed.shard)));
    let live = Api::<Pod>::namespaced(context.client.clone(), &namespace).list(&own).await;
    let live = live.map_err(Error::kubernetes("list the members' pods"))?;
    let spec_of = |name: &&str| live.iter().find(|pod| pod.name_any() == *name)?.spec.as_ref();
    let replaced: Vec<Option<&PodSpec>> = pods.iter().map(spec_of).collect();
    Ok(violation(&replaced, template, ranges, &quotas))
}

/// Returns `None` if the operator's role lacks the permission.
fn if_permitted<T>(result: kube::Result<T>, action: String) -> Result<Option<T>, Error> {
    match result.map_err(Error::kubernetes(action)) {
        Err(error) if error.is_rbac_denied() => Ok(None),
        result => result.map(Some),
    }
}

/// The request and the limit of one resource, in millicores or bytes.
#[derive(Clone, Copy)]
struct Demand {
    request: Option<f64>,
    limit: Option<f64>,
}

impl Demand {
    fn of(pod: &PodSpec, name: &str) -> Self {
        let member = pod.containers.iter().find(|container| container.name == NODE_APPLICATION);
        let resources = member.and_then(|member| member.resources.as_ref());
        let limit = resources.and_then(|resources| read(resources.limits.as_ref()?, name));
        let request = resources.and_then(|resources| parse(name, resources.requests.as_ref()?.get(name)?));
        Demand {
            request: request.or(limit),
            limit,
        }
    }

    /// Fills in the defaults of the LimitRanges. A webhook may supply any other amount that the running pod has.
    fn admitted(self, bounds: &Bounds, running: Demand) -> Self {
        Demand {
            request: self.request.or(bounds.default_request).or(running.request),
            limit: self.limit.or(bounds.default_limit).or(running.limit),
        }
    }
}

/// Returns the first rule that forbids pods of `template` in place of `replaced`. An entry is `None` if its pod is missing.
fn violation(replaced: &[Option<&PodSpec>], template: &PodSpec, ranges: &[LimitRangeItem], quotas: &[ResourceQuota]) -> Option<String> {
    let running = replaced.iter().flatten().next()?;
    // Admission gives a pod without a class the default one.
    let class = template.priority_class_name.as_ref().or(running.priority_class_name.as_ref());
    RESOURCES.into_iter().find_map(|name| {
        let new = Demand::of(template, name).admitted(&Bounds::of(ranges, name), Demand::of(running, name));
        if let Some(rule) = ranges.iter().find_map(|range| broken_rule(range, name, new)) {
            return Some(format!("a LimitRange {rule}: change spec.resources or the LimitRange"));
        }

        quotas.iter().filter(|quota| covers(quota, class)).find_map(|quota| {
            let counted = replaced
                .iter()
                .map(|pod| pod.filter(|pod| covers(quota, pod.priority_class_name.as_ref())));
            let old: Vec<Option<Demand>> = counted.map(|pod| Some(Demand::of(pod?, name))).collect();
            let excess = excess(quota, name, &old, new)?;
            Some(format!(
                "the ResourceQuota {} {excess}: change spec.resources or the quota",
                quota.name_any()
            ))
        })
    })
}

/// Sidecars count toward the rules of a pod. They can meet its minimum and change its ratio, so only its maximum is compared.
fn broken_rule(range: &LimitRangeItem, name: &'static str, demand: Demand) -> Option<String> {
    let bounds = Bounds::of(std::slice::from_ref(range), name);
    let is_container = range.type_ == "Container";
    let request = demand.request.unwrap_or_default();
    let limit = demand.limit.unwrap_or(f64::INFINITY);
    let text = |amount| quantity(name, amount).0;
    if let Some(max) = bounds.max.filter(|max| limit.max(request) > *max) {
        return Some(format!("requires a {name} request and limit of at most {}", text(max)));
    }
    if let Some(min) = bounds.min.filter(|min| is_container && request < *min) {
        return Some(format!("requires a {name} request of at least {}", text(min)));
    }
    let ratio = bounds.max_ratio.filter(|ratio| is_container && limit > (request * ratio).ceil())?;
    Some(format!("requires a {name} limit of at most {ratio} times the request"))
}

/// Describes how the new pods exceed the quota. `old` has the pods that they replace, or `None` for one that the quota does not count.
fn excess(quota: &ResourceQuota, name: &str, old: &[Option<Demand>], new: Demand) -> Option<String> {
    let status = quota.status.as_ref()?;
    let get = |amounts: &Option<Amounts>, key: &str, unit: &str| parse(unit, amounts.as_ref()?.get(key)?);

    for key in ["pods", "count/pods"] {
        let needed = get(&status.used, key, key).unwrap_or_default() + old.iter().filter(|old| old.is_none()).count() as f64;
        if let Some(hard) = get(&status.hard, key, key).filter(|hard| needed > *hard) {
            return Some(format!("allows {hard} pods, but {needed} are needed"));
        }
    }

    let request: fn(Demand) -> Option<f64> = |demand| demand.request;
    let limit: fn(Demand) -> Option<f64> = |demand| demand.limit;
    for (key, amount_of) in [
        (name.to_owned(), request),
        (format!("requests.{name}"), request),
        (format!("limits.{name}"), limit),
    ] {
        let Some(hard) = get(&status.hard, &key, name) else { continue };
        let added = match amount_of(new) {
            Some(added) => added,
            None if name == EPHEMERAL_STORAGE => continue,
            None => return Some(format!("requires {key} of every container")),
        };

        // The usage peaks after the last replacement if the pods grow, and after the first if they shrink.
        let changes = || old.iter().map(|old| added - old.and_then(amount_of).unwrap_or_default());
        let peak = changes().fold(changes().sum::<f64>(), f64::max);
        let needed = get(&status.used, &key, name).unwrap_or_default() + peak;
        if added > 0.0 && needed > hard {
            let [hard, needed] = [hard, needed].map(|amount| quantity(name, amount).0);
            return Some(format!("allows {hard} of {key}, but {needed} are needed"));
        }
    }
    None
}

/// Whether the quota counts a member with this PriorityClass.
fn covers(quota: &ResourceQuota, class: Option<&String>) -> bool {
    let Some(spec) = &quota.spec else { return false };
    let matches = |scope: &str, operator: &str, values: &[String]| match (scope, operator) {
        ("NotTerminating" | "NotBestEffort", _) => true,
        ("PriorityClass", "Exists") => class.is_some(),
        ("PriorityClass", "DoesNotExist") => class.is_none(),
        ("PriorityClass", "In") => class.is_some_and(|class| values.contains(class)),
        ("PriorityClass", "NotIn") => class.is_none_or(|class| !values.contains(class)),
        _ => false,
    };
    let selects =
        |rule: &ScopedResourceSelectorRequirement| matches(&rule.scope_name, &rule.operator, rule.values.as_deref().unwrap_or_default());
    let mut rules = spec
        .scope_selector
        .iter()
        .flat_map(|selector| selector.match_expressions.iter().flatten());
    spec.scopes.iter().flatten().all(|scope| matches(scope, "Exists", &[])) && rules.all(selects)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(resources: &str) -> PodSpec {
        serde_yaml::from_str(&format!("{{containers: [{{name: kvnode, resources: {{{resources}}}}}]}}")).unwrap()
    }

    fn assert_violation(found: Option<String>, expected: Option<&str>, case: &str) {
        assert_eq!(found.is_some(), expected.is_some(), "{case}: {found:?}");
        assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()), "{case}");
    }

    #[test]
    fn replacement_must_fit_the_limit_range() {
        let running = pod("requests: {cpu: 100m}");
        for (new, range, expected) in [
            ("requests: {cpu: 100m}", "type: Container, min: {cpu: 100m}", None),
            ("requests: {cpu: 100m}", "type: Container, min: {cpu: 101m}", Some("at least 101m")),
            ("requests: {cpu: 100m}", "type: Pod, min: {cpu: 101m}", None),
            ("limits: {memory: 1Gi}", "type: Pod, max: {memory: 1Gi}", None),
            ("limits: {memory: 1025Mi}", "type: Pod, max: {memory: 1Gi}", Some("at most 1024Mi")),
            ("", "type: Pod, max: {ephemeral-storage: 1Gi}", Some("ephemeral-storage")),
            (
                "",
                "type: Container, max: {ephemeral-storage: 1Gi}, default: {ephemeral-storage: 1Gi}",
                None,
            ),
            (
                "requests: {cpu: 250m}, limits: {cpu: '1'}",
                "type: Container, maxLimitRequestRatio: {cpu: '4'}",
                None,
            ),
            (
                "requests: {cpu: 249m}, limits: {cpu: '1'}",
                "type: Container, maxLimitRequestRatio: {cpu: '4'}",
                Some("4 times"),
            ),
        ] {
            let ranges = [serde_yaml::from_str(&format!("{{{range}}}")).unwrap()];
            assert_violation(violation(&[Some(&running)], &pod(new), &ranges, &[]), expected, range);
        }
    }

    #[test]
    fn every_replacement_must_fit_the_quota() {
        let running = pod("requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 1Gi}");
        let used = "pods: '3', cpu: 300m, requests.cpu: 300m, limits.memory: 3Gi";
        let of_class = |operator| format!("scopeSelector: {{matchExpressions: [{{scopeName: PriorityClass, operator: {operator}}}]}}");
        for (cpu, hard, scope, expected) in [
            ("100m", used, "", None),
            ("200m", "requests.cpu: 600m", "", None),
            ("50m", "requests.cpu: 250m", "", None),
            ("50m", "requests.cpu: 249m", "", Some("but 250m")),
            ("201m", "requests.cpu: 600m", "", Some("allows 600m of requests.cpu, but 603m")),
            ("100m", "cpu: 299m", "", Some("allows 299m of cpu")),
            ("100m", "pods: '2'", "", Some("allows 2 pods")),
            ("100m", "limits.cpu: '8'", "", Some("requires limits.cpu")),
            ("100m", "limits.ephemeral-storage: 1Gi", "", None),
            ("100m", "pods: '0'", "scopes: [Terminating]", None),
            ("100m", "pods: '0'", "scopes: [NotBestEffort]", Some("allows 0 pods")),
            ("100m", "pods: '0'", &of_class("Exists"), None),
            ("100m", "pods: '0'", &of_class("DoesNotExist"), Some("allows 0 pods")),
        ] {
            let quota = format!("{{metadata: {{name: team}}, spec: {{{scope}}}, status: {{hard: {{{hard}}}, used: {{{used}}}}}}}");
            let new = pod(&format!("requests: {{cpu: {cpu}, memory: 512Mi}}"));
            assert_violation(
                violation(&[Some(&running); 3], &new, &[], &[serde_yaml::from_str(&quota).unwrap()]),
                expected,
                &quota,
            );
        }
    }
}
