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
    app::{CountAs, Feed, PageLimits, ReadOptions, ScanRequest, StreamStep, WholeStates, history_left_behind},
    changefeed::{KeyFilter, ReadLimits},
    http::{
        request::context::RequestContext,
        response::{
            body,
            change::{self, BookmarkKind, FeedFormat},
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
/// Interval of bookmarks on an idle stream, which is promised one every 2 s. They let both ends detect a dead connection.
const BOOKMARK_INTERVAL: Duration = Duration::from_millis(1_900);
/// Delay before a bookmark is tried again, if the member has no contact with a leader or a long write is in progress.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The content of the next chunk.
pub(super) enum Phase {
    /// The initial record of a stream with one key.
    Record,
    Bookmark,
    Changes,
    /// The initial records of a prefix, and all that follows them.
    WholeStates(Box<WholeStates>),
    Ended,
}

impl Phase {
    /// Returns the first phase of a stream with `initial=true`.
    pub(super) fn initial(filter: &KeyFilter) -> Self {
        match filter {
            KeyFilter::Key(_) => Phase::Record,
            KeyFilter::Prefix(prefix) => Phase::WholeStates(Box::new(WholeStates::new(prefix))),
        }
    }

    /// A client that resumed from a revision would never get the remaining initial records.
    fn can_resume(&self) -> bool {
        match self {
            Phase::Record => false,
            Phase::WholeStates(states) => states.has_all_records(),
            Phase::Bookmark | Phase::Changes | Phase::Ended => true,
        }
    }
}

struct FeedStream {
    port: Arc<DataPort>,
    trace_id: String,
    feed: Feed,
    format: FeedFormat,
    phase: Phase,
}

pub(super) fn respond(ctx: &RequestContext, feed: Feed, format: FeedFormat, phase: Phase) -> Response {
    let stream = FeedStream {
        port: Arc::clone(&ctx.port),
        trace_id: ctx.trace.id().to_owned(),
        feed,
        format,
        phase,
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
        let resume = self.phase.can_resume().then(|| self.feed.through());
        let result = match self.phase {
            Phase::Record => Box::pin(self.record()).await,
            Phase::Bookmark => {
                self.phase = Phase::Changes;
                Ok(self.bookmark(self.feed.through()))
            }
            Phase::Changes | Phase::WholeStates(_) => self.events().await,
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

    fn bookmark(&self, revision: u64) -> Bytes {
        let kind = match self.phase {
            Phase::WholeStates(_) => BookmarkKind::Whole,
            _ => BookmarkKind::Progress,
        };
        let mut line = Vec::new();
        change::write_bookmark(&mut line, self.format, kind, revision, self.port.app.now_ms());
        line.into()
    }

    /// Waits for the next events, or for the next bookmark.
    async fn events(&mut self) -> Result<Bytes, Failure> {
        let mut deadline = Instant::now() + BOOKMARK_INTERVAL;
        loop {
            match self.next_step(deadline).await? {
                StreamStep::Changes(page) => {
                    let (lines, share) = Box::pin(encode(&self.port.app, &self.feed, self.format, page)).await?;
                    return Ok(body::chunk(lines, share));
                }
                StreamStep::Records(page) => return Ok(body::chunk(page.lines, Some(page.share))),
                StreamStep::Removals(removals) => {
                    let now_ms = self.port.app.now_ms();
                    let mut lines = Vec::new();
                    for removal in &removals {
                        change::write_removal(&mut lines, self.format, removal, now_ms);
                    }
                    return Ok(lines.into());
                }
                StreamStep::Bookmark(revision) if self.feed.is_in_contact() => return Ok(self.bookmark(revision)),
                StreamStep::Bookmark(_) | StreamStep::Pending => deadline = Instant::now() + RETRY_DELAY,
            }
        }
    }

    async fn next_step(&mut self, deadline: Instant) -> Result<StreamStep<RecordPage>, Failure> {
        let format = self.format;
        if let Phase::WholeStates(states) = &mut self.phase {
            let now_ms = self.port.app.now_ms();
            let new_page = move |share| RecordPage::new(format, now_ms, share);
            return Box::pin(states.next(&mut self.feed, CHUNK_LIMITS, deadline, &format, new_page)).await;
        }

        let page = self.feed.next(CHUNK_LIMITS, deadline, &format).await?;
        if page.events.is_empty() {
            return Ok(StreamStep::Bookmark(self.feed.through()));
        }
        Ok(StreamStep::Changes(page))
    }

    /// Returns the record of the stream's key, if it exists.
    async fn record(&mut self) -> Result<Bytes, Failure> {
        let key = self.feed.filter().prefix();
        let range = ScanRange {
            prefix: Some(key.to_string()),
            // No key sorts between a key and this bound.
            end: Some(format!("{key}\0")),
            ..ScanRange::default()
        };
        let limits = PageLimits {
            items: 1,
            memory: CHUNK_LIMITS.bytes,
        };
        // A local read is at least as new as the feed, because a view is published before the changes that led to it.
        let options = ReadOptions {
            consistency: Consistency::Any,
            min_revision: None,
            count_as: CountAs::Part,
        };
        let format = self.format;
        let new_page = move |now_ms, share| RecordPage::new(format, now_ms, share);
        let admission = self.feed.admission();
        let request = ScanRequest::list(range, limits);
        let deadline = Instant::now() + WORK_TIMEOUT;
        let app = &self.port.app;
        let read = app
            .scan(
                admission.principal(),
                &admission.tenant().name,
                request,
                options,
                deadline,
                new_page,
            )
            .await?;

        // The record already includes all changes up to its view.
        self.feed.skip_through(read.info.revision);
        self.phase = Phase::Bookmark;
        Ok(body::chunk(read.page.lines, Some(read.page.share)))
    }
}

/// Encodes current records as they are read.
struct RecordPage {
    lines: Vec<u8>,
    format: FeedFormat,
    now_ms: u64,
    share: Share,
}

impl RecordPage {
    fn new(format: FeedFormat, now_ms: u64, share: Share) -> Self {
        RecordPage {
            lines: Vec::new(),
            format,
            now_ms,
            share,
        }
    }
}

impl PageSink for RecordPage {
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
