//! `POST /import`: writes the records of an NDJSON body in the format of `GET /export`.
//!
//! Up to 500 lines form one batch, which is written whole or in slices. The response reports how far the import got. Each batch costs
//! the tenant one request even if it writes nothing; otherwise a few compressed bytes could cause unbounded work.

mod collections;
mod format;
mod outcome;

use axum::response::Response;
use bytes::Bytes;
use futures::{FutureExt, future::try_join};
use kvfleet_api::{Code, export::parts::MAX_WHOLE_BYTES};

use self::{
    collections::{CollectionLine, CollectionWriter},
    outcome::{ImportSummary, OnConflict, at_line, to_failure},
};
use crate::{
    app::{Action, Admission, App, Keys, SlicedOutcome, Slicing, StreamThrottle, Verb, WriteOutcome, value_too_large},
    http::{
        request::{
            context::RequestContext,
            expiry, headers,
            lines::LineReader,
            operations::import_line::{Extent, ImportLine},
            reject,
        },
        response::body,
    },
    protocol::{json, problem::Failure},
    state::{OpOutcome, Operation, Refusal, TenantId, Write, WritePart, list_text_limit},
};

const MAX_BATCH_LINES: u64 = 500;
/// A batch exceeds this by at most one line.
const MAX_BATCH_BYTES: u64 = 1 << 20;
/// Limit on consecutive blank lines.
const MAX_BLANK_LINES: u64 = 1_000;
/// JSON may escape one byte of a value as six.
const MAX_ESCAPE_FACTOR: u64 = 6;
const LINE_OVERHEAD: u64 = 64 << 10;

/// A record that has been read and not yet written.
struct PendingRecord {
    /// Line number, from 1.
    line: u64,
    expires_at: Option<String>,
    operation: Operation,
}

/// Records that are written together.
#[derive(Default)]
struct ImportBatch {
    /// Lines read for this batch, with or without a record.
    line_count: u64,
    records: Vec<PendingRecord>,
    /// Total size of those lines.
    bytes: u64,
}

pub(in crate::http) async fn import(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let conflict = match query.take("on_conflict")?.as_deref() {
        None | Some("overwrite") => OnConflict::Overwrite,
        Some("skip") => OnConflict::Skip,
        Some("fail") => OnConflict::Fail,
        Some(_) => return Err(reject::parameter("on_conflict", "it is overwrite, skip or fail")),
    };
    let upload = query.take("upload")?;
    if upload.as_ref().is_some_and(String::is_empty) {
        return Err(reject::parameter("upload", "it is a random id, such as a UUID"));
    }
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    format::check_media_type(ctx.headers())?;
    let deadline = ctx.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::InBody, 0);
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    let limits = &admission.tenant().config.limits;
    // A list is charged less than its text, which an export may have in base64.
    let max_value_bytes = limits
        .max_value_size
        .saturating_mul(MAX_ESCAPE_FACTOR)
        .max(2 * list_text_limit(limits));
    let max_collection_bytes = MAX_WHOLE_BYTES as u64 / 3 * 4;
    let port = std::sync::Arc::clone(&ctx.port);
    let memory = port.app.tenant_memory(admission.tenant().id);
    let mut lines = LineReader::new(
        &mut ctx.body,
        memory,
        max_value_bytes.max(max_collection_bytes).saturating_add(LINE_OVERHEAD),
    )?;
    let mut import = Import {
        app: &port.app,
        admission: &admission,
        conflict,
        max_put_bytes: max_value_bytes.saturating_add(LINE_OVERHEAD),
        pacer: StreamThrottle::new(&port.app, &principal, action, lines.deadline()),
        may_continue: upload.is_some(),
        needs_end: false,
        collections: CollectionWriter::new(&port.app, &principal, action, conflict, upload),
        batch: ImportBatch::default(),
        summary: ImportSummary::default(),
        line_no: 0,
        blank_lines: 0,
    };
    if let Err(failure) = import.run(&mut lines).await {
        Box::pin(import.collections.abandon(&failure)).await;
        return Err(failure);
    }
    body::json(&import.summary)
}

struct Import<'a> {
    app: &'a App,
    admission: &'a Admission,
    conflict: OnConflict,
    /// Only a collection can have a longer line.
    max_put_bytes: u64,
    pacer: StreamThrottle<'a>,
    /// Whether a later request may have the rest of the file.
    may_continue: bool,
    /// Whether an exported record has come since the last end line.
    needs_end: bool,
    collections: CollectionWriter<'a>,
    batch: ImportBatch,
    summary: ImportSummary,
    line_no: u64,
    /// Consecutive blank lines up to `line_no`.
    blank_lines: u64,
}

/// The reason why a batch gets no more lines.
enum BatchEnd {
    Full,
    /// The next line needs a draft.
    Collection(Box<CollectionLine>),
    EndOfBody,
}

impl Import<'_> {
    async fn run(&mut self, lines: &mut LineReader<'_>) -> Result<(), Failure> {
        let mut read = self.read_batch(lines).await;
        loop {
            match read.map_err(|failure| self.at_line(failure))? {
                // A batch with a long line is written first, so that the import does not hold two of them.
                BatchEnd::Full if self.batch.bytes >= 2 * MAX_BATCH_BYTES => self.write_batch().await?,
                BatchEnd::Full => {
                    read = Box::pin(self.write_and_read(lines)).await?;
                    continue;
                }
                BatchEnd::Collection(collection) => {
                    self.write_records().await?;
                    let written = Box::pin(self.collections.write(*collection, &mut self.pacer, &mut self.summary)).await;
                    written.map_err(|failure| self.at_line(failure))?;
                }
                BatchEnd::EndOfBody => break,
            }
            read = self.read_batch(lines).await;
        }
        self.collections.check_end().map_err(|failure| self.at_line(failure))?;
        if self.needs_end && !self.may_continue {
            return Err(self.at_line(truncated_export()));
        }
        self.write_records().await
    }

    /// Writes the batch while it reads the next one. A failed write ends the read. A failed read waits for the write, and is the inner error.
    async fn write_and_read(&mut self, lines: &mut LineReader<'_>) -> Result<Result<BatchEnd, Failure>, Failure> {
        let batch = self.take_batch().await?;
        let mut pacer = self.pacer.clone();
        // The error of a write must not count the later lines.
        let mut written = self.summary.clone();
        self.summary.skipped = 0;
        let write = batch.write(self.app, &mut pacer, self.admission.tenant().id, self.conflict, &mut written);
        let ((), read) = try_join(write, self.read_batch(lines).map(Ok)).await?;
        self.summary.imported = written.imported;
        self.summary.skipped += written.skipped;
        self.summary.revision = written.revision;
        Ok(read)
    }

    /// Adds lines to the batch. After an error, `line_no` is the line at fault.
    async fn read_batch(&mut self, lines: &mut LineReader<'_>) -> Result<BatchEnd, Failure> {
        let limit = self.admission.tenant().config.limits.max_value_size;
        while !self.batch.is_full() {
            let next = lines.next(|| format::with_remedy(value_too_large(limit))).await;
            self.pacer.charge_bytes(lines.take_uncharged());
            let Some(line) = next.transpose() else {
                return Ok(BatchEnd::EndOfBody);
            };
            self.line_no += 1;
            // Each of several concatenated files may start with a byte order mark.
            let line = json::strip_bom(line?);
            self.blank_lines = if line.iter().all(u8::is_ascii_whitespace) {
                self.blank_lines + 1
            } else {
                0
            };
            let read = match self.blank_lines {
                0 => match json::parse(&line) {
                    Ok(parsed) => self.add_line(&line, parsed).await,
                    Err(failure) => Err(format::with_remedy(failure)),
                },
                1..=MAX_BLANK_LINES => Ok(None),
                _ => Err(too_many_blank_lines()),
            };
            if let Some(collection) = read? {
                return Ok(BatchEnd::Collection(Box::new(collection)));
            }
            self.batch.line_count += 1;
            self.batch.bytes += line.len() as u64;
        }
        Ok(BatchEnd::Full)
    }

    /// Adds a line to the batch, or returns it if it needs a draft.
    async fn add_line(&mut self, line: &Bytes, parsed: ImportLine<'_>) -> Result<Option<CollectionLine>, Failure> {
        self.summary.end_seen = false;
        if parsed.is_end()? {
            self.collections.check_end()?;
            self.needs_end = false;
            self.summary.end_seen = parsed.check_count(std::mem::take(&mut self.summary.since_end))?;
            return Ok(None);
        }
        self.needs_end |= parsed.is_exported();
        let limits = &self.admission.tenant().config.limits;
        let is_whole = parsed.extent()? == Extent::Whole;
        if is_whole {
            self.collections.check_closed()?;
        }
        if !is_whole || CollectionLine::is_oversized(&parsed, line, limits) {
            return CollectionLine::parse(parsed, line, self.app.now_ms()).map(Some);
        }
        if line.len() as u64 > self.max_put_bytes {
            return Err(value_too_large(limits.max_value_size));
        }
        self.summary.since_end += 1;
        let expires_at = parsed.expires_at();
        let Some(operation) = parsed.into_operation(line, self.app.now_ms())? else {
            self.summary.skipped += 1;
            return Ok(None);
        };
        self.pacer.check_key(operation.key()).await?;
        self.batch.records.push(PendingRecord {
            line: self.line_no,
            expires_at,
            operation: self.conflict.apply(operation),
        });
        Ok(None)
    }

    async fn write_records(&mut self) -> Result<(), Failure> {
        if self.batch.records.is_empty() {
            Ok(())
        } else {
            self.write_batch().await
        }
    }

    /// Waits until the rate limit allows the batch.
    async fn take_batch(&mut self) -> Result<ImportBatch, Failure> {
        self.pacer.acquire().await.map_err(|failure| self.at_line(failure))?;
        Ok(std::mem::take(&mut self.batch))
    }

    async fn write_batch(&mut self) -> Result<(), Failure> {
        let batch = self.take_batch().await?;
        batch
            .write(
                self.app,
                &mut self.pacer,
                self.admission.tenant().id,
                self.conflict,
                &mut self.summary,
            )
            .await
    }

    fn at_line(&self, failure: Failure) -> Failure {
        at_line(failure, self.line_no, &self.summary)
    }
}

impl ImportBatch {
    fn is_full(&self) -> bool {
        self.line_count >= MAX_BATCH_LINES || self.bytes >= MAX_BATCH_BYTES
    }

    /// Writes all records that have not expired meanwhile. Each retry has at least one record fewer.
    async fn write(
        mut self,
        app: &App,
        pacer: &mut StreamThrottle<'_>,
        tenant: TenantId,
        conflict: OnConflict,
        summary: &mut ImportSummary,
    ) -> Result<(), Failure> {
        // A repeated import would conflict with its own slices.
        let slicing = if conflict == OnConflict::Fail {
            Slicing::Forbidden
        } else {
            Slicing::Allowed
        };
        while let Some(first) = self.records.first().map(|record| record.line) {
            let outcome = pacer.write(self.command(tenant, conflict), slicing).await;
            let SlicedOutcome { prefix, rest } = outcome.map_err(|failure| at_line(failure, first, summary))?;
            let written = prefix.len();
            let tallied = self.tally(prefix, summary);
            self.records.drain(..written);
            let first = self.records.first().map_or(first, |record| record.line);
            let rest = rest.map_err(|failure| at_line(failure, first, summary))?;
            tallied?;
            let (part, refusal) = match rest {
                WriteOutcome::Applied { results: outcomes, .. } => return self.tally(outcomes, summary),
                WriteOutcome::Refused { part, refusal } => (part, refusal),
            };
            let position = if let WritePart::Operation(position) = part {
                position as usize
            } else {
                0
            };
            let line = self.records.get(position).map_or(first, |record| record.line);
            if refusal != Refusal::TtlTooShort {
                return Err(at_line(to_failure(refusal), line, summary));
            }
            pacer.acquire().await.map_err(|failure| at_line(failure, line, summary))?;
            let before = self.records.len();
            let now_ms = app.now_ms();
            let has_expired = |record: &PendingRecord| record.expires_at.as_ref().is_some_and(|expiry| expiry::has_passed(expiry, now_ms));
            self.records.retain(|record| record.line != line && !has_expired(record));
            summary.skipped += (before - self.records.len()) as u64;
        }
        Ok(())
    }

    fn command(&self, tenant: TenantId, conflict: OnConflict) -> Write {
        let operations: Vec<_> = self.records.iter().map(|record| record.operation.clone()).collect();
        let may_skip = match conflict {
            OnConflict::Skip => true,
            OnConflict::Overwrite => operations.iter().any(Operation::has_timestamp),
            OnConflict::Fail => false,
        };
        Write {
            // Skipping one record must not prevent the others from being written.
            all_or_nothing: !may_skip,
            ..Write::new(tenant, operations)
        }
    }

    /// Adds the results of a write to the totals, and fails with the first refusal that is not a skip.
    fn tally(&self, outcomes: Vec<OpOutcome>, summary: &mut ImportSummary) -> Result<(), Failure> {
        let mut first_error = None;
        for (record, outcome) in self.records.iter().zip(outcomes) {
            match outcome {
                Ok(written) => {
                    summary.imported += 1;
                    summary.revision = summary.revision.max(written.revision());
                }
                Err(Refusal::PreconditionFailed { .. } | Refusal::StaleTimestamp { .. } | Refusal::TtlTooShort) => summary.skipped += 1,
                Err(refusal) => first_error = first_error.or(Some((record.line, refusal))),
            }
        }
        first_error.map_or(Ok(()), |(line, refusal)| Err(at_line(to_failure(refusal), line, summary)))
    }
}

fn truncated_export() -> Failure {
    let detail =
        r#"the export has no end line, so it may be truncated; export again, or append the line {"end":true} if you edited the file"#;
    Failure::new(Code::InvalidBody, detail)
}

fn too_many_blank_lines() -> Failure {
    let detail = format!("more than {MAX_BLANK_LINES} blank lines in a row; remove them");
    Failure::new(Code::InvalidBody, detail)
}
