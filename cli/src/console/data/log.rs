//! The newest lines of a member's log. It is polled, because a followed stream is silent also when its node hangs.

use std::{collections::VecDeque, fmt, io, time::Duration};

use futures::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};
use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::api::LogParams;
use kvfleet_crds::names::NODE_APPLICATION;
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::cache::Data;
use crate::{
    connect::{ApiCall, Kubernetes, Scope},
    console::{route::Container, source::Loaded},
};

pub const MAX_LOG_LINES: usize = 500;
const MAX_LINE_BYTES: u64 = 4 << 10;
const INTERVAL: Duration = Duration::from_secs(2);

/// A line that is not JSON, such as that of a panic, has only a message.
#[derive(Default, Hash)]
pub struct LogLine {
    pub time: Option<Timestamp>,
    pub level: Option<String>,
    pub message: String,
    pub fields: Vec<(String, String)>,
}

impl Data {
    /// Returns the lines, newest first.
    pub fn log(&self, kubernetes: &Kubernetes, namespace: &str, pod: &str, container: Container) -> Loaded<VecDeque<LogLine>> {
        let kubernetes = kubernetes.clone();
        let namespace = namespace.to_owned();
        let pod = pod.to_owned();
        let key = format!("{namespace}/{pod} {container:?}");
        self.sources.read(key, |publisher| async move {
            let scope = Scope::Namespace(&namespace);
            let api = kubernetes.api::<Pod>(scope);
            let call = ApiCall::new::<Pod>("get", scope).subresource("log").named(&pod);
            let params = LogParams {
                container: Some(NODE_APPLICATION.to_owned()),
                previous: container == Container::Previous,
                tail_lines: Some(MAX_LOG_LINES as i64),
                ..LogParams::default()
            };
            loop {
                let read = Box::pin(async {
                    let stream = Box::pin(api.log_stream(&pod, &params).await?);
                    read_lines(stream).await.map_err(kube::Error::ReadEvents)
                });
                publisher.refresh(kubernetes.call(&call, read)).await;
                tokio::time::sleep(INTERVAL).await;
            }
        })
    }
}

async fn read_lines(mut stream: impl AsyncBufRead + Unpin) -> io::Result<VecDeque<LogLine>> {
    let mut lines = VecDeque::new();
    let mut part = Vec::new();
    let mut starts_line = true;
    while (&mut stream).take(MAX_LINE_BYTES).read_until(b'\n', &mut part).await? > 0 {
        let is_cut = part.len() as u64 == MAX_LINE_BYTES && !part.ends_with(b"\n");
        if starts_line {
            let text = String::from_utf8_lossy(&part) + if is_cut { " [truncated]" } else { "" };
            lines.push_front(LogLine::parse(text.trim_end()));
            lines.truncate(MAX_LOG_LINES);
        }
        starts_line = !is_cut;
        part.clear();
    }
    Ok(lines)
}

impl LogLine {
    fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_else(|_| LogLine {
            message: text.to_owned(),
            ..LogLine::default()
        })
    }
}

impl<'de> Deserialize<'de> for LogLine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(LineVisitor)
    }
}

/// Keeps the order of fields, the digits of numbers, and repeated names: an event may have its own field `level`.
struct LineVisitor;

impl<'de> Visitor<'de> for LineVisitor {
    type Value = LogLine;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<LogLine, A::Error> {
        let mut line = LogLine::default();
        while let Some((name, raw)) = map.next_entry::<String, &RawValue>()? {
            let value: String = serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().to_owned());
            match name.as_str() {
                "timestamp" if line.time.is_none() => line.time = value.parse().ok(),
                "level" if line.level.is_none() => line.level = Some(value),
                "message" if line.message.is_empty() => line.message = value,
                _ => line.fields.push((name, value)),
            }
        }
        Ok(line)
    }
}
