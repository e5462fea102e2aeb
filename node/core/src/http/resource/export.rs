//! `GET /export`: streams a tenant's records, one per line, in the format that `POST /import` takes. The body is produced as the client
//! reads it. The last line confirms that the export is complete, and gives the revision from which `/changes` has the concurrent writes.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{body::Body, http::HeaderName, response::Response};
use bytes::Bytes;
use kvfleet_api::{Code, header as kv, record::Consistency};
use serde_json::json;
use tokio::time::Instant;

use super::scan::check_range;
use crate::{
    app::{CountAs, PageLimits, PageResult, Principal, ReadOptions, ScanRequest, moving},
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
    state::{Header, PageSink, Record, ScanPosition, ScanRange, TenantId},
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
    let options = ctx.read_options(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    check_range(&range)?;
    let mut export = Export {
        port: Arc::clone(&ctx.port),
        trace_id: ctx.trace.id().to_owned(),
        principal,
        tenant,
        start_after: range.start_after.clone(),
        range: Some(range),
        options,
        revision: 0,
        storage_id: None,
        count: 0,
    };
    // Read the first chunk before sending the head, so that an early failure gets an error status.
    let deadline = ctx.deadline()?;
    let first = export.read(deadline).await?;
    let revision = export.revision;
    let chunks = futures::stream::unfold((Some(first), export), |(first, mut export)| async {
        let chunk = match first {
            Some(first) => first,
            None => Box::pin(export.next_chunk()).await?,
        };
        Some((Ok::<_, Infallible>(chunk), (None, export)))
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
    tenant: String,
    /// From the query. The end line repeats it, so that an import knows that this export continues another.
    start_after: Option<String>,
    /// The remaining range; `None` after the end line.
    range: Option<ScanRange>,
    options: ReadOptions,
    /// The revision of the first chunk.
    revision: u64,
    /// The tenant's storage id in the first chunk.
    storage_id: Option<TenantId>,
    count: u64,
}

impl Export {
    async fn next_chunk(&mut self) -> Option<Bytes> {
        let from = self.range.clone()?;
        let result = self.read(Instant::now() + CHUNK_TIMEOUT).await;
        let Err(failure) = result else { return result.ok() };
        self.range = None;
        let Failure(mut problem) = Box::pin(explain_end(&self.port, &self.principal, failure, moving)).await;
        problem.trace_id.clone_from(&self.trace_id);
        let end = json!({"end": false, "start_after": from.start_after, "problem": problem});
        Some(to_line(&end).into())
    }

    async fn read(&mut self, deadline: Instant) -> Result<Bytes, Failure> {
        let Some(range) = self.range.clone() else {
            return Ok(Bytes::new());
        };
        let new_page = |now_ms, share| ExportPage {
            lines: Vec::new(),
            count: 0,
            now_ms,
            share,
        };
        let app = &self.port.app;
        let request = ScanRequest::list(range.clone(), CHUNK_LIMITS);
        let listing = app
            .scan(&self.principal, &self.tenant, request, self.options, deadline, new_page)
            .await?;
        let PageResult { page, next, info } = listing;
        if *self.storage_id.get_or_insert(info.tenant) != info.tenant {
            let detail = "a restore replaced the tenant's records during the export; discard it and export again from the start";
            return Err(Failure::new(Code::RevisionCompacted, detail));
        }
        let ExportPage {
            mut lines, count, share, ..
        } = page;
        self.count += count;
        app.charge_bytes(info.tenant, RateScope::Leader, 0, lines.len() as u64);
        if self.revision == 0 {
            self.revision = info.revision;
            // Later chunks may be read locally, provided they are not older than the first.
            self.options = ReadOptions {
                consistency: Consistency::Any,
                min_revision: Some(info.revision),
                count_as: CountAs::Part,
            };
        }
        self.range = match next {
            Some(ScanPosition::Key(last)) => Some(ScanRange {
                start_after: Some(last),
                ..range
            }),
            _ => {
                let (count, revision) = (self.count, self.revision);
                lines.extend_from_slice(&to_line(&match &self.start_after {
                    None => json!({"end": true, "count": count, "revision": revision}),
                    Some(key) => json!({"end": true, "count": count, "revision": revision, "start_after": key}),
                }));
                None
            }
        };
        Ok(body::chunk(lines, Some(share)))
    }
}

/// Encodes records as they are read.
struct ExportPage {
    lines: Vec<u8>,
    count: u64,
    now_ms: u64,
    share: Share,
}

impl PageSink for ExportPage {
    fn may_fit(&self, header: &Header) -> bool {
        self.lines.is_empty() || header.value_length() <= CHUNK_LIMITS.memory
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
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
