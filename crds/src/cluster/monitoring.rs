//! How the members' metrics are collected.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the members' metrics are collected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// Whether a PodMonitor is made, which needs the Prometheus Operator. Default false.
    ///
    /// A Prometheus in another namespace must be named in `networkPolicy.metricsFrom`.
    #[serde(default)]
    pub pod_monitor: bool,
}
