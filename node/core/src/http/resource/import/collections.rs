//! Imports the collections that a put cannot hold: those in parts, and those above `maxValueSize` or `maxListLength`.

use bytes::Bytes;
use kvfleet_api::{Code, tenant::TenantLimits};
use kvfleet_collections::Type;

use super::outcome::{ImportSummary, OnConflict, to_failure};
use crate::{
    app::{Action, App, Draft, Piece, Principal, Progress, StreamThrottle, key_exists, malformed_collection, unexpected},
    http::request::operations::{
        check_key,
        import_line::{CollectionValue, Extent, ImportLine},
    },
    protocol::{problem::Failure, trace_id::new_trace_id},
    state::{Operation, Refusal, checks, each_element},
};

/// Each element may change several pages.
const MAX_PIECE_ELEMENTS: usize = 1_000;

/// A line that goes through a draft. A whole collection is both its only part and its last line.
pub(super) struct CollectionLine {
    key: String,
    part: Option<(u64, CollectionValue)>,
    last: Option<LastLine>,
}

struct LastLine {
    parts: u64,
    /// A put with all fields but the value. `None` if the record has expired.
    operation: Option<Operation>,
}

impl CollectionLine {
    /// Whether a put of the line's value would exceed a limit that does not apply to paged collections.
    pub(super) fn is_oversized(parsed: &ImportLine<'_>, line: &Bytes, limits: &TenantLimits) -> bool {
        // An element of a list takes at least three bytes.
        let may_exceed = line.len() as u64 > limits.max_value_size.min(limits.max_list_length.saturating_mul(3));
        let Some(CollectionValue { value_type, json, .. }) = may_exceed.then(|| parsed.collection(line)).flatten() else {
            return false;
        };
        if value_type != Type::List {
            return json.len() as u64 > limits.max_value_size;
        }
        let mut count = 0;
        let mut bytes = 0;
        let read = each_element(&json, |element| {
            count += 1;
            bytes += element.len().max(1) as u64;
        });
        // The parser also fails after the most elements that any tenant allows.
        count + u64::from(read.is_err()) > limits.max_list_length
            || bytes > limits.max_value_size
            || checks::value_size(limits, true, json.len()).is_err()
    }

    pub(super) fn parse(parsed: ImportLine<'_>, line: &Bytes, now_ms: u64) -> Result<Self, Failure> {
        let key = parsed.key().to_owned();
        check_key(&key, "")?;
        let value = || parsed.collection(line).ok_or_else(malformed_collection);
        let (part, parts) = match parsed.extent()? {
            Extent::Part(number) => {
                return Ok(CollectionLine {
                    key,
                    part: Some((number, value()?)),
                    last: None,
                });
            }
            Extent::Whole => (Some((0, value()?)), 1),
            Extent::AfterParts(parts) => (None, parts),
        };
        let operation = parsed.without_value().into_operation(line, now_ms)?;
        Ok(CollectionLine {
            key,
            part: if operation.is_some() { part } else { None },
            last: Some(LastLine { parts, operation }),
        })
    }
}

pub(super) struct CollectionWriter<'a> {
    app: &'a App,
    principal: &'a Principal,
    action: Action<'a>,
    conflict: OnConflict,
    /// From the query. With it, a later request may continue a collection.
    upload: Option<String>,
    /// The collection whose last line has not arrived.
    open: Option<Draft<'a>>,
    /// False while a line is being written, and after that has failed.
    is_between_lines: bool,
}

impl<'a> CollectionWriter<'a> {
    pub(super) fn new(app: &'a App, principal: &'a Principal, action: Action<'a>, conflict: OnConflict, upload: Option<String>) -> Self {
        CollectionWriter {
            app,
            principal,
            action,
            conflict,
            upload,
            open: None,
            is_between_lines: true,
        }
    }

    /// Fails if a collection lacks its last line.
    pub(super) fn check_closed(&self) -> Result<(), Failure> {
        let Some(draft) = &self.open else { return Ok(()) };
        let detail = format!(
            "the parts of key {:?} end without their last line, so nothing of that key was stored; export it again, or remove its parts",
            draft.key()
        );
        Err(Failure::new(Code::InvalidBody, detail))
    }

    /// Checks that the request may end here.
    pub(super) fn check_end(&self) -> Result<(), Failure> {
        if self.upload.is_some() { Ok(()) } else { self.check_closed() }
    }

    /// Frees the quota of an unfinished collection, unless a retry of the request can continue it.
    pub(super) async fn abandon(&self, Failure(cause): &Failure) {
        // A client may also renew its token, and a body that breaks off is invalid.
        let may_continue = self.upload.is_some() && (cause.retryable || cause.status == 401 || self.is_between_lines);
        if !may_continue
            && let Some(draft) = &self.open
            && let Err(Failure(problem)) = draft.discard().await
        {
            tracing::debug!(detail = problem.detail, "the draft of a failed import stays until it expires");
        }
    }

    pub(super) async fn write(
        &mut self,
        line: CollectionLine,
        pacer: &mut StreamThrottle<'_>,
        summary: &mut ImportSummary,
    ) -> Result<(), Failure> {
        if self.open.as_ref().is_some_and(|draft| draft.key() != line.key) {
            self.check_closed()?;
        }
        let draft = &*self.open.get_or_insert_with(|| {
            let upload = self.upload.clone().unwrap_or_else(new_trace_id);
            Draft::new(self.app, self.principal, self.action, &upload, &line.key)
        });
        self.is_between_lines = false;
        pacer.acquire().await?;
        // A key that stays needs no draft, and so no quota. The repeated last line of a completed upload is not a conflict.
        let is_kept = match self.conflict {
            OnConflict::Skip => draft.replaced_revision().await?.is_some(),
            OnConflict::Fail if line.part.is_some() => draft
                .replaced_revision()
                .await?
                .map_or(Ok(false), |current| Err(key_exists(current)))?,
            OnConflict::Fail | OnConflict::Overwrite => false,
        };
        if !is_kept && let Some((number, value)) = line.part {
            append(draft, number, &value, pacer).await?;
        }
        if let Some(LastLine { parts, operation }) = line.last {
            let revision = match operation {
                Some(operation) if !is_kept => publish(draft, parts, operation, self.conflict).await?,
                _ => None,
            };
            if revision.is_some() {
                summary.imported += 1;
                summary.revision = revision;
            } else {
                draft.discard().await?;
                summary.skipped += 1;
            }
            summary.since_end += 1;
            self.open = None;
        }
        self.is_between_lines = true;
        Ok(())
    }
}

async fn append(draft: &Draft<'_>, part: u64, value: &CollectionValue, pacer: &mut StreamThrottle<'_>) -> Result<(), Failure> {
    let mut pieces = value
        .shape
        .split(&value.json, MAX_PIECE_ELEMENTS)
        .ok_or_else(malformed_collection)?
        .peekable();
    let mut start = Progress { part, piece: 0 };
    while let Some(json) = pieces.next() {
        let end = match pieces.peek() {
            Some(_) => Progress {
                part,
                piece: start.piece + 1,
            },
            None => Progress {
                part: part.saturating_add(1),
                piece: 0,
            },
        };
        if start.piece > 0 {
            pacer.acquire().await?;
        }
        draft
            .append(&Piece {
                value_type: value.value_type,
                json: json.into(),
                start,
                end,
            })
            .await?;
        start = end;
    }
    Ok(())
}

/// Returns the revision of the record, or `None` if it is skipped.
async fn publish(draft: &Draft<'_>, parts: u64, operation: Operation, conflict: OnConflict) -> Result<Option<u64>, Failure> {
    let (operation, timestamp_ms) = match conflict.apply(operation) {
        Operation::Timed(timed) => (timed.operation, Some(timed.timestamp_ms)),
        operation => (operation, None),
    };
    let Operation::Put(put) = operation else {
        return Err(unexpected("an imported record that is not a put"));
    };
    match draft.publish(parts, put, timestamp_ms).await? {
        Ok(written) => Ok(written.revision()),
        Err(Refusal::TtlTooShort) => Ok(None),
        Err(Refusal::PreconditionFailed { .. } | Refusal::StaleTimestamp { .. }) if conflict != OnConflict::Fail => Ok(None),
        Err(refusal) => Err(to_failure(refusal)),
    }
}
