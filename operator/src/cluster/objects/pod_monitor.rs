//! Builds the PodMonitor, which makes the Prometheus Operator scrape every member, ready or not.

use k8s_openapi::{NamespaceResourceScope, Resource, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kvfleet_crds::names::{LABEL_INSTANCE, LABEL_SHARD};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::metadata::{matching, metadata};
use crate::cluster::validate::Validated;

/// The Prometheus Operator's PodMonitor. Its spec is untyped, because it is only written here.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitor {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
    #[serde(default)]
    spec: Value,
}

impl Resource for PodMonitor {
    const API_VERSION: &'static str = "monitoring.coreos.com/v1";
    const GROUP: &'static str = "monitoring.coreos.com";
    const KIND: &'static str = "PodMonitor";
    const VERSION: &'static str = "v1";
    const URL_PATH_SEGMENT: &'static str = "podmonitors";
    type Scope = NamespaceResourceScope;
}

impl k8s_openapi::Metadata for PodMonitor {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

pub fn build(validated: &Validated) -> Option<PodMonitor> {
    let names = &validated.names;
    validated.spec.monitoring.pod_monitor.then(|| PodMonitor {
        api_version: PodMonitor::API_VERSION.to_owned(),
        kind: PodMonitor::KIND.to_owned(),
        metadata: metadata(validated, names.pod_monitor(), names.labels()),
        spec: json!({
            "selector": matching(names.selector()),
            "podTargetLabels": [LABEL_INSTANCE, LABEL_SHARD],
            "podMetricsEndpoints": [{
                "port": "metrics",
                // This metric's labels change with every write, so each scrape would start a new time series.
                "metricRelabelings": [{ "action": "drop", "sourceLabels": ["__name__"], "regex": "kvfleet_state_digest_info" }],
            }],
        }),
    })
}
