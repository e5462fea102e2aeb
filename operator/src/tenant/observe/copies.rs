//! Chooses among the rows that several shards have under one tenant name.
//!
//! A move leaves a row on its source until it is finished. A rebuild or old volumes can bring back a copy from before a move.

use kvfleet_api::tenant::{TenantReport, TenantState};

#[derive(Clone, Copy, Debug)]
pub struct TenantCopy<'a> {
    pub shard: u32,
    pub report: &'a TenantReport,
}

impl TenantCopy<'_> {
    /// Returns the target shard if the tenant has left, so that the row only points there.
    pub fn left_for(self) -> Option<u32> {
        let departure = self.report.departure.as_ref()?;
        departure.left.map(|_| departure.to)
    }

    pub fn is_served(self) -> bool {
        self.report.state == TenantState::Active && self.left_for().is_none()
    }

    /// Whether this is a later state of the same tenant. The moves of a deleted tenant do not count against a new one with its name.
    pub fn supersedes(self, other: TenantCopy<'_>) -> bool {
        let is_same = self.identity() == other.identity() || self.report.config.uid == other.report.config.uid;
        is_same && self.progress() > other.progress()
    }

    fn identity(self) -> (u32, u32) {
        self.report
            .origin
            .map_or((self.shard, self.report.id), |origin| (origin.shard, origin.id))
    }

    fn progress(self) -> (u64, bool) {
        (self.report.origin.map_or(0, |origin| origin.moves), self.left_for().is_some())
    }
}

/// Returns the row that counts for a Tenant, which may be one that has left.
///
/// An in-flight write of a previous operator may have put a new name on a second shard. No token was issued for that copy, so it is empty.
pub fn current<'a>(copies: &[TenantCopy<'a>], is_own: impl Fn(&TenantReport) -> bool) -> Option<TenantCopy<'a>> {
    let latest = copies
        .iter()
        .copied()
        .filter(|copy| !copies.iter().any(|other| other.supersedes(*copy)));
    latest.max_by_key(|copy| (is_own(copy.report), copy.is_served(), copy.report.usage.keys))
}

#[cfg(test)]
mod tests {
    use kvfleet_api::moves::{Departure, Left, Origin};

    use super::*;
    use crate::tenant::fixtures::stored_tenant;

    fn row(moves: u64, keys: u64, left_for: Option<u32>) -> TenantReport {
        let mut report = stored_tenant();
        let left = Some(Left {
            freeze: 1,
            revision: 2,
            at_ms: 3,
        });
        report.origin = (moves > 0).then_some(Origin { shard: 0, id: 1, moves });
        report.departure = left_for.map(|to| Departure {
            id: "move".to_owned(),
            to,
            freeze: None,
            left,
        });
        report.usage.keys = keys;
        report
    }

    #[test]
    fn copy_with_more_moves_is_current_unless_it_is_another_tenant() {
        let mut deleted = row(5, 9, None);
        deleted.config.uid = "u0".to_owned();
        deleted.origin.as_mut().unwrap().id = 7;
        for (case, rows, expected) in [
            ("committed", [row(0, 9, Some(1)), row(1, 1, None)], 1),
            ("moved back", [row(2, 1, None), row(1, 9, Some(0))], 0),
            ("old volumes", [row(0, 9, None), row(1, 1, None)], 1),
            ("old volumes during a move", [row(0, 9, None), row(1, 1, Some(2))], 1),
            ("placed twice", [row(0, 9, None), row(0, 0, None)], 0),
            ("old volumes of a deleted tenant", [row(0, 1, None), deleted], 0),
        ] {
            let copies: Vec<_> = (0..).zip(&rows).map(|(shard, report)| TenantCopy { shard, report }).collect();
            assert_eq!(current(&copies, |row| row.config.uid == "u1").unwrap().shard, expected, "{case}");
        }
    }
}
