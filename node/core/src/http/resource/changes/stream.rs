//! Streams a change feed, optionally preceded by the current records. The body is produced only as the client reads it. The last event
//! gives the reason for the end and, once the initial records are complete, the revision to resume from.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderName, HeaderValue},
    response::Response,
};
use bytes::Bytes;
use kvfleet_api::record::Consistency;
use tokio::time::Instant;

use super::encoding::{WORK_TIMEOUT, encode};
use crate::{
    app::{CountAs, Feed, PageLimits, PageResult, Principal, ReadOptions, ScanRequest, history_left_behind},
    changefeed::{KeyFilter, ReadLimits},
    http::{
        request::context::RequestContext,
        response::{
            body,
            change::{self, FeedFormat},
        },
    },
    ingress::{DataPort, caller::explain_end},
    limits::{fair_share::Share, rate::RateScope},
    protocol::problem::Failure,
    state::{Header, PageSink, Record, ScanRange},
};

pub(super) const NDJSON_TYPE: &str = "application/x-ndjson";
pub(super) const SSE_TYPE: &str = "text/event-stream";

/// Limits of one chunk of the stream.
pub(super) const CHUNK_LIMITS: ReadLimits = ReadLimits {
    changes: 1_000,
    bytes: 64 << 10,
};
/// Interval of bookmarks on an idle stream. They keep proxies from closing it, and detect a client that has disconnected.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(10);

/// The scan of the current records that precedes the changes.
pub(super) struct InitialScan {
    principal: Principal,
    tenant: String,
    range: ScanRange,
}

impl InitialScan {
    pub(super) fn new(principal: Principal, tenant: String, filter: &KeyFilter) -> Self {
        let end = match filter {
            KeyFilter::Prefix(_) => None,
            // No key sorts between a key and this bound.
            KeyFilter::Key(key) => Some(format!("{key}\0")),
        };
        let range = ScanRange {
            prefix: Some(filter.prefix().to_string()),
            end,
            ..ScanRange::default()
        };
        InitialScan { principal, tenant, range }
    }
}

/// The content of the next chunk.
enum Phase {
    Records(Box<InitialScan>),
    Bookmark,
    Changes,
    Ended,
}

struct FeedStream {
    port: Arc<DataPort>,
    trace_id: String,
    feed: Feed,
    format: FeedFormat,
    phase: Phase,
}

pub(super) fn respond(ctx: &RequestContext, feed: Feed, format: FeedFormat, records: Option<InitialScan>) -> Response {
    let stream = FeedStream {
        port: Arc::clone(&ctx.port),
        trace_id: ctx.trace.id().to_owned(),
        feed,
        format,
        phase: records.map_or(Phase::Bookmark, |records| Phase::Records(Box::new(records))),
    };
    let chunks = futures::stream::unfold(stream, |mut stream| async {
        let chunk = Box::pin(stream.next_chunk()).await?;
        Some((Ok::<_, Infallible>(chunk), stream))
    });
    let content_type = if format == FeedFormat::Sse { SSE_TYPE } else { NDJSON_TYPE };
    let mut response = body::with_type(content_type, Body::from_stream(chunks));
    // nginx would otherwise buffer the stream.
    let unbuffered = (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response.headers_mut().insert(unbuffered.0, unbuffered.1);
    response
}

impl FeedStream {
    /// Returns the next chunk of the body, or `None` at its end.
    async fn next_chunk(&mut self) -> Option<Bytes> {
        // A client that resumed from a revision would never get the remaining initial records.
        let resume = (!matches!(self.phase, Phase::Records(_))).then(|| self.feed.through());
        let result = match std::mem::replace(&mut self.phase, Phase::Changes) {
            Phase::Records(records) => Box::pin(self.records(*records)).await,
            Phase::Bookmark => Ok(self.bookmark()),
            Phase::Changes => self.changes().await,
            Phase::Ended => return None,
        };
        let spent = result.as_ref().map_or(0, |chunk| chunk.len() as u64);
        self.port
            .app
            .charge_bytes(self.feed.admission().tenant().id, RateScope::Local, 0, spent);
        let Err(failure) = result else { return result.ok() };
        self.phase = Phase::Ended;
        let mut failure = Box::pin(explain_end(
            &self.port,
            self.feed.admission().principal(),
            failure,
            history_left_behind,
        ))
        .await;
        failure.0.trace_id.clone_from(&self.trace_id);
        let mut end = Vec::new();
        change::write_end(&mut end, self.format, resume, self.port.app.now_ms(), &failure);
        Some(end.into())
    }

    fn bookmark(&self) -> Bytes {
        let mut line = Vec::new();
        change::write_bookmark(&mut line, self.format, self.feed.through(), self.port.app.now_ms());
        line.into()
    }

    async fn changes(&mut self) -> Result<Bytes, Failure> {
        let batch = self
            .feed
            .next(CHUNK_LIMITS, Instant::now() + BOOKMARK_INTERVAL, &self.format)
            .await?;
        if batch.events.is_empty() {
            return Ok(self.bookmark());
        }
        let (lines, share) = Box::pin(encode(&self.port.app, &self.feed, self.format, batch)).await?;
        Ok(body::chunk(lines, share))
    }

    /// Returns a page of initial records. The last page ends with a bookmark of the revision that the changes follow.
    async fn records(&mut self, mut records: InitialScan) -> Result<Bytes, Failure> {
        let format = self.format;
        let limits = PageLimits {
            items: CHUNK_LIMITS.changes,
            memory: CHUNK_LIMITS.bytes,
        };
        // A local read is at least as new as the feed, because a view is published before the changes that led to it.
        let options = ReadOptions {
            consistency: Consistency::Any,
            min_revision: None,
            count_as: CountAs::Part,
        };
        let new_page = move |now_ms, share| InitialPage {
            lines: Vec::new(),
            format,
            now_ms,
            share,
        };
        let deadline = Instant::now() + WORK_TIMEOUT;
        let request = ScanRequest::list(records.range.clone(), limits);
        let listing = self
            .port
            .app
            .scan(&records.principal, &records.tenant, request, options, deadline, new_page)
            .await?;
        let PageResult { page, next, info } = listing;
        if matches!(self.feed.filter(), KeyFilter::Key(_)) {
            // One key is read from one view, so the record already includes all changes up to that view.
            self.feed.skip_through(info.revision);
        }

        let mut lines = page.lines;
        match next {
            Some(position) => {
                records.range = records.range.after(position);
                self.phase = Phase::Records(Box::new(records));
            }
            None => change::write_bookmark(&mut lines, format, self.feed.through(), self.port.app.now_ms()),
        }
        Ok(body::chunk(lines, Some(page.share)))
    }
}

/// Encodes initial records as they are read.
struct InitialPage {
    lines: Vec<u8>,
    format: FeedFormat,
    now_ms: u64,
    share: Share,
}

impl PageSink for InitialPage {
    fn needs_values(&self) -> bool {
        true
    }

    fn may_fit(&self, header: &Header) -> bool {
        self.lines.is_empty() || header.read_length() <= CHUNK_LIMITS.bytes
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        let bytes = self.lines.len() as u64 + change::max_record_len(key, record, self.now_ms);
        if !(self.lines.is_empty() || bytes <= CHUNK_LIMITS.bytes) || !self.share.try_grow(bytes) {
            return false;
        }
        change::write_record(&mut self.lines, self.format, key, record, self.now_ms);
        true
    }
}
