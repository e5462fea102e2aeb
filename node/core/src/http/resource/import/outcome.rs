//! The outcome of an import, as its response and its errors report it.

use kvfleet_api::{Code, error::Outcome};
use serde::Serialize;

use crate::{
    app,
    protocol::problem::Failure,
    state::{Operation, Refusal},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnConflict {
    Overwrite,
    Skip,
    Fail,
}

impl OnConflict {
    pub(super) fn apply(self, put: Operation) -> Operation {
        if self == OnConflict::Overwrite { put } else { put.if_absent() }
    }
}

/// The progress of an import, which is also its response.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct ImportSummary {
    /// Records that were written.
    pub(super) imported: u64,
    /// Records that were skipped: the key exists, has a later write, or has expired.
    pub(super) skipped: u64,
    /// The last revision written. Absent if nothing was written: released Python clients would replace an earlier one with a null.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<u64>,
    /// Whether the last line is the end line of an export, with a matching count.
    pub(super) end_seen: bool,
    /// Records read since the last end line.
    #[serde(skip)]
    pub(super) since_end: u64,
}

pub(super) fn to_failure(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::PreconditionFailed { current } => app::key_exists(current),
        refusal if refusal.waits_for_sweep() => app::sweep_incomplete(),
        refusal => app::refused(refusal),
    }
}

/// Adds the line at fault and the import's progress to a failure.
pub(super) fn at_line(Failure(mut problem): Failure, line: u64, summary: &ImportSummary) -> Failure {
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
