//! Decides whether rows that do not match their digest are damaged, or whether the digest is wrong.
//!
//! The *drift* is the digest of the rows minus the stored one. A bug in apply gives every member the same drift, but a disk changes only
//! that of its own member. Correct writes keep the drift, so members need not scrub at the same log index.
//!
//! Different drifts count as evidence only at the same index, because a bug may have struck between two scrubs. For example, A finds a
//! drift at index 100, and B last found none at 5. B scrubs again, and finds none at 200. A scrubs again, and finds its drift at 300. So A
//! had that drift at 200, when B had none.

use std::collections::BTreeMap;

use crate::raft::engine::encoding::ScrubReport;

/// Checkpoint digests by log index.
pub(super) type DigestMap = BTreeMap<u64, u128>;

/// The last scrub and the recent checkpoints of one member.
#[derive(Clone)]
pub(super) struct Evidence {
    pub(super) scrub: ScrubReport,
    pub(super) checkpoints: DigestMap,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Too few voters have a comparable scrub.
    Undecided,
    /// The only voter has these rows. Nothing confirms them, and nothing could replace them.
    SoleVoter,
    /// A majority of several voters has the same rows.
    Shared,
    /// All voters have the same rows, and there are several.
    Unanimous,
    Damaged,
}

/// Judges a member whose scrub has found a drift. `reports` are those of the voters that have one, including that member if it votes.
pub(super) fn judge(own: &Evidence, reports: &[Evidence], voters: usize) -> Verdict {
    let has_same_rows = |other: &&Evidence| other.scrub.drift == own.scrub.drift && has_same_digest(own, other) != Some(false);
    match reports.iter().filter(has_same_rows).count() {
        1 if voters == 1 => return Verdict::SoleVoter,
        same if same == voters && voters > 1 => return Verdict::Unanimous,
        same if same > voters / 2 => return Verdict::Shared,
        _ => {}
    }
    let opposing = || reports.iter().filter(|other| contradicts(own.scrub, other.scrub));
    let is_majority = |drift| opposing().filter(|other| other.scrub.drift == drift).count() > voters / 2;
    // Rows that match the same digest prove that digest right, even without a majority.
    let proves_digest = |other: &Evidence| other.scrub.drift == 0 && has_same_digest(own, other) == Some(true);
    if opposing().any(|other| is_majority(other.scrub.drift) || proves_digest(other)) {
        Verdict::Damaged
    } else {
        Verdict::Undecided
    }
}

/// Whether a new scrub at the index `applied` would make this member's report comparable with a different one.
pub(super) fn needs_scrub(own: Option<ScrubReport>, other: ScrubReport, applied: u64) -> bool {
    applied >= other.since && own.map_or(other.drift != 0, |own| own.drift != other.drift && own.index < other.since)
}

/// Whether the members had different drifts at the same index.
fn contradicts(own: ScrubReport, other: ScrubReport) -> bool {
    own.drift != other.drift && own.since.max(other.since) <= own.index.min(other.index)
}

/// Compares the newest common checkpoint since the drift was found, if there is one.
fn has_same_digest(own: &Evidence, other: &Evidence) -> Option<bool> {
    let mut recent = own.checkpoints.range(own.scrub.since..).rev();
    recent.find_map(|(index, digest)| Some(other.checkpoints.get(index)? == digest))
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    fn scrubbed(index: u64, drift: u128) -> Evidence {
        Evidence {
            scrub: ScrubReport {
                since: index,
                index,
                drift,
            },
            checkpoints: [(4096, 1)].into(),
        }
    }

    /// Judges a voter that has had the drift 7 from index 100 to 300.
    fn verdict(others: &[Evidence], voters: usize) -> Verdict {
        let mut own = scrubbed(300, 7);
        own.scrub.since = 100;
        judge(&own, &[others, std::slice::from_ref(&own)].concat(), voters)
    }

    #[test]
    fn same_drift_counts_at_any_index() {
        assert_eq!(verdict(&[], 1), SoleVoter);
        assert_eq!(verdict(&[], 3), Undecided);
        assert_eq!(verdict(&[scrubbed(5, 7)], 3), Shared);
        assert_eq!(verdict(&[scrubbed(5, 7)], 4), Undecided);
        assert_eq!(verdict(&[scrubbed(5, 7), scrubbed(200, 0)], 3), Shared);
        assert_eq!(verdict(&[scrubbed(5, 7), scrubbed(900, 7)], 3), Unanimous);
    }

    #[test]
    fn other_drift_counts_only_at_the_same_index() {
        for drift in [0, 8] {
            for (index, expected) in [(99, Undecided), (100, Damaged), (300, Damaged), (301, Undecided)] {
                assert_eq!(verdict(&[scrubbed(index, drift), scrubbed(index, drift)], 3), expected, "{index}");
            }
        }
        assert_eq!(verdict(&[scrubbed(200, 8), scrubbed(200, 9)], 3), Undecided);
    }

    #[test]
    fn single_voter_counts_only_with_the_same_digest() {
        assert_eq!(verdict(&[scrubbed(200, 0)], 3), Damaged);
        for (drift, checkpoint) in [(0, (4096, 2)), (0, (8192, 1)), (7, (4096, 2))] {
            let mut other = scrubbed(200, drift);
            other.checkpoints = [checkpoint].into();
            assert_eq!(verdict(&[other], 3), Undecided, "{drift} {checkpoint:?}");
        }
    }

    #[test]
    fn only_the_earlier_of_two_different_scrubs_is_repeated() {
        let [early, drifted, late] = [(5, 0), (100, 7), (200, 0)].map(|(index, drift)| scrubbed(index, drift).scrub);
        assert!(needs_scrub(None, drifted, 100) && needs_scrub(Some(early), drifted, 100) && needs_scrub(Some(drifted), late, 200));
        assert!(!needs_scrub(Some(early), drifted, 99) && !needs_scrub(Some(late), drifted, 300));
        assert!(!needs_scrub(None, late, 300) && !needs_scrub(Some(early), late, 300));
    }
}
