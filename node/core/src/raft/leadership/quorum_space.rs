//! Decides whether a majority of the voters has free disk space.

use std::collections::BTreeSet;

/// Free disk space of a majority of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuorumSpace {
    /// A majority has free space, or no voter is known to be full: a missing report alone is no reason to reject writes.
    Free,
    /// The result depends on voters that have not reported.
    Unknown,
    /// Too many voters are full.
    Full,
}

impl QuorumSpace {
    /// Requires a majority in each of `voter_sets`. `free_bytes` returns `None` for a voter without a recent report.
    pub(super) fn of(voter_sets: &[BTreeSet<u64>], free_bytes: impl Fn(u64) -> Option<u64>) -> Self {
        let has_majority = |counts: fn(Option<u64>) -> bool| {
            voter_sets
                .iter()
                .all(|set| set.iter().filter(|id| counts(free_bytes(**id))).count() > set.len() / 2)
        };
        let is_any_full = voter_sets.iter().flatten().any(|id| free_bytes(*id) == Some(0));
        if !is_any_full || has_majority(|free| free.is_some_and(|bytes| bytes > 0)) {
            QuorumSpace::Free
        } else if has_majority(|free| free != Some(0)) {
            QuorumSpace::Unknown
        } else {
            QuorumSpace::Full
        }
    }
}

/// Returns the largest number of bytes that a majority in each of `voter_sets` has.
pub(super) fn quorum_minimum(voter_sets: &[BTreeSet<u64>], bytes: impl Fn(u64) -> u64) -> u64 {
    let of_majority = |set: &BTreeSet<u64>| {
        let mut sorted: Vec<_> = set.iter().map(|id| bytes(*id)).collect();
        sorted.sort_unstable();
        sorted.into_iter().rev().nth(set.len() / 2)
    };
    voter_sets.iter().filter_map(of_majority).min().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::{QuorumSpace, quorum_minimum};

    #[test]
    fn quorum_minimum_is_reached_by_a_majority_of_each_set() {
        assert_eq!(quorum_minimum(&[[7].into()], |id| id), 7);
        assert_eq!(quorum_minimum(&[[1, 5, 9].into()], |id| id), 5);
        assert_eq!(quorum_minimum(&[[1, 5, 9].into(), [1, 3, 5, 9].into()], |id| id), 3);
    }

    #[test]
    fn a_voter_that_has_not_reported_does_not_count_as_full() {
        for (reports, expected) in [
            ([Some(1), None, None], QuorumSpace::Free),
            ([Some(1), Some(0), Some(1)], QuorumSpace::Free),
            ([Some(1), Some(0), None], QuorumSpace::Unknown),
            ([Some(0), Some(0), None], QuorumSpace::Full),
            ([Some(1), Some(0), Some(0)], QuorumSpace::Full),
        ] {
            let free_bytes = |id: u64| reports.get(id as usize).copied().flatten();
            assert_eq!(QuorumSpace::of(&[[0, 1, 2].into()], free_bytes), expected, "{reports:?}");
        }
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let sets = [[0, 1, 2].into(), [1, 2, 3].into()];
        assert_eq!(QuorumSpace::of(&sets, |id| Some(u64::from(id < 2))), QuorumSpace::Full);
    }
}
