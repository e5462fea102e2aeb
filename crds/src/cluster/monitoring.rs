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
}
