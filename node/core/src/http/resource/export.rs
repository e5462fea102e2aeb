//! `GET /export`: streams one revision of a tenant's records, one per line, in the format that `POST /import` takes. The body is produced
//! as the client reads it. The last line confirms that the export is complete. After a failure, it has the problem instead, and the body is
//! aborted, so that a client that reads no line also fails.
//!
//! A collection above 8 MiB is sent in parts, one per chunk. The range advances only after its last line.

use std::{io, sync::Arc, time::Duration};

use axum::{body::Body, http::HeaderName, response::Response};
use bytes::Bytes;
use kvfleet_api::header as kv;
use serde_json::json;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::scan::check_range;
use crate::{
    app::{PageLimits, PageResult, Principal, Snapshot, moving},
    http::{
        request::{context::RequestContext, headers},
        response::body,
    },
    ingress::{DataPort, caller::explain_end},
    limits::{fair_share::Share, rate::RateScope},
    protocol::{
        item::{self, Detail},
        json::to_line,
        problem::Failure,
    },
    state::{Header, PageSink, Record, ScanPosition, ScanRange},
};

const NDJSON_TYPE: &str = "application/x-ndjson";

/// Limits of one chunk of the stream.
const CHUNK_LIMITS: PageLimits = PageLimits {
    items: 1_000,
    memory: 256 << 10,
};
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

pub(in crate::http) async fn export(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let range = ScanRange {
        prefix: query.take("prefix")?,
        start_after: query.take("start_after")?,
        ..ScanRange::default()
    };
    let revision = query.number("revision")?;
    let options = ctx.read_options(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    check_range(&range)?;
    let mut export = Export {
        port: Arc::clone(&ctx.port),
        trace_id: ctx.trace.id().to_owned(),
        snapshot: Snapshot::new(principal.clone(), tenant, revision, options),
        principal,
        start_after: range.start_after.clone(),
        range: Some(range),
        count: 0,
        large: None,
        error_sent: None,
    };
    // Read the first chunk before sending the head, so that an early failure gets an error status.
    let deadline = ctx.deadline()?;
    let first = export.read(deadline).await?;
    let revision = export.snapshot.revision();
    let chunks = futures::stream::unfold((Some(first), export), |(first, mut export)| async {
        let chunk = match first {
            Some(first) => Ok(first),
            None => Box::pin(export.next_chunk()).await?,
        };
        Some((chunk, (None, export)))
    });
    let mut response = body::with_type(NDJSON_TYPE, Body::from_stream(chunks));
    // The end line has the revision too, but an interrupted export lacks that line.
    response
        .headers_mut()
        .insert(HeaderName::from_static(kv::REVISION), revision.into());
    Ok(response)
}

struct Export {
    port: Arc<DataPort>,
    trace_id: String,
    principal: Principal,
    snapshot: Snapshot,
    /// From the query. The end line repeats it, so that an import knows that this export continues another.
    start_after: Option<String>,
    /// The remaining range; `None` after the end line.
    range: Option<ScanRange>,
    count: u64,
    /// The first record of the range, while its parts are being sent.
    large: Option<LargeCollection>,
    /// Resolves when the connection has taken the line with the problem.
    error_sent: Option<oneshot::Receiver<()>>,
}

struct LargeCollection {
    key: String,
    header: Header,
    position: usize,
    sent_parts: u64,
}

/// A line that closes its channel when the connection drops it.
struct TrackedLine {
    line: Vec<u8>,
    _sent: oneshot::Sender<()>,
}

impl AsRef<[u8]> for TrackedLine {
    fn as_ref(&self) -> &[u8] {
        &self.line
    }
}

impl Export {
    async fn next_chunk(&mut self) -> Option<io::Result<Bytes>> {
        if let Some(sent) = self.error_sent.take() {
            // An abort discards what the connection has buffered. If it has copied the line, it flushes when this task yields.
            let _ = timeout(CHUNK_TIMEOUT, sent).await;
            tokio::task::yield_now().await;
            return Some(Err(io::ErrorKind::ConnectionAborted.into()));
        }

        let from = self.range.clone()?;
        Some(Ok(match self.read(Instant::now() + CHUNK_TIMEOUT).await {
            Ok(chunk) => chunk,
            Err(failure) => self.fail(failure, from).await,
        }))
    }

    /// Returns the last line of an export that lacks the records of `rest`.
    async fn fail(&mut self, failure: Failure, rest: ScanRange) -> Bytes {
        self.range = None;
        let Failure(mut problem) = Box::pin(explain_end(&self.port, &self.principal, failure, moving)).await;
        problem.trace_id.clone_from(&self.trace_id);
        tracing::info!(tenant = self.principal.claimed_name(), trace_id = self.trace_id, code = ?problem.code, "an export has failed");

        let line = to_line(&json!({"end": false, "start_after": rest.start_after, "problem": problem}));
        let (sender, receiver) = oneshot::channel();
        self.error_sent = Some(receiver);
        Bytes::from_owner(TrackedLine { line, _sent: sender })
    }

    async fn read(&mut self, deadline: Instant) -> Result<Bytes, Failure> {
        let Some(range) = self.range.clone() else {
            return Ok(Bytes::new());
        };
        if let Some(large) = self.large.take() {
            return self.read_part(large, range, deadline).await;
        }
        let new_page = |now_ms, share| ExportPage {
            large: None,
            lines: Vec::new(),
            count: 0,
            now_ms,
            share,
        };
        let app = &self.port.app;
        let PageResult { page, next, info } = self.snapshot.scan(app, range.clone(), CHUNK_LIMITS, deadline, new_page).await?;
        let ExportPage {
            mut lines,
            count,
            share,
            large,
            ..
        } = page;
        self.count += count;
        app.charge_bytes(info.tenant, RateScope::Leader, 0, lines.len() as u64);
        if large.is_some() {
            self.large = large;
            return Ok(Bytes::new());
        }
        self.range = match next {
            Some(ScanPosition::Key(last)) => Some(ScanRange {
                start_after: Some(last),
                ..range
            }),
            _ => {
                let count = self.count;
                let revision = self.snapshot.revision();
                lines.extend_from_slice(&to_line(&match &self.start_after {
                    None => json!({"end": true, "count": count, "revision": revision}),
                    Some(key) => json!({"end": true, "count": count, "revision": revision, "start_after": key}),
                }));
                None
            }
        };
        Ok(body::chunk(lines, Some(share)))
    }

    async fn read_part(&mut self, mut large: LargeCollection, range: ScanRange, deadline: Instant) -> Result<Bytes, Failure> {
        let app = &self.port.app;
        let read = self
            .snapshot
            .read_part(app, &range, &large.key, &large.header, large.position, deadline);
        let PageResult {
            page: (value, share),
            next,
            info,
        } = read.await?;
        let mut lines = Vec::with_capacity(value.len() + 1_024);
        let part = Record {
            header: large.header.clone(),
            value,
        };
        item::write_part(&mut lines, &large.key, large.sent_parts, &part);
        lines.push(b'\n');
        large.sent_parts += 1;
        if let Some(position) = next {
            self.large = Some(LargeCollection { position, ..large });
        } else {
            item::write(&mut lines, &large.key, &part, info.now_ms, Detail::AfterParts(large.sent_parts));
            lines.push(b'\n');
            self.count += 1;
            self.range = Some(range.after(ScanPosition::Key(large.key)));
        }
        app.charge_bytes(info.tenant, RateScope::Leader, 0, lines.len() as u64);
        Ok(body::chunk(lines, Some(share)))
    }
}

/// Encodes records as they are read.
struct ExportPage {
    /// A collection that needs parts. It is the only record of its page.
    large: Option<LargeCollection>,
    lines: Vec<u8>,
    count: u64,
    now_ms: u64,
    share: Share,
}

impl PageSink for ExportPage {
    fn may_fit(&self, header: &Header) -> bool {
        self.large.is_none() && (self.lines.is_empty() || header.value_length() <= CHUNK_LIMITS.memory)
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        if record.omission().is_some() {
            self.large = Some(LargeCollection {
                key: key.to_owned(),
                header: record.header.clone(),
                position: 0,
                sent_parts: 0,
            });
            return true;
        }
        let bytes = self.lines.len() as u64 + item::encoded_len(key, record, self.now_ms, Detail::Export) + 1;
        if !(self.lines.is_empty() || bytes <= CHUNK_LIMITS.memory) || !self.share.try_grow(bytes) {
            return false;
        }
        item::write(&mut self.lines, key, record, self.now_ms, Detail::Export);
        self.lines.push(b'\n');
        self.count += 1;
        true
    }
}
