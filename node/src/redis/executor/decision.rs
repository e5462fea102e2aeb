//! Decides what a round needs before its replies may be sent.

/// The view and the time on which a round has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Basis {
    /// This member's latest view, which is stale if another member leads.
    LatestView,
    /// A view that a read barrier has confirmed after all commands of the round arrived.
    Barrier,
    /// Such a view, at a time that the log has recorded.
    RecordedTime,
}

/// The properties of a finished run that its consistency depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RunSummary {
    pub(crate) is_spoiled: bool,
    pub(crate) has_changes: bool,
    /// Whether a range was read. A write can check only single keys.
    pub(crate) has_scanned: bool,
    /// Whether a record counted as absent although the log has not reached its expiry.
    pub(crate) has_unrecorded_expiry: bool,
    /// Set if a result depends on the executor's memory, such as its subscribers. That is complete only while the member leads in this term.
    pub(crate) required_term: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    RunAgain,
    /// Fail the units that only the leader may run.
    Refuse,
    /// Confirm the view, and run again if it has changed.
    Barrier,
    /// Write the time to the log, and run again at that time.
    RecordTime,
    /// Propose the changes, if there are any, and reply.
    Commit,
}

/// `own_term` is the term in which this member leads. It must be read after the barrier, which a deposed leader gets from the new one.
pub(crate) fn next_step(run: RunSummary, basis: Basis, own_term: Option<u64>) -> Step {
    // The conditions of a write check every key that was read, at the time of its log entry.
    let is_checked = run.has_changes && !run.has_scanned;
    match basis {
        _ if run.is_spoiled => Step::RunAgain,
        _ if run.required_term.is_some_and(|term| Some(term) != own_term) => Step::Refuse,
        _ if is_checked => Step::Commit,
        Basis::LatestView => Step::Barrier,
        Basis::Barrier if run.has_unrecorded_expiry => Step::RecordTime,
        Basis::Barrier | Basis::RecordedTime => Step::Commit,
    }
}

#[cfg(test)]
mod tests {
    use super::{Step::*, *};

    #[test]
    fn round_commits_only_after_its_reads_are_confirmed() {
        // The run, the member's own term, and the step for each basis.
        for (words, own_term, steps) in [
            ("read", Some(3), [Barrier, Commit, Commit]),
            ("read", None, [Barrier, Commit, Commit]),
            ("expiry", Some(3), [Barrier, RecordTime, Commit]),
            ("change", Some(3), [Commit; 3]),
            ("change", None, [Commit; 3]),
            ("change expiry", Some(3), [Commit; 3]),
            ("change scan", Some(3), [Barrier, Commit, Commit]),
            ("change scan expiry", Some(3), [Barrier, RecordTime, Commit]),
            ("change spoiled", Some(3), [RunAgain; 3]),
            ("publish", Some(3), [Barrier, Commit, Commit]),
            ("publish", Some(5), [Refuse; 3]),
            ("change publish", Some(3), [Commit; 3]),
            ("change publish", None, [Refuse; 3]),
        ] {
            let run = RunSummary {
                is_spoiled: words.contains("spoiled"),
                has_changes: words.contains("change"),
                has_scanned: words.contains("scan"),
                has_unrecorded_expiry: words.contains("expiry"),
                required_term: words.contains("publish").then_some(3),
            };
            let found = [Basis::LatestView, Basis::Barrier, Basis::RecordedTime].map(|basis| next_step(run, basis, own_term));
            assert_eq!(found, steps, "{words} in {own_term:?}");
        }
    }
}
