//! The bounded queue of request spans, and the task that exports it. Unlike the SDK's batch processor, it reports how many spans it drops.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use opentelemetry::{
    InstrumentationScope, KeyValue,
    trace::{SpanContext, SpanKind, Status, TraceFlags, TraceId, TraceState},
};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter, SpanLinks};
use tokio::{sync::mpsc, time::MissedTickBehavior};

/// Maximum queued spans, which take less than 2 MiB. An export in progress can hold as many again.
const CAPACITY: usize = 4_096;
/// Maximum spans per export request.
const BATCH_SIZE: usize = 512;
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of a tenant name. The segment in a request path may be longer.
const MAX_TENANT_LEN: usize = 63;

/// The span ids of a request whose caller samples its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanIds {
    /// The caller's span.
    pub parent: u64,
    /// The span of this request.
    pub span: u64,
}

/// The span of one request.
#[derive(Clone, Debug)]
pub struct RequestSpan {
    /// The trace id, as 32 hexadecimal digits.
    pub trace: String,
    pub ids: SpanIds,
    pub method: &'static str,
    /// The route template.
    pub route: &'static str,
    /// The tenant as written in the path.
    pub tenant: String,
    pub status: u16,
    /// The error code, if the request failed.
    pub code: Option<&'static str>,
    /// Time from the request head to the response head.
    pub elapsed: Duration,
}

/// The sending side of the span queue. Clones share it.
#[derive(Clone, Debug)]
pub struct SpanSender {
    queue: mpsc::Sender<(SystemTime, RequestSpan)>,
    dropped: Arc<AtomicUsize>,
}

/// The receiving side of the span queue.
pub(super) struct SpanQueue {
    queue: mpsc::Receiver<(SystemTime, RequestSpan)>,
    dropped: Arc<AtomicUsize>,
}

pub(super) fn queue() -> (SpanSender, SpanQueue) {
    let (sender, queue) = mpsc::channel(CAPACITY);
    let dropped = Arc::<AtomicUsize>::default();
    let spans = SpanSender {
        queue: sender,
        dropped: Arc::clone(&dropped),
    };
    (spans, SpanQueue { queue, dropped })
}

impl SpanSender {
    /// Queues a span that ends now, or drops it if the queue is full. Never waits.
    pub fn add(&self, mut span: RequestSpan) {
        if span.tenant.len() > MAX_TENANT_LEN {
            span.tenant = String::new();
        }
        if self.queue.try_send((SystemTime::now(), span)).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl SpanQueue {
    /// Exports the queued spans once a second, until all senders are gone.
    pub(super) async fn export(mut self, exporter: impl SpanExporter, scope: &'static str) {
        let mut ticks = tokio::time::interval(EXPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let mut queued = Vec::new();
            if self.queue.recv_many(&mut queued, CAPACITY).await == 0 {
                return;
            }
            let mut spans = 0;
            for batch in queued.chunks(BATCH_SIZE) {
                let data = batch.iter().map(|span| to_span_data(span, scope));
                if exporter.export(data.collect()).await.is_err() {
                    spans += batch.len();
                }
            }
            spans += self.dropped.swap(0, Ordering::Relaxed);
            if spans > 0 {
                tracing::warn!(spans, "spans were dropped: the collector is too slow, or does not accept them");
            }
        }
    }
}

fn to_span_data((end, span): &(SystemTime, RequestSpan), scope: &'static str) -> SpanData {
    let mut attributes = vec![
        KeyValue::new("http.request.method", span.method),
        KeyValue::new("http.route", span.route),
        KeyValue::new("http.response.status_code", i64::from(span.status)),
    ];
    if !span.tenant.is_empty() {
        attributes.push(KeyValue::new("kvfleet.tenant", span.tenant.clone()));
    }
    attributes.extend(span.code.map(|code| KeyValue::new("error.type", code)));
    let trace = TraceId::from_hex(&span.trace).unwrap_or(TraceId::INVALID);
    SpanData {
        span_context: SpanContext::new(trace, span.ids.span.into(), TraceFlags::SAMPLED, false, TraceState::NONE),
        parent_span_id: span.ids.parent.into(),
        parent_span_is_remote: true,
        span_kind: SpanKind::Server,
        name: format!("{} {}", span.method, span.route).into(),
        start_time: end.checked_sub(span.elapsed).unwrap_or(*end),
        end_time: *end,
        attributes,
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        // A 4xx response is not an error of the server.
        status: if span.status >= 500 { Status::error("") } else { Status::Unset },
        instrumentation_scope: InstrumentationScope::builder(scope).build(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(tenant: &str) -> RequestSpan {
        RequestSpan {
            trace: "4bf92f3577b34da6a3ce929d0e0e4736".to_owned(),
            ids: SpanIds { parent: 1, span: 2 },
            method: "GET",
            route: "/keys/{key}",
            tenant: tenant.to_owned(),
            status: 200,
            code: None,
            elapsed: Duration::from_millis(3),
        }
    }

    #[test]
    fn a_full_queue_drops_and_counts_spans() {
        let (spans, mut receiver) = queue();
        for _ in 0..CAPACITY + 7 {
            spans.add(span(&"t".repeat(MAX_TENANT_LEN + 1)));
        }
        assert_eq!((receiver.queue.len(), receiver.dropped.load(Ordering::Relaxed)), (CAPACITY, 7));
        let (_, first) = receiver.queue.try_recv().expect("a span");
        assert_eq!(first.tenant, "", "a long path must not be kept");
    }

    #[test]
    fn only_a_5xx_response_is_an_error() {
        for (status, expected) in [(200, Status::Unset), (404, Status::Unset), (503, Status::error(""))] {
            assert_eq!(
                to_span_data(&(SystemTime::now(), RequestSpan { status, ..span("acme") }), "test").status,
                expected
            );
        }
    }
}
