//! Chooses the requests and limits of a kvbackup pod.
//!
//! It has a limit wherever the members have one, because a ResourceQuota or a policy may require that of every pod. The amounts are
//! those that kvbackup needs, adjusted to the namespace's LimitRanges.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{LimitRange, LimitRangeItem},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::{Api, api::ListParams};
use kvfleet_crds::cluster::Resources;
use serde_json::json;

use super::workload::{Component, Workload};
use crate::{
    error::Error,
    runtime::{apply::quantity::amount, context::Context},
};

const MIB: f64 = 1_048_576.0;
const CPU: &str = "cpu";
const MEMORY: &str = "memory";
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
        name: "ephemeral-storage",
        request: None,
        limit: None,
        mover_max: 1_024.0 * MIB,
    },
];

/// Lists the namespace's limits for containers and pods. Returns none if the operator's role lacks the permission.
pub async fn limit_ranges(context: &Context, namespace: &str) -> Result<Vec<LimitRangeItem>, Error> {
    let api = Api::<LimitRange>::namespaced(context.client.clone(), namespace);
    let listed = Box::pin(api.list(&ListParams::default().match_any())).await;
    match listed.map_err(Error::kubernetes(format!("list the LimitRanges of {namespace}"))) {
        Ok(ranges) => Ok(ranges
            .into_iter()
            .filter_map(|range| range.spec)
            .flat_map(|spec| spec.limits)
            .collect()),
        Err(error) if error.is_rbac_denied() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Returns the resources of the container `kvbackup`.
pub fn of_kvbackup(workload: &Workload) -> Resources {
    if workload.settings.resources != Resources::default() {
        return with_default_requests(&workload.settings.resources);
    }
    let mut resources = Resources::default();
    for need in &NEEDS {
        let bounds = Bounds::of(workload, need.name);
        let (request, limit) = if workload.component == Component::Move {
            let capped = |amount: f64| amount.min(need.mover_max);
            (bounds.member_request.map(capped).or(need.request), bounds.member_limit.map(capped))
        } else {
            let inherited = bounds
                .member_limit
                .zip(need.limit)
                .map(|(limit, (low, high))| limit.clamp(low, high));
            let limit = bounds.default_limit.or(inherited);
            match (workload.component, need.name) {
                (Component::Restore, MEMORY) => (need.request, limit.map(|limit| for_all_shards(limit, workload.cluster.spec.shards))),
                _ => (need.request, limit),
            }
        };
        bounds.insert(&mut resources, request, limit);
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
        let bounds = Bounds::of(workload, need.name);
        if bounds.share.is_some() {
            bounds.insert(&mut resources, bounds.member_request.or(need.request), bounds.member_limit);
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
struct Bounds {
    name: &'static str,
    member_request: Option<f64>,
    member_limit: Option<f64>,
    default_limit: Option<f64>,
    min: Option<f64>,
    max: Option<f64>,
    max_ratio: Option<f64>,
    /// A container's part of the maximum of a pod.
    share: Option<f64>,
}

type Amounts = BTreeMap<String, Quantity>;

impl Bounds {
    fn of(workload: &Workload, name: &'static str) -> Self {
        // A limit of 0 means none.
        let number = |amounts: &Amounts| amount(&json!(amounts.get(name)?)).filter(|number| *number > 0.0);
        let read = |amounts: &Amounts| number(amounts).map(|number| if name == CPU { number * 1_000.0 } else { number }.round());
        let members = &workload.cluster.spec.resources;
        let ranges = || workload.limit_ranges.iter();
        let default_limit = ranges().find_map(|range| read(range.default.as_ref()?));
        let member_limit = read(&members.limits).or(default_limit);
        let of_pods = ranges().filter(|range| range.type_ == "Pod");
        let pod_max = of_pods.filter_map(|range| read(range.max.as_ref()?)).reduce(f64::min);
        let containers = if workload.component == Component::Drill { 2.0 } else { 1.0 };
        // The size of injected sidecars is unknown, but they fit beside a member. Above that size, a third of the pod is left for them.
        let share = member_limit
            .zip(pod_max)
            .map(|(member, max)| (member.max(max * 2.0 / 3.0) / containers).floor());
        Bounds {
            name,
            member_request: read(&members.requests).or_else(|| read(&members.limits)),
            member_limit,
            default_limit,
            min: ranges().filter_map(|range| read(range.min.as_ref()?)).reduce(f64::max),
            max: ranges().filter_map(|range| read(range.max.as_ref()?)).reduce(f64::min),
            max_ratio: ranges()
                .filter_map(|range| number(range.max_limit_request_ratio.as_ref()?))
                .reduce(f64::min),
            share,
        }
    }

    /// Sets the allowed amounts that are closest to `request` and `limit`.
    fn insert(&self, resources: &mut Resources, request: Option<f64>, limit: Option<f64>) {
        let required = self.max.or(self.max_ratio).and(self.member_limit);
        let ceilings = [self.max, self.share].into_iter().flatten();
        let limit = limit
            .or(required)
            .map(|limit| ceilings.fold(limit, f64::min).max(self.min.unwrap_or_default()));
        let for_ratio = limit.zip(self.max_ratio).map(|(limit, ratio)| (limit / ratio).ceil());
        let request = [request, self.min, for_ratio].into_iter().flatten().reduce(f64::max);
        // The LimitRange supplies both defaults. With only a limit, Kubernetes would request all of it.
        if request.is_none() && limit == self.default_limit {
            return;
        }
        let request = request.map(|request| request.min(limit.unwrap_or(request)));
        let entry = |amount| (self.name.to_owned(), quantity(self.name, amount));
        resources.requests.extend(request.map(entry));
        resources.limits.extend(limit.map(entry));
    }
}

fn quantity(name: &str, amount: f64) -> Quantity {
    Quantity(match name {
        CPU => format!("{amount}m"),
        _ if amount % MIB == 0.0 => format!("{}Mi", amount / MIB),
        _ => amount.to_string(),
    })
}
