//! Traffic classes. Each lane has its own connection to a peer.

use std::time::Duration;

/// Selects the connection that carries a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Log entries, in order.
    Log,
    /// Votes, heartbeats and leadership transfers, which are small and useless when late.
    Control,
    /// Forwarded commands and read indexes.
    Calls,
    /// Snapshots, which are large and must not delay other traffic.
    Snapshot,
}

impl Lane {
    /// Returns how long a connection may stay silent while a caller waits before it counts as dead.
    ///
    /// This need not cover a disk stall (`--disk-timeout`, 45 s by default). A silent connection is pinged after each third of the timeout,
    /// and the peer responds to a ping without using its disk. A peer stops reading only if its append queue or its memory budget for the
    /// connection is full. The timeout then fails the waiting calls, and the next call opens a new connection.
    pub(super) const fn read_timeout(self) -> Duration {
        match self {
            Lane::Control => Duration::from_millis(900),
            Lane::Log | Lane::Calls | Lane::Snapshot => Duration::from_secs(4),
        }
    }
}
