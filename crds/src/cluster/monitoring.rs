//! `spec.monitoring`: collection of the members' metrics.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Collection of the members' metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// Whether to create a PodMonitor. Requires the Prometheus Operator. Default false.
    ///
    /// A Prometheus in another namespace must be listed in `networkPolicy.metricsFrom`.
    #[serde(default)]
    pub pod_monitor: bool,

    /// The number of busiest tenants for which each member exports request metrics, from 0 to 100. Default 0, which turns them off.
    ///
    /// The other tenants share the label `tenant="_other"`. Each tenant adds 23 time series per member, and its name is visible to anyone
    /// who can reach the metrics port. A change restarts the members, one at a time.
    #[serde(default)]
    #[schemars(range(max = 100))]
    pub tenant_metrics: u32,
}
