//! `POST /import`: writes the records of an NDJSON body in the format of `GET /export`.
//!
//! Up to 500 lines form one batch, which is written whole or in slices. The response reports how far the import got. Each batch costs
//! the tenant one request even if it writes nothing; otherwise a few compressed bytes could cause unbounded work.

mod format;

use axum::response::Response;
use bytes::Bytes;
use kvfleet_api::{Code, error::Outcome};
use serde::Serialize;

use crate::{
    app::{self, Action, App, Keys, SlicedOutcome, Slicing, StreamThrottle, Verb, WriteOutcome, value_too_large},
    http::{
        request::{context::RequestContext, expiry, headers, lines::LineReader, operations::import_line::ImportLine, reject},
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnConflict {
    Overwrite,
    Skip,
    Fail,
}

/// The progress of an import, which is also its response.
#[derive(Clone, Debug, Default, Serialize)]
struct ImportSummary {
    /// Records that were written.
    imported: u64,
    /// Records that were skipped: the key exists, has a later write, or has expired.
    skipped: u64,
    /// The last revision written. Absent if nothing was written: released Python clients would replace an earlier one with a null.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// Whether the last line is the end line of an export, with a matching count.
    end_seen: bool,
    /// Records read since the last end line.
    #[serde(skip)]
    since_end: u64,
}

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
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    format::check_media_type(ctx.headers())?;
    let deadline = ctx.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::InBody, 0);
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    let limits = &admission.tenant().config.limits;
    let limit = limits.max_value_size;
    // A list is charged less than its text, which an export may have in base64.
    let max_value_bytes = limit.saturating_mul(MAX_ESCAPE_FACTOR).max(2 * list_text_limit(limits));
    let port = std::sync::Arc::clone(&ctx.port);
    let memory = port.app.tenant_memory(admission.tenant().id);
    let mut lines = LineReader::new(&mut ctx.body, memory, max_value_bytes.saturating_add(LINE_OVERHEAD))?;
    let mut pacer = StreamThrottle::new(&port.app, &principal, action, lines.deadline());
    let (mut summary, mut batch, mut line_no, mut blank) = (ImportSummary::default(), ImportBatch::default(), 0, 0);
    loop {
        let next = lines
            .next(|start| format::explain_start(start).unwrap_or_else(|| value_too_large(limit)))
            .await;
        pacer.charge_bytes(lines.take_uncharged());
        let next = next.map_err(|failure| at_line(failure, line_no + 1, &summary))?;
        let is_eof = next.is_none();
        // Each of several concatenated files may start with a byte order mark.
        if let Some(line) = next.map(json::strip_bom) {
            line_no += 1;
            blank = if line.iter().all(u8::is_ascii_whitespace) { blank + 1 } else { 0 };
            let read = match blank {
                0 => match json::parse(&line) {
                    Ok(parsed) => batch.add_line(line_no, &line, parsed, port.app.now_ms(), conflict, &mut summary),
                    Err(failure) => Err(Box::pin(format::explain(&line, &mut lines)).await.unwrap_or(failure)),
                },
                1..=MAX_BLANK_LINES => Ok(()),
                _ => Err(too_many_blank_lines()),
            };
            read.map_err(|failure| at_line(failure, line_no, &summary))?;
            if let Some(record) = batch.records.last().filter(|record| record.line == line_no) {
                let checked = pacer.check_key(record.operation.key()).await;
                checked.map_err(|failure| at_line(failure, line_no, &summary))?;
            }
            batch.line_count += 1;
            batch.bytes += line.len() as u64;
        }
        if batch.is_full() || is_eof && !batch.records.is_empty() {
            pacer.acquire().await.map_err(|failure| at_line(failure, line_no, &summary))?;
            batch
                .write(&port.app, &mut pacer, admission.tenant().id, conflict, &mut summary)
                .await?;
            batch = ImportBatch::default();
        }
        if is_eof {
            return body::json(&summary);
        }
    }
}

impl ImportBatch {
    /// Adds a parsed line to the batch.
    fn add_line(
        &mut self,
        line_no: u64,
        line: &Bytes,
        parsed: ImportLine<'_>,
        now_ms: u64,
        conflict: OnConflict,
        summary: &mut ImportSummary,
    ) -> Result<(), Failure> {
        summary.end_seen = false;
        if parsed.is_end()? {
            summary.end_seen = parsed.check_count(std::mem::take(&mut summary.since_end))?;
            return Ok(());
        }
        summary.since_end += 1;
        let expires_at = parsed.expires_at();
        let Some(operation) = parsed.into_operation(line, now_ms)? else {
            summary.skipped += 1;
            return Ok(());
        };
        self.records.push(PendingRecord {
            line: line_no,
            expires_at,
            operation: match conflict {
                OnConflict::Overwrite => operation,
                OnConflict::Skip | OnConflict::Fail => operation.if_absent(),
            },
        });
        Ok(())
    }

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
            let (written, tallied) = (prefix.len(), self.tally(prefix, summary));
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
            let (before, now_ms) = (self.records.len(), app.now_ms());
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

fn too_many_blank_lines() -> Failure {
    let detail = format!("more than {MAX_BLANK_LINES} blank lines in a row; remove them");
    Failure::new(Code::InvalidBody, detail)
}

fn to_failure(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::PreconditionFailed { current } => app::key_exists(current),
        refusal if refusal.waits_for_sweep() => app::sweep_incomplete(),
        refusal => app::refused(refusal),
    }
}

/// Adds the line at fault and the import's progress to a failure.
fn at_line(Failure(mut problem): Failure, line: u64, summary: &ImportSummary) -> Failure {
    let ImportSummary { imported, skipped, .. } = summary;
    problem.detail = format!(
        "line {line}: {}; before that, {imported} records were imported and {skipped} skipped",
        problem.detail
    );
    if *imported > 0 {
        problem.outcome = problem.outcome.map(|_| Outcome::Unknown);
    }
    if matches!(problem.code, Code::InvalidBody | Code::InvalidKey | Code::InvalidTtl) {
        // A pointer without a leading slash names a header, not a field of the line.
        let pointer = problem.pointer.unwrap_or_default();
        let is_header = !pointer.is_empty() && !pointer.starts_with('/');
        problem.pointer = Some(if is_header { pointer } else { format!("/{line}{pointer}") });
    }
    if problem.code == Code::ScopeMissing {
        problem.pointer = Some(format!("/{line}/key"));
    }
    Failure(problem)
}
