//! Chooses the requests and limits of a kvbackup pod.
//!
//! It has a limit wherever the members have one, because a ResourceQuota or a policy may require that of every pod. The amounts are
//! those that kvbackup needs, adjusted to the namespace's LimitRanges.

use kvfleet_crds::cluster::Resources;

use super::workload::{Component, Workload};
use crate::runtime::limit_ranges::{Bounds, CPU, EPHEMERAL_STORAGE, MEMORY, MIB, quantity, read};

/// The memory limit that suffices for one shard.
const BASE_MEMORY: f64 = 512.0 * MIB;
/// The memory of loading one large tenant. A restore loads one on each shard at once.
const LOAD_MEMORY: f64 = 32.0 * MIB;

/// The needs of kvbackup for one resource, in millicores or bytes.
struct Need {
    name: &'static str,
    request: Option<f64>,
    /// The bounds of a limit that is taken from the members. `None` if their limit says nothing about kvbackup.
    limit: Option<(f64, f64)>,
    /// The mover streams its copies, so its needs do not grow with the members' size.
    mover_max: f64,
}

const NEEDS: [Need; 3] = [
    Need {
        name: CPU,
        request: Some(20.0),
        limit: Some((0.0, 1_000.0)),
        mover_max: 500.0,
    },
    Need {
        name: MEMORY,
        request: Some(64.0 * MIB),
        limit: Some((BASE_MEMORY, 1_024.0 * MIB)),
        mover_max: 512.0 * MIB,
    },
    Need {
        name: EPHEMERAL_STORAGE,
        request: None,
        limit: None,
        mover_max: 1_024.0 * MIB,
    },
];

/// Returns the resources of the container `kvbackup`.
pub fn of_kvbackup(workload: &Workload) -> Resources {
    if workload.settings.resources != Resources::default() {
        return with_default_requests(&workload.settings.resources);
    }
    let mut resources = Resources::default();
    for need in &NEEDS {
        let allowance = Allowance::of(workload, need.name);
        let (request, limit) = if workload.component == Component::Move {
            let capped = |amount: f64| amount.min(need.mover_max);
            (
                allowance.member_request.map(capped).or(need.request),
                allowance.member_limit.map(capped),
            )
        } else {
            let inherited = allowance
                .member_limit
                .zip(need.limit)
                .map(|(limit, (low, high))| limit.clamp(low, high));
            let limit = allowance.bounds.default_limit.or(inherited);
            match (workload.component, need.name) {
                (Component::Restore, MEMORY) => (need.request, limit.map(|limit| for_all_shards(limit, workload.cluster.spec.shards))),
                _ => (need.request, limit),
            }
        };
        allowance.insert(&mut resources, request, limit);
    }
    resources
}

/// Raises a memory limit by the loads of the shards after the first, unless it already covers them.
fn for_all_shards(limit: f64, shards: i32) -> f64 {
    limit.max(limit.min(BASE_MEMORY) + f64::from(shards - 1) * LOAD_MEMORY)
}

/// Returns the resources of a drill's scratch member: those of a member, unless the pod would exceed its maximum.
pub fn of_scratch_member(workload: &Workload) -> Resources {
    let mut resources = with_default_requests(&workload.cluster.spec.resources);
    for need in &NEEDS {
        let allowance = Allowance::of(workload, need.name);
        if allowance.share.is_some() {
            allowance.insert(&mut resources, allowance.member_request.or(need.request), allowance.member_limit);
        }
    }
    resources
}

/// If only a limit is set, Kubernetes uses it as the request.
fn with_default_requests(requested: &Resources) -> Resources {
    let mut resources = requested.clone();
    for need in NEEDS.iter().filter(|need| !requested.limits.contains_key(need.name)) {
        if let Some(request) = need.request {
            resources
                .requests
                .entry(need.name.to_owned())
                .or_insert_with(|| quantity(need.name, request));
        }
    }
    resources
}

/// The amounts of one resource that the members have and that the LimitRanges allow, in millicores or bytes.
struct Allowance {
    bounds: Bounds,
    member_request: Option<f64>,
    member_limit: Option<f64>,
    /// A container's part of the maximum of a pod.
    share: Option<f64>,
}

impl Allowance {
    fn of(workload: &Workload, name: &'static str) -> Self {
        let bounds = Bounds::of(workload.limit_ranges, name);
        let members = &workload.cluster.spec.resources;
        let member_limit = read(&members.limits, name).or(bounds.default_limit);
        let containers = if workload.component == Component::Drill { 2.0 } else { 1.0 };
        // The size of injected sidecars is unknown, but they fit beside a member. Above that size, a third of the pod is left for them.
        let share = member_limit
            .zip(bounds.pod_max)
            .map(|(member, max)| (member.max(max * 2.0 / 3.0) / containers).floor());
        Allowance {
            bounds,
            member_request: read(&members.requests, name).or_else(|| read(&members.limits, name)),
            member_limit,
            share,
        }
    }

    /// Sets the allowed amounts that are closest to `request` and `limit`.
    fn insert(&self, resources: &mut Resources, request: Option<f64>, limit: Option<f64>) {
        let required = self.member_limit.filter(|_| self.bounds.requires_limit());
        let limit = limit.or(required).map(|limit| limit.min(self.share.unwrap_or(limit)));
        self.bounds.insert(resources, request, limit);
    }
}
