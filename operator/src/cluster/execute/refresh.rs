//! Makes the kubelet refresh the Secrets that pods have mounted.

use std::time::{Duration, Instant};

use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::json;

use crate::{cluster::observe::Observed, runtime::context::Context};

/// The kubelet refreshes a mounted Secret when its pod changes, and otherwise only every 60 to 90 s.
const ANNOTATION_REFRESH: &str = "kvfleet.dev/tls-refresh";
/// Maximum number of refresh attempts, and the delay between them. One is not enough: the kubelet may see the pod change before the
/// Secret's.
const REFRESH_RETRIES: (u8, Duration) = (3, Duration::from_secs(5));

/// Limits the refresh attempts for one set of files.
#[derive(Default)]
pub struct PodRefresh {
    /// The version of the files, the number of attempts, and the time of the last attempt.
    last: Option<(String, u8, Instant)>,
}

impl PodRefresh {
    /// Annotates `pods`, which have not loaded the files that `version` identifies.
    pub async fn trigger(&mut self, context: &Context, observed: &Observed, version: String, pods: &[&String]) {
        let count = match self.last.as_ref().filter(|(last, ..)| *last == version) {
            _ if pods.is_empty() => return,
            Some((_, count, time)) if *count >= REFRESH_RETRIES.0 || time.elapsed() < REFRESH_RETRIES.1 => return,
            Some((_, count, _)) => count + 1,
            None => 1,
        };
        self.last = Some((version, count, Instant::now()));
        let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace());
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { ANNOTATION_REFRESH: Timestamp::now().to_string() } } }));
        for pod in pods {
            // The annotation only speeds up the refresh, so a failure blocks nothing.
            if let Err(error) = api.patch_metadata(pod, &PatchParams::default(), &patch).await {
                tracing::warn!(pod, %error, "the pod could not be annotated: it gets its files within 90 s");
            }
        }
    }
}
