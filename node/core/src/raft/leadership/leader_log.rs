//! Logs each new leader and the loss of a leader, once per change.

use kvfleet_api::admin::MemberAddress;

/// The last leader that this member has logged.
#[derive(Default)]
pub(super) struct LeaderLog {
    last: Option<LoggedLeader>,
    /// The number of leaders after the first. A member that is elected again counts again.
    pub(super) changes: u64,
}

struct LoggedLeader {
    name: String,
    term: u64,
    is_lost: bool,
}

impl LeaderLog {
    /// Takes this member's term, and the leader if one is available. A term has at most one leader.
    pub(super) fn observe(&mut self, term: u64, leader: Option<&MemberAddress>) {
        match (&mut self.last, leader) {
            (Some(last), Some(_)) if last.term == term => {
                if last.is_lost {
                    tracing::info!(leader = last.name, term, "the leader is available again");
                    last.is_lost = false;
                }
            }
            (last, Some(leader)) => {
                let previous = last.as_ref().map(|last| last.name.as_str());
                tracing::info!(leader = leader.name, term, previous, "the shard has a new leader");
                self.changes += u64::from(previous.is_some());
                *last = Some(LoggedLeader {
                    name: leader.name.clone(),
                    term,
                    is_lost: false,
                });
            }
            (Some(last), None) if !last.is_lost => {
                // Not a warning, because a planned transfer also passes through this state.
                tracing::info!(leader = last.name, term = last.term, "this member has lost the leader");
                last.is_lost = true;
            }
            (_, None) => {}
        }
    }
}
