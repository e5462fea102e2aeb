//! The cluster and the deadline that all requests for a bundle share.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::{
    connect::Kubernetes,
    error::{Error, Result},
};

pub struct Collector<'a> {
    pub kubernetes: &'a Kubernetes,
    /// A KvCluster in the client's namespace.
    pub cluster: &'a str,
    pub request_timeout: Duration,
    pub deadline: Instant,
}

impl Collector<'_> {
    pub async fn within_deadline<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let late = |_| Err(Error::unavailable("it did not arrive in time; raise --timeout"));
        timeout_at(self.deadline, Box::pin(request)).await.unwrap_or_else(late)
    }
}
