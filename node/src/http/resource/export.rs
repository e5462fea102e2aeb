//! `GET /export`: all records of a tenant, one to a line, each as `POST /import` takes it. In: which keys. Out: a body that is made as its
//! client reads. Its last line says that it is whole, and from which revision on `/changes` has what came meanwhile.

use std::{convert::Infallible, io::Write, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, header},
    response::Response,
};
use bytes::Bytes;
use kvfleet_api::{header as kv, record::Consistency};
use serde_json::json;
use tokio::time::Instant;

use super::scan::check;
use crate::{
    app::{Counts, Listing, PageLimits, Principal, Reading},
    http::{
        port::Port,
        reply::{
            body,
            item::{self, Part},
        },
        request::{
            call::{Call, claims},
            headers,
        },
    },
    limits::{fair_share::Share, rate::Way},
    protocol::{json::OneLine, problem::Failure},
    state::{Collect, Header, Reached, Record, ScanRange},
};

const LINES: &str = "application/x-ndjson";

/// What is read and written at once.
const PIECE: PageLimits = PageLimits {
    items: 1_000,
    memory: 256 << 10,
};
/// How long a piece may take.
const PATIENCE: Duration = Duration::from_secs(10);

pub(in crate::http) async fn export(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let range = ScanRange {
        prefix: query.take("prefix")?,
        start_after: query.take("start_after")?,
        ..ScanRange::default()
    };
    let reading = call.reading(&mut query)?;
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    check(&range)?;
    let credential = call.headers().get(header::AUTHORIZATION).cloned();
    let mut export = Export {
        port: Arc::clone(&call.port),
        headers: credential.map(|value| (header::AUTHORIZATION, value)).into_iter().collect(),
        trace_id: call.trace.id().to_owned(),
        principal,
        tenant,
        start_after: range.start_after.clone(),
        range: Some(range),
        reading,
        revision: 0,
        count: 0,
    };
    // The first piece is made before the head is sent: what is refused is refused with a status.
    let deadline = call.deadline()?;
    let first = export.read(deadline).await?;
    let revision = export.revision;
    let pieces = futures::stream::unfold((Some(first), export), |(first, mut export)| async {
        let piece = match first {
            Some(first) => first,
            None => Box::pin(export.piece()).await?,
        };
        Some((Ok::<_, Infallible>(piece), (None, export)))
    });
    let mut answer = body::typed(LINES, Body::from_stream(pieces));
    // The last line has it too, and an export that breaks off has no such line.
    answer.headers_mut().insert(HeaderName::from_static(kv::REVISION), revision.into());
    Ok(answer)
}

/// An export under way.
struct Export {
    port: Arc<Port>,
    /// The caller's credential, and nothing else.
    headers: HeaderMap,
    trace_id: String,
    principal: Principal,
    tenant: String,
    /// From the query. The end line repeats it, which tells an import that the export continues another.
    start_after: Option<String>,
    /// What is left; none when the last line was written.
    range: Option<ScanRange>,
    reading: Reading,
    /// That of the first piece.
    revision: u64,
    count: u64,
}

impl Export {
    async fn piece(&mut self) -> Option<Bytes> {
        let from = self.range.clone()?;
        let made = match claims(&self.port.auth, &self.headers) {
            Ok(_) => self.read(Instant::now() + PATIENCE).await,
            Err(failure) => Err(failure),
        };
        Some(made.unwrap_or_else(|Failure(mut problem)| {
            self.range = None;
            problem.trace_id.clone_from(&self.trace_id);
            let end = json!({"end": false, "start_after": from.start_after, "problem": problem});
            line(&end).into()
        }))
    }

    async fn read(&mut self, deadline: Instant) -> Result<Bytes, Failure> {
        let Some(range) = self.range.clone() else {
            return Ok(Bytes::new());
        };
        let begin = |now_ms, share| Page {
            lines: Vec::new(),
            count: 0,
            now_ms,
            share,
        };
        let place = (self.tenant.as_str(), range.clone());
        let app = &self.port.app;
        let listing = app.scan(&self.principal, place, PIECE, self.reading, deadline, begin).await?;
        let Listing { page, next, seen } = listing;
        let Page {
            mut lines, count, share, ..
        } = page;
        self.count += count;
        app.spend(seen.tenant, Way::Leader, 0, lines.len() as u64);
        if self.revision == 0 {
            self.revision = seen.revision;
            // From here on what this member has will do, as long as it is not older.
            self.reading = Reading {
                consistency: Consistency::Any,
                min_revision: Some(seen.revision),
                counts: Counts::Part,
            };
        }
        self.range = match next {
            Some(Reached::Key(last)) => Some(ScanRange {
                start_after: Some(last),
                ..range
            }),
            _ => {
                let (count, revision) = (self.count, self.revision);
                lines.extend_from_slice(&line(&match &self.start_after {
                    None => json!({"end": true, "count": count, "revision": revision}),
                    Some(key) => json!({"end": true, "count": count, "revision": revision, "start_after": key}),
                }));
                None
            }
        };
        Ok(body::part(lines, Some(share)))
    }
}

fn line(value: &serde_json::Value) -> Vec<u8> {
    let mut line = Vec::new();
    // Writing to memory does not fail.
    let _ = OneLine(&mut line).write_all(value.to_string().as_bytes());
    line.push(b'\n');
    line
}

/// Records as they are read.
struct Page {
    lines: Vec<u8>,
    count: u64,
    now_ms: u64,
    share: Share,
}

impl Collect for Page {
    fn may_fit(&self, header: &Header) -> bool {
        self.lines.is_empty() || header.value_length() <= PIECE.memory
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        let bytes = self.lines.len() as u64 + item::length(key, record, self.now_ms, Part::Line) + 1;
        if !(self.lines.is_empty() || bytes <= PIECE.memory) || !self.share.try_grow(bytes) {
            return false;
        }
        item::write(&mut self.lines, key, record, self.now_ms, Part::Line);
        self.lines.push(b'\n');
        self.count += 1;
        true
    }
}
