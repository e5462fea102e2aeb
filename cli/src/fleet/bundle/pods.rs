//! Fetches the logs and metrics of kvfleet's containers. Those of other containers may hold anything, and are not requested.

use futures::{AsyncReadExt, FutureExt, future::join_all};
use k8s_openapi::api::core::v1::{Container, Pod};
use kube::{ResourceExt, api::LogParams};

use super::{archive::Entry, collector::Collector, redact::OWN_CONTAINERS};
use crate::{
    connect::{ApiCall, Scope},
    error::Error,
    metrics::PodMetrics,
};

/// A log is cut to its newest lines.
const MAX_LOG_LINES: i64 = 20_000;
const MAX_LOG_BYTES: usize = 4 << 20;

pub async fn collect(collector: &Collector<'_>, folder: &str, pod: &Pod) -> Vec<Entry> {
    let containers = pod
        .spec
        .iter()
        .flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
    let mut requests = Vec::new();
    for container in containers.filter(|container| OWN_CONTAINERS.contains(&container.name.as_str())) {
        let path = |suffix: &str| format!("{folder}/{}/{}.{suffix}", pod.name_any(), container.name);
        let params = LogParams {
            container: Some(container.name.clone()),
            tail_lines: Some(MAX_LOG_LINES),
            ..LogParams::default()
        };
        if has_restarted(pod, container) {
            let params = LogParams {
                previous: true,
                ..params.clone()
            };
            requests.push(log(collector, pod, params, path("previous.log")).boxed());
        }
        requests.push(log(collector, pod, params, path("log")).boxed());
        let port = container
            .ports
            .iter()
            .flatten()
            .find(|port| port.name.as_deref() == Some("metrics"));
        if let Some(port) = port.and_then(|port| u16::try_from(port.container_port).ok()) {
            requests.push(metrics(collector, pod, port, path("metrics")).boxed());
        }
    }
    join_all(requests).await
}

fn has_restarted(pod: &Pod, container: &Container) -> bool {
    let lists = pod
        .status
        .iter()
        .flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists
        .flatten()
        .flatten()
        .any(|status| status.name == container.name && status.restart_count > 0)
}

async fn metrics(collector: &Collector<'_>, pod: &Pod, port: u16, path: String) -> Entry {
    let namespace = pod.namespace().unwrap_or_default();
    let name = pod.name_any();
    let scrape = async {
        PodMetrics::open(collector.kubernetes, &namespace, &name, port)
            .await?
            .text(collector.request_timeout)
            .await
    };
    Entry::text(path, collector.within_deadline(scrape).await)
}

async fn log(collector: &Collector<'_>, pod: &Pod, params: LogParams, path: String) -> Entry {
    if pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none()) {
        return Entry::text(path, Err(Error::unavailable("the pod is not scheduled")));
    }
    let kubernetes = collector.kubernetes;
    let namespace = pod.namespace().unwrap_or_default();
    let name = pod.name_any();
    let scope = Scope::Namespace(&namespace);
    let call = ApiCall::new::<Pod>("get", scope).subresource("log").named(&name);
    let read = async {
        let mut stream = Box::pin(kubernetes.api::<Pod>(scope).log_stream(&name, &params).await?);
        let mut tail = Tail::default();
        let mut chunk = vec![0; 64 << 10];
        loop {
            match stream.read(&mut chunk).await.map_err(kube::Error::ReadEvents)? {
                0 => return Ok(tail.into_text()),
                length => tail.push(chunk.get(..length).unwrap_or_default()),
            }
        }
    };
    let text = collector.within_deadline(kubernetes.call(&call, read)).await;
    // The API server has responded to other requests, and relays this one.
    let text = text.map_err(|error| {
        if error.message.contains("no response from the API server") {
            Error::unavailable("the pod's node did not send it within --request-timeout")
        } else {
            error
        }
    });
    Entry::text(path, text)
}

/// The last [`MAX_LOG_BYTES`] of a stream.
#[derive(Default)]
struct Tail {
    bytes: std::collections::VecDeque<u8>,
    is_cut: bool,
}

impl Tail {
    fn push(&mut self, chunk: &[u8]) {
        self.bytes.extend(chunk);
        let excess = self.bytes.len().saturating_sub(MAX_LOG_BYTES);
        self.bytes.drain(..excess);
        self.is_cut |= excess > 0;
    }

    fn into_text(mut self) -> String {
        let text = String::from_utf8_lossy(self.bytes.make_contiguous());
        if self.is_cut {
            // The rest of a line could start inside a credential, which would no longer be recognised.
            format!("[earlier lines are omitted]\n{}", text.split_once('\n').unwrap_or_default().1)
        } else {
            text.into_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_log_keeps_its_newest_whole_lines() {
        let mut tail = Tail::default();
        for line in 0..5_000 {
            tail.push(format!("line {line:01000}\n").as_bytes());
        }
        let text = tail.into_text();
        assert!(text.len() <= MAX_LOG_BYTES + 100 && text.ends_with("04999\n"));
        assert!(text.starts_with("[earlier lines are omitted]\nline 0"));
    }
}
