//! Changes as a stream. In: an open feed, and perhaps the wish for the records as they are before it. Out: a body that is made as its client
//! reads: nothing is ready for one that does not. Its last event gives the reason and, once the initial records are complete, the
//! revision to resume from.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, header},
    response::Response,
};
use bytes::Bytes;
use kvfleet_api::record::Consistency;
use tokio::time::Instant;

use super::{PATIENCE, text};
use crate::{
    app::{Counts, Feed, Listing, PageLimits, Principal, Reading},
    changefeed::Limits,
    http::{
        port::Port,
        reply::{
            body,
            change::{self, Form},
        },
        request::call::{Call, claims},
    },
    limits::{fair_share::Share, rate::Way},
    protocol::problem::Failure,
    state::{Collect, Header, Record, ScanRange},
};

pub(super) const LINES: &str = "application/x-ndjson";
pub(super) const EVENTS: &str = "text/event-stream";

/// What is written at once.
pub(super) const PIECE: Limits = Limits {
    changes: 1_000,
    bytes: 64 << 10,
};
/// How often a stream without changes says how far it has come. Proxies close what is silent, and a client that has gone is found.
const BOOKMARKS: Duration = Duration::from_secs(10);

/// Records as they are, before the changes.
pub(super) struct Records {
    principal: Principal,
    tenant: String,
    range: ScanRange,
}

impl Records {
    pub(super) fn new(principal: Principal, tenant: String, prefix: String) -> Self {
        let range = ScanRange {
            prefix: Some(prefix),
            ..ScanRange::default()
        };
        Records { principal, tenant, range }
    }
}

/// What comes next.
enum Next {
    Records(Box<Records>),
    Bookmark,
    Changes,
    Nothing,
}

struct Stream {
    port: Arc<Port>,
    /// The caller's credential, and nothing else.
    headers: HeaderMap,
    trace_id: String,
    feed: Feed,
    form: Form,
    next: Next,
}

/// The answer.
pub(super) fn answer(call: &Call, feed: Feed, form: Form, records: Option<Records>) -> Response {
    let credential = call.headers().get(header::AUTHORIZATION).cloned();
    let stream = Stream {
        port: Arc::clone(&call.port),
        headers: credential.map(|value| (header::AUTHORIZATION, value)).into_iter().collect(),
        trace_id: call.trace.id().to_owned(),
        feed,
        form,
        next: records.map_or(Next::Bookmark, |records| Next::Records(Box::new(records))),
    };
    let pieces = futures::stream::unfold(stream, |mut stream| async {
        let piece = Box::pin(stream.piece()).await?;
        Some((Ok::<_, Infallible>(piece), stream))
    });
    let content_type = if form == Form::Events { EVENTS } else { LINES };
    let mut response = body::typed(content_type, Body::from_stream(pieces));
    // nginx would collect it.
    let unbuffered = (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response.headers_mut().insert(unbuffered.0, unbuffered.1);
    response
}

impl Stream {
    /// The next part of the body; none at its end.
    async fn piece(&mut self) -> Option<Bytes> {
        // A client that resumed from a revision would never get the remaining initial records.
        let resume = (!matches!(self.next, Next::Records(_))).then(|| self.feed.through());
        let made = match std::mem::replace(&mut self.next, Next::Changes) {
            Next::Records(records) => Box::pin(self.records(*records)).await,
            Next::Bookmark => Ok(self.bookmark()),
            Next::Changes => self.changes().await,
            Next::Nothing => return None,
        };
        let spent = made.as_ref().map_or(0, |piece| piece.len() as u64);
        self.port.app.spend(self.feed.admission().tenant().id, Way::Local, 0, spent);
        Some(made.unwrap_or_else(|mut failure| {
            self.next = Next::Nothing;
            failure.0.trace_id.clone_from(&self.trace_id);
            let mut end = Vec::new();
            change::write_end(&mut end, self.form, resume, self.port.app.now_ms(), &failure);
            end.into()
        }))
    }

    fn bookmark(&self) -> Bytes {
        let mut line = Vec::new();
        change::write_bookmark(&mut line, self.form, self.feed.through(), self.port.app.now_ms());
        line.into()
    }

    async fn changes(&mut self) -> Result<Bytes, Failure> {
        let handed = self.feed.next(PIECE, Instant::now() + BOOKMARKS, change::length).await?;
        // The token may have expired, or its key may have gone.
        claims(&self.port.auth, &self.headers)?;
        if handed.changes.is_empty() {
            return Ok(self.bookmark());
        }
        let (lines, share) = Box::pin(text(&self.port.app, &self.feed, self.form, handed)).await?;
        Ok(body::part(lines, share))
    }

    /// A page of records; behind the last one, the revision from which on changes come.
    async fn records(&mut self, mut records: Records) -> Result<Bytes, Failure> {
        claims(&self.port.auth, &self.headers)?;
        let form = self.form;
        let limits = PageLimits {
            items: PIECE.changes,
            memory: PIECE.bytes,
        };
        // At least what the feed has come to: a view is published before the changes that led to it.
        let reading = Reading {
            consistency: Consistency::Any,
            min_revision: None,
            counts: Counts::Part,
        };
        let begin = move |now_ms, share| Page {
            lines: Vec::new(),
            form,
            now_ms,
            share,
        };
        let place = (records.tenant.as_str(), records.range.clone());
        let deadline = Instant::now() + PATIENCE;
        let listing = self
            .port
            .app
            .scan(&records.principal, place, limits, reading, deadline, begin)
            .await?;
        let Listing { page, next, .. } = listing;
        let mut lines = page.lines;
        match next {
            Some(reached) => {
                records.range = records.range.after(reached);
                self.next = Next::Records(Box::new(records));
            }
            None => change::write_bookmark(&mut lines, form, self.feed.through(), self.port.app.now_ms()),
        }
        Ok(body::part(lines, Some(page.share)))
    }
}

/// Records as they are read.
struct Page {
    lines: Vec<u8>,
    form: Form,
    now_ms: u64,
    share: Share,
}

impl Collect for Page {
    fn takes_values(&self) -> bool {
        true
    }

    fn may_fit(&self, header: &Header) -> bool {
        self.lines.is_empty() || header.value_length() <= PIECE.bytes
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        let bytes = self.lines.len() as u64 + change::length_of_record(key, record, self.now_ms);
        if !(self.lines.is_empty() || bytes <= PIECE.bytes) || !self.share.try_grow(bytes) {
            return false;
        }
        change::write_record(&mut self.lines, self.form, key, record, self.now_ms);
        true
    }
}
