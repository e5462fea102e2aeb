//! Reads the LimitRanges of a namespace, and fits a container's resources to them. Amounts are in millicores or bytes.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{LimitRange, LimitRangeItem},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::{Api, api::ListParams};
use kvfleet_crds::cluster::Resources;
use serde_json::json;

use super::{apply::quantity::amount, context::Context};
use crate::error::Error;

pub const MIB: f64 = 1_048_576.0;
pub const CPU: &str = "cpu";
pub const MEMORY: &str = "memory";
pub const EPHEMERAL_STORAGE: &str = "ephemeral-storage";

pub type Amounts = BTreeMap<String, Quantity>;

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

/// The amounts of one resource that the LimitRanges allow.
pub struct Bounds {
    name: &'static str,
    /// The request of a container that has neither a request nor a limit.
    pub default_request: Option<f64>,
    /// The limit of a container that has none.
    pub default_limit: Option<f64>,
    pub min: Option<f64>,
    pub max: Option<f64>,
    pub max_ratio: Option<f64>,
    /// The maximum of a whole pod. `max` includes it.
    pub pod_max: Option<f64>,
}

impl Bounds {
    pub fn of(ranges: &[LimitRangeItem], name: &'static str) -> Self {
        let max_of = |range: &LimitRangeItem| read(range.max.as_ref()?, name);
        let ratio_of = |range: &LimitRangeItem| amount(&json!(range.max_limit_request_ratio.as_ref()?.get(name)?));
        let of_pods = ranges.iter().filter(|range| range.type_ == "Pod");
        Bounds {
            name,
            default_request: ranges.iter().find_map(|range| read(range.default_request.as_ref()?, name)),
            default_limit: ranges.iter().find_map(|range| read(range.default.as_ref()?, name)),
            min: ranges.iter().filter_map(|range| read(range.min.as_ref()?, name)).reduce(f64::max),
            max: ranges.iter().filter_map(max_of).reduce(f64::min),
            max_ratio: ranges.iter().filter_map(ratio_of).reduce(f64::min),
            pod_max: of_pods.filter_map(max_of).reduce(f64::min),
        }
    }

    /// Whether a container without a limit is rejected, unless it gets `default_limit`.
    pub fn requires_limit(&self) -> bool {
        self.max.is_some() || self.max_ratio.is_some()
    }

    /// Sets the allowed amounts that are closest to `request` and `limit`.
    pub fn insert(&self, resources: &mut Resources, request: Option<f64>, limit: Option<f64>) {
        let limit = limit.map(|limit| limit.min(self.max.unwrap_or(limit)).max(self.min.unwrap_or_default()));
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

/// Returns the amount of one resource. A limit of 0 means none.
pub fn read(amounts: &Amounts, name: &str) -> Option<f64> {
    parse(name, amounts.get(name)?).filter(|number| *number > 0.0)
}

pub fn parse(name: &str, quantity: &Quantity) -> Option<f64> {
    let number = amount(&json!(quantity))?;
    Some(if name == CPU { number * 1_000.0 } else { number }.round())
}

pub fn quantity(name: &str, amount: f64) -> Quantity {
    Quantity(match name {
        CPU => format!("{amount}m"),
        _ if amount % MIB == 0.0 => format!("{}Mi", amount / MIB),
        _ => amount.to_string(),
    })
}
