//! `GET /export`: streams a tenant's records, one per line, in the format that `POST /import` takes. The body is produced as the client
//! reads it. The last line confirms that the export is complete, and gives the revision from which `/changes` has the concurrent writes.
//!
//! A collection above 8 MiB is sent in parts, one per chunk. The range advances only after its last line.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{body::Body, http::HeaderName, response::Response};
use bytes::Bytes;
use kvfleet_api::{Code, header as kv, record::Consistency};
use serde_json::json;
use tokio::time::Instant;

use super::scan::check_range;
use crate::{
    app::{CountAs, PageLimits, PageResult, PartReader, Principal, ReadOptions, ScanRequest, moving},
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
        large: None,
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
    /// The first record of the range, while its parts are being sent.
    large: Option<LargeCollection>,
}

struct LargeCollection {
    reader: PartReader,
    position: usize,
    sent_parts: u64,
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
        if let Some(large) = self.large.take() {
            return self.read_part(large, range, deadline).await;
        }
        let new_page = |now_ms, share| ExportPage {
            large_key: None,
            lines: Vec::new(),
            count: 0,
            now_ms,
            share,
        };
        let app = &Arc::clone(&self.port).app;
        let request = ScanRequest::list(range.clone(), CHUNK_LIMITS);
        let listing = app
            .scan(&self.principal, &self.tenant, request, self.options, deadline, new_page)
            .await?;
        let PageResult { page, next, info } = listing;
        self.check_not_restored(info.tenant)?;
        let ExportPage {
            mut lines,
            count,
            share,
            large_key,
            ..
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
        if let Some(key) = large_key {
            // If the key was replaced meanwhile, the next chunk scans it again.
            let reader = app.open_parts(&self.principal, &self.tenant, key, self.options, deadline).await?;
            self.large = reader.map(|reader| LargeCollection {
                reader,
                position: 0,
                sent_parts: 0,
            });
            return Ok(Bytes::new());
        }
        self.range = match next {
            Some(ScanPosition::Key(last)) => Some(ScanRange {
                start_after: Some(last),
                ..range
            }),
            _ => {
                let count = self.count;
                let revision = self.revision;
                lines.extend_from_slice(&to_line(&match &self.start_after {
                    None => json!({"end": true, "count": count, "revision": revision}),
                    Some(key) => json!({"end": true, "count": count, "revision": revision, "start_after": key}),
                }));
                None
            }
        };
        Ok(body::chunk(lines, Some(share)))
    }

    async fn read_part(&mut self, large: LargeCollection, range: ScanRange, deadline: Instant) -> Result<Bytes, Failure> {
        let LargeCollection {
            reader,
            position,
            mut sent_parts,
        } = large;
        let read = reader.read(&self.port.app, &self.principal, &self.tenant, position, self.options, deadline);
        let PageResult {
            page: (value, share),
            next,
            info,
        } = read.await?;
        self.check_not_restored(info.tenant)?;
        let mut lines = Vec::with_capacity(value.len() + 1_024);
        let part = Record {
            header: reader.header.clone(),
            value,
        };
        item::write_part(&mut lines, &reader.key, sent_parts, &part);
        lines.push(b'\n');
        sent_parts += 1;
        if let Some(position) = next {
            self.large = Some(LargeCollection {
                reader,
                position,
                sent_parts,
            });
        } else {
            item::write(&mut lines, &reader.key, &part, info.now_ms, Detail::AfterParts(sent_parts));
            lines.push(b'\n');
            self.count += 1;
            self.range = Some(range.after(ScanPosition::Key(reader.key)));
        }
        self.port.app.charge_bytes(info.tenant, RateScope::Leader, 0, lines.len() as u64);
        Ok(body::chunk(lines, Some(share)))
    }

    fn check_not_restored(&mut self, storage_id: TenantId) -> Result<(), Failure> {
        if *self.storage_id.get_or_insert(storage_id) != storage_id {
            let detail = "a restore replaced the tenant's records during the export; discard it and export again from the start";
            return Err(Failure::new(Code::RevisionCompacted, detail));
        }
        Ok(())
    }
}

/// Encodes records as they are read.
struct ExportPage {
    /// A collection that needs parts. It is the only record of its page.
    large_key: Option<String>,
    lines: Vec<u8>,
    count: u64,
    now_ms: u64,
    share: Share,
}

impl PageSink for ExportPage {
    fn may_fit(&self, header: &Header) -> bool {
        self.large_key.is_none() && (self.lines.is_empty() || header.value_length() <= CHUNK_LIMITS.memory)
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        if record.omission().is_some() {
            self.large_key = Some(key.to_owned());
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
