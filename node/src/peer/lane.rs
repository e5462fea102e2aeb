//! The connections to one member, by what goes over them.

use std::time::Duration;

/// Which of the connections to a member a request takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Log entries, in order.
    Log,
    /// Votes, heartbeats, hand-overs: small, and late is as bad as lost.
    Control,
    /// Forwarded commands and read indexes.
    Calls,
    /// Snapshots: large, and nothing else may wait behind them.
    Snapshot,
}

impl Lane {
    /// How long nothing may be heard while a caller waits for an answer before the connection counts as dead. The log's and the calls'
    /// limit is above the time that a slow disk may hold up a member (it exits after 3 s).
    pub(super) const fn read_timeout(self) -> Duration {
        match self {
            Lane::Control => Duration::from_millis(900),
            Lane::Log | Lane::Calls | Lane::Snapshot => Duration::from_secs(4),
        }
    }
}
