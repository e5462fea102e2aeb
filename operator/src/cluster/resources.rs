//! Chooses the requests and limits of a member: those of the spec, completed by defaults that fit the namespace's LimitRanges.

use k8s_openapi::api::core::v1::LimitRangeItem;
use kvfleet_crds::{
    KvClusterSpec,
    cluster::{PROCESS_MEMORY_MIB, PodDefaults, Resources},
};

use crate::runtime::limit_ranges::{Bounds, CPU, MEMORY, MIB, quantity, read};

/// The CPU limit in millicores, if a LimitRange requires one and has no default.
const CPU_LIMIT: f64 = 1_000.0;

/// Returns the resources with default requests.
///
/// A CPU request is the member's share of a busy node, and a node that is short of memory first evicts the pods above their request. So
/// the standard requests are those of a member under load.
pub fn with_defaults(spec: &KvClusterSpec, defaults: PodDefaults) -> Resources {
    let cpu = match defaults {
        PodDefaults::Standard => 100.0,
        PodDefaults::Minimal => 20.0,
    };
    let memory = match defaults {
        PodDefaults::Minimal if !spec.storage.is_in_memory() => 64.0 * MIB,
        PodDefaults::Standard | PodDefaults::Minimal => needed_memory(spec),
    };

    let mut resources = spec.resources.clone();
    for (name, amount) in [(CPU, cpu), (MEMORY, memory)] {
        // If only a limit is set, Kubernetes sets the request to the limit.
        if !resources.limits.contains_key(name) {
            resources.requests.entry(name.to_owned()).or_insert_with(|| quantity(name, amount));
        }
    }
    resources
}

/// Returns [`with_defaults`], adjusted to the LimitRanges. An amount in the spec is never changed.
pub fn fitted(spec: &KvClusterSpec, defaults: PodDefaults, ranges: &[LimitRangeItem]) -> Resources {
    let mut resources = with_defaults(spec, defaults);
    for (name, needed_limit) in [(CPU, CPU_LIMIT), (MEMORY, needed_memory(spec))] {
        if spec.resources.limits.contains_key(name) {
            continue;
        }

        let bounds = Bounds::of(ranges, name);
        let limit = match bounds.default_limit {
            // The limits of a running cluster are not raised, because its quota may have no room for that.
            Some(limit) if name == MEMORY && defaults == PodDefaults::Standard => Some(limit.max(needed_limit)),
            Some(limit) => Some(limit),
            None => bounds.requires_limit().then_some(needed_limit),
        };
        let request = read(&resources.requests, name);
        let limit = limit.map(|limit| limit.max(request.unwrap_or_default()));
        bounds.insert(&mut resources, request, limit);
    }
    resources.requests.extend(spec.resources.requests.clone());
    resources
}

/// Returns the bytes that a member without a limit sizes itself for. In-memory data counts toward the pod's memory.
fn needed_memory(spec: &KvClusterSpec) -> f64 {
    let data = spec.storage.size.bytes().ok().filter(|_| spec.storage.is_in_memory());
    data.unwrap_or_default().saturating_add(PROCESS_MEMORY_MIB << 20) as f64
}

#[cfg(test)]
mod tests {
    use PodDefaults::{Minimal, Standard};

    use super::*;
    use crate::cluster::fixtures::cluster;

    #[test]
    fn defaults_fit_the_limit_range_and_the_spec_is_kept() {
        let small_default = "type: Container, default: {cpu: 50m, memory: 128Mi}";
        for (defaults, own, range, expected) in [
            (Standard, "", "type: Container", "100m of none, 512Mi of none"),
            (Minimal, "", "type: Container", "20m of none, 64Mi of none"),
            (Minimal, "", "type: Container, min: {cpu: 50m}", "50m of none, 64Mi of none"),
            (
                Standard,
                "",
                "type: Container, min: {cpu: 250m, memory: 1Gi}",
                "250m of none, 1024Mi of none",
            ),
            (Standard, "", small_default, "100m of 100m, 512Mi of 512Mi"),
            (Minimal, "", small_default, "20m of 50m, 64Mi of 128Mi"),
            (
                Standard,
                "",
                "type: Container, default: {memory: 2Gi}",
                "100m of none, 512Mi of 2048Mi",
            ),
            (
                Standard,
                "",
                "type: Pod, max: {cpu: 500m, memory: 400Mi}",
                "100m of 500m, 400Mi of 400Mi",
            ),
            (
                Standard,
                "",
                "type: Container, maxLimitRequestRatio: {cpu: '4'}",
                "250m of 1000m, 512Mi of none",
            ),
            (
                Standard,
                "requests: {cpu: '2', memory: 1Gi}",
                small_default,
                "2 of 2000m, 1Gi of 1024Mi",
            ),
            (
                Standard,
                "requests: {cpu: 10m}",
                "type: Container, min: {cpu: 50m}",
                "10m of none, 512Mi of none",
            ),
            (
                Standard,
                "limits: {memory: 1Gi}",
                "type: Container, max: {memory: 600Mi}",
                "100m of none, none of 1Gi",
            ),
        ] {
            let spec = cluster(&format!("{{storage: {{size: 1Gi}}, resources: {{{own}}}}}")).spec;
            let resources = fitted(&spec, defaults, &[serde_yaml::from_str(&format!("{{{range}}}")).unwrap()]);
            let described = [CPU, MEMORY].map(|name| {
                let amounts = [&resources.requests, &resources.limits];
                amounts
                    .map(|amounts| amounts.get(name).map_or("none", |amount| &amount.0))
                    .join(" of ")
            });
            assert_eq!(described.join(", "), expected, "{defaults:?} {own} {range}");
        }
    }
}
