//! `POST /import`: writes the records of a body of lines, as `GET /export` gives them. In: lines, and what to do about keys that are there. Out:
//! how many were written. Up to 500 lines are one write: it is done whole or not at all, and the answer says how far the import came. Each such part
//! costs its tenant a request, whether or not anything is written: else a few compressed bytes would be work without end.

mod format;

use axum::response::Response;
use bytes::Bytes;
use kvfleet_api::Code;
use serde::Serialize;

use crate::{
    app::{self, Action, App, Keys, Outcome, Pace, Verb, value_too_large},
    http::{
        reply::body,
        request::{call::Call, expiry, headers, lines::Lines, operations::import_line::SentRecord, refuse},
    },
    protocol::{json, problem::Failure},
    state::{Answer, Operation, Part, Refusal, TenantId, Write, list_text_limit},
};

/// Lines of one part.
const LINES_AT_ONCE: u64 = 500;
/// A part has no more than this, and one line.
const BYTES_AT_ONCE: u64 = 1 << 20;
/// Blank lines one after the other. Nobody means more.
const BLANK: u64 = 1_000;
/// JSON may write one character of a value as six, and there is more in a line than its value.
const LONGER: u64 = 6;
const MORE: u64 = 64 << 10;

/// What is done about a key that is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Conflict {
    Overwrite,
    Skip,
    Fail,
}

/// What has become of the lines so far.
#[derive(Clone, Debug, Default, Serialize)]
struct Imported {
    /// Records that were written.
    imported: u64,
    /// Records that were left out: their keys were there, or later writes, or their time was over.
    skipped: u64,
    /// The last revision that was taken. Absent if nothing was written: released Python clients would replace an earlier one with a null.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// Whether the last line is the end line of an export, with a matching count.
    end_seen: bool,
    /// Records read since the last end line.
    #[serde(skip)]
    since_end: u64,
}

/// A record that has been read and not yet written.
struct Pending {
    /// Line number, from 1.
    line: u64,
    expires_at: Option<String>,
    operation: Operation,
}

/// Records that wait to be written together.
#[derive(Default)]
struct Waiting {
    /// Lines that have come for this part, with and without a record.
    came: u64,
    records: Vec<Pending>,
    /// Of those lines.
    bytes: u64,
}

pub(in crate::http) async fn import(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let conflict = match query.take("on_conflict")?.as_deref() {
        None | Some("overwrite") => Conflict::Overwrite,
        Some("skip") => Conflict::Skip,
        Some("fail") => Conflict::Fail,
        Some(_) => return Err(refuse::parameter("on_conflict", "it is overwrite, skip or fail")),
    };
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    format::check_media_type(call.headers())?;
    let deadline = call.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::None, 0);
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    let limits = &admission.tenant().config.limits;
    let limit = limits.max_value_size;
    // A list is charged less than its text, which an export may have in base64.
    let longest_value = limit.saturating_mul(LONGER).max(2 * list_text_limit(limits));
    let port = std::sync::Arc::clone(&call.port);
    let memory = port.app.memory_of(admission.tenant().id);
    let mut lines = Lines::new(&mut call.upload, memory, longest_value.saturating_add(MORE))?;
    let mut pace = Pace::new(&port.app, &principal, action, lines.end());
    let (mut done, mut waiting, mut number, mut blank) = (Imported::default(), Waiting::default(), 0, 0);
    loop {
        let next = lines
            .next(|start| format::explain_start(start).unwrap_or_else(|| value_too_large(limit)))
            .await;
        pace.bytes(lines.came());
        let next = next.map_err(|failure| told(failure, number + 1, &done))?;
        let is_over = next.is_none();
        // Each of several concatenated files may start with a byte order mark.
        if let Some(line) = next.map(json::strip_bom) {
            number += 1;
            blank = if line.iter().all(u8::is_ascii_whitespace) { blank + 1 } else { 0 };
            let read = match blank {
                0 => match json::parse(&line) {
                    Ok(sent) => waiting.read((number, &line), sent, port.app.now_ms(), conflict, &mut done),
                    Err(failure) => Err(Box::pin(format::explain(&line, &mut lines)).await.unwrap_or(failure)),
                },
                1..=BLANK => Ok(()),
                _ => Err(too_blank()),
            };
            read.map_err(|failure| told(failure, number, &done))?;
            waiting.came += 1;
            waiting.bytes += line.len() as u64;
        }
        if waiting.is_full() || is_over && !waiting.records.is_empty() {
            pace.turn().await.map_err(|failure| told(failure, number, &done))?;
            waiting
                .write(&port.app, &mut pace, principal.claimed(), conflict, &mut done)
                .await?;
            waiting = Waiting::default();
        }
        if is_over {
            return body::json(&done);
        }
    }
}

impl Waiting {
    /// Takes what a line says.
    fn read(
        &mut self,
        (number, line): (u64, &Bytes),
        sent: SentRecord<'_>,
        now_ms: u64,
        conflict: Conflict,
        done: &mut Imported,
    ) -> Result<(), Failure> {
        done.end_seen = false;
        if sent.is_end()? {
            done.end_seen = sent.check_count(std::mem::take(&mut done.since_end))?;
            return Ok(());
        }
        done.since_end += 1;
        let expires_at = sent.expires_at();
        let Some(operation) = sent.operation(line, now_ms)? else {
            done.skipped += 1;
            return Ok(());
        };
        self.records.push(Pending {
            line: number,
            expires_at,
            operation: match conflict {
                Conflict::Overwrite => operation,
                Conflict::Skip | Conflict::Fail => operation.where_absent(),
            },
        });
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.came >= LINES_AT_ONCE || self.bytes >= BYTES_AT_ONCE
    }

    /// Writes all records that have not expired meanwhile. Each repetition has at least one record less.
    async fn write(
        mut self,
        app: &App,
        pace: &mut Pace<'_>,
        tenant: TenantId,
        conflict: Conflict,
        done: &mut Imported,
    ) -> Result<(), Failure> {
        while let Some(first) = self.records.first().map(|record| record.line) {
            let outcome = pace.write(self.command(tenant, conflict)).await;
            let (part, refusal) = match outcome.map_err(|failure| told(failure, first, done))? {
                Outcome::Done { answers, .. } => return self.count(answers, done),
                Outcome::Refused { part, refusal } => (part, refusal),
            };
            let position = if let Part::Operation(position) = part {
                position as usize
            } else {
                0
            };
            let line = self.records.get(position).map_or(first, |record| record.line);
            if refusal != Refusal::TtlTooShort {
                return Err(told(why(refusal), line, done));
            }
            pace.turn().await.map_err(|failure| told(failure, line, done))?;
            let (before, now_ms) = (self.records.len(), app.now_ms());
            let has_expired = |record: &Pending| record.expires_at.as_ref().is_some_and(|moment| expiry::has_passed(moment, now_ms));
            self.records.retain(|record| record.line != line && !has_expired(record));
            done.skipped += (before - self.records.len()) as u64;
        }
        Ok(())
    }

    fn command(&self, tenant: TenantId, conflict: Conflict) -> Write {
        let operations: Vec<_> = self.records.iter().map(|record| record.operation.clone()).collect();
        let may_skip = match conflict {
            Conflict::Skip => true,
            Conflict::Overwrite => operations.iter().any(Operation::is_timed),
            Conflict::Fail => false,
        };
        Write {
            tenant,
            request: None,
            checks: Vec::new(),
            operations,
            // Where a record that is there is left as it is, the others are written all the same.
            all_or_nothing: !may_skip,
            otherwise: None,
            victims: Vec::new(),
        }
    }

    /// Adds the results of a write to the totals, and fails with the first refusal that is not a skip.
    fn count(&self, answers: Vec<Answer>, done: &mut Imported) -> Result<(), Failure> {
        let mut refused = None;
        for (record, answer) in self.records.iter().zip(answers) {
            match answer {
                Ok(written) => {
                    done.imported += 1;
                    done.revision = done.revision.max(written.revision());
                }
                Err(Refusal::PreconditionFailed { .. } | Refusal::StaleTimestamp { .. } | Refusal::TtlTooShort) => done.skipped += 1,
                Err(refusal) => refused = refused.or(Some((record.line, refusal))),
            }
        }
        refused.map_or(Ok(()), |(line, refusal)| Err(told(why(refusal), line, done)))
    }
}

fn too_blank() -> Failure {
    let detail = format!("more than {BLANK} blank lines in a row; leave them out");
    Failure::new(Code::InvalidBody, detail)
}

fn why(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::PreconditionFailed { current } => app::key_exists(current),
        refusal if refusal.waits_for_sweep() => app::not_swept(),
        refusal => app::refused(refusal),
    }
}

/// With the line that is at fault, and how far the import came.
fn told(Failure(mut problem): Failure, line: u64, done: &Imported) -> Failure {
    let Imported { imported, skipped, .. } = done;
    problem.detail = format!(
        "line {line}: {}; {imported} records were imported before, {skipped} left out",
        problem.detail
    );
    if matches!(problem.code, Code::InvalidBody | Code::InvalidKey | Code::InvalidTtl) {
        // A pointer without a leading slash names a header, not a member of the line.
        let pointer = problem.pointer.unwrap_or_default();
        let is_header = !pointer.is_empty() && !pointer.starts_with('/');
        problem.pointer = Some(if is_header { pointer } else { format!("/{line}{pointer}") });
    }
    Failure(problem)
}
