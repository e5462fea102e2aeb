//! Accounts for every entry of the source, lists those that are left out, and prints the summary.

use std::collections::BTreeMap;

use indicatif::{HumanCount, ProgressBar};
use serde::Serialize;
use serde_json::json;

use super::record::{Omission, Skip};
use crate::{
    error::{Error, ErrorKind, Result},
    output::{Output, count},
};

const FIRST_REFUSED: u64 = 20;

/// The omissions that are printed. Keys that `--on-conflict skip` keeps are only counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    All,
    FirstRefused,
    None,
}

#[derive(Debug, Default, Serialize)]
struct Summary {
    written: u64,
    skipped: u64,
    refused: u64,
    /// Records of a request whose outcome is unknown.
    unknown: u64,
    skipped_by_reason: BTreeMap<Skip, u64>,
    warnings: Vec<String>,
    dry_run: bool,
    complete: bool,
}

pub struct Report {
    output: Output,
    progress: ProgressBar,
    listing: Listing,
    summary: Summary,
}

impl Report {
    pub fn new(output: Output, progress: ProgressBar, listing: Listing) -> Self {
        Report {
            output,
            progress,
            listing,
            summary: Summary::default(),
        }
    }

    pub fn progress(&self) -> ProgressBar {
        self.progress.clone()
    }

    pub fn written(&self) -> u64 {
        self.summary.written
    }

    pub fn refused(&self) -> u64 {
        self.summary.refused
    }

    pub fn unknown(&self) -> u64 {
        self.summary.unknown
    }

    pub fn add_written(&mut self, records: u64) {
        self.summary.written += records;
    }

    pub fn add_unknown(&mut self, records: u64) {
        self.summary.unknown += records;
    }

    pub fn omit(&mut self, omission: &Omission) -> Result<()> {
        let outcome = if let Some(skip) = omission.skip {
            self.summary.skipped += 1;
            *self.summary.skipped_by_reason.entry(skip).or_default() += 1;
            "skipped"
        } else {
            self.summary.refused += 1;
            "refused"
        };
        match self.listing {
            Listing::All if omission.skip != Some(Skip::Exists) => {}
            Listing::FirstRefused if omission.skip.is_none() && self.summary.refused <= FIRST_REFUSED => {}
            _ => return Ok(()),
        }
        if !self.output.is_json() {
            self.note(&format!("{outcome} {omission}"));
            return Ok(());
        }
        let Omission { position, key, detail, .. } = omission;
        let line = json!({"outcome": outcome, "position": position.to_string(), "key": key, "detail": detail});
        // A closed pipe must not end an unfinished import with exit code 0.
        let printed = self.progress.suspend(|| self.output.json_line(&line));
        printed.map_err(|error| Error::other(error.message))
    }

    /// Prints a line above the progress bar, unless the output is JSON.
    fn note(&self, text: &str) {
        if !self.output.is_json() {
            self.progress.suspend(|| self.output.note(text));
        }
    }

    /// Prints a warning without waiting for the summary. JSON has it only in the summary.
    pub fn warn_now(&mut self, warning: &str) {
        if self.output.is_json() {
            self.warn(warning.to_owned());
        } else {
            self.note(&format!("warning: {warning}"));
        }
    }

    pub fn warn(&mut self, warning: String) {
        self.summary.warnings.push(warning);
    }

    pub fn finish_dry_run(mut self, result: Result<()>) -> Result<()> {
        self.summary.dry_run = true;
        self.finish(result)
    }

    /// Prints the summary of a check that prevented the import.
    pub fn finish_unwritten(mut self, result: Result<()>) -> Result<()> {
        if self.listing == Listing::FirstRefused && self.summary.refused > FIRST_REFUSED {
            self.note(&format!(
                "and {} more; --dry-run lists all",
                HumanCount(self.summary.refused - FIRST_REFUSED)
            ));
        }
        self.summary = Summary {
            refused: self.summary.refused,
            ..Summary::default()
        };
        self.finish(result)
    }

    /// Prints the summary, and returns `result`. An import that has refused a record is not a success.
    pub fn finish(mut self, mut result: Result<()>) -> Result<()> {
        self.progress.finish_and_clear();
        if result.is_ok() && self.summary.refused > 0 {
            let records = count(self.summary.refused, "invalid record");
            result = Err(Error::partial(format!("--skip-invalid leaves out {records}")));
        }
        self.summary.complete = result.is_ok();
        for warning in &self.summary.warnings {
            self.note(&format!("warning: {}", crate::output::escape(warning)));
        }
        let printed = if self.output.is_json() {
            self.output.json_line(&self.summary)
        } else {
            self.output.text(self.summary.text())
        };
        match result {
            Err(error) if self.summary.unknown > 0 => Err(Error {
                kind: ErrorKind::OutcomeUnknown,
                ..error
            }),
            // The exit code for an unavailable server promises that nothing was done.
            Err(error) if error.kind == ErrorKind::Unavailable && self.summary.written > 0 => Err(Error {
                kind: ErrorKind::Other,
                ..error
            }),
            result => result.and(printed),
        }
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.progress.finish_and_clear();
    }
}

impl Summary {
    fn text(&self) -> String {
        let reasons = self.skipped_by_reason.iter();
        let reasons: Vec<_> = reasons
            .map(|(skip, records)| format!("{} {}", HumanCount(*records), skip.describe()))
            .collect();
        let reasons = if reasons.is_empty() {
            String::new()
        } else {
            format!(" ({})", reasons.join(", "))
        };
        let unknown = if self.unknown == 0 {
            String::new()
        } else {
            format!(", {} unknown", HumanCount(self.unknown))
        };
        let verb = if self.dry_run { "would be written" } else { "written" };
        let written = count(self.written, "record");
        let skipped = HumanCount(self.skipped);
        let refused = HumanCount(self.refused);
        format!("{written} {verb}, {skipped} skipped{reasons}, {refused} refused{unknown}")
    }
}
