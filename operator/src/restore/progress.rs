//! Polls the progress of a running restore at a bounded rate. Each status write triggers a reconcile, which must not poll again at once.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kvfleet_api::backup::RestoreReport;

use crate::kvbackup::poll::{self, PollError};

pub const POLL_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct ProgressPoller {
    last: Option<(Instant, Result<RestoreReport, PollError>)>,
}

impl ProgressPoller {
    /// Returns the pod's report, which is at most [`POLL_INTERVAL`] old.
    pub async fn get(&mut self, pod: &Pod) -> Result<RestoreReport, PollError> {
        if let Some((_, result)) = self.last.as_ref().filter(|(time, _)| time.elapsed() < POLL_INTERVAL) {
            return result.clone();
        }
        let result = poll::status(pod).await;
        self.last = Some((Instant::now(), result.clone()));
        result
    }
}
