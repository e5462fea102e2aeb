//! Logs one line when a peer goes down and one when it is back, however many connections and requests fail in between.

use std::collections::BTreeSet;

use crate::locked::Locked;

/// Peers that are remembered as down: many times the size of a group, because replaced members never come back.
const MAX_DOWN: usize = 64;

/// The peers that this member has reported as down.
#[derive(Debug, Default)]
pub struct PeerStates {
    down: Locked<BTreeSet<u64>>,
}

impl PeerStates {
    /// Records a failure. Returns whether the peer was up before.
    pub fn down(&self, member: u64, address: &str, reason: &str) -> bool {
        let mut down = self.down.lock();
        if down.len() >= MAX_DOWN && !down.contains(&member) {
            down.pop_first();
        }
        let changed = down.insert(member);
        if changed {
            tracing::warn!(member = %member, address, reason, "peer is unreachable");
        }
        changed
    }

    /// Records a success. Returns whether the peer was down before.
    pub fn up(&self, member: u64, address: &str) -> bool {
        let changed = self.down.lock().remove(&member);
        if changed {
            tracing::info!(member = %member, address, "peer is reachable again");
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_reported() {
        let states = PeerStates::default();
        assert!(!states.up(7, "m7:7000"));
        assert_eq!(
            [states.down(7, "m7:7000", "refused"), states.down(7, "m7:7000", "timeout")],
            [true, false]
        );
        assert_eq!([states.up(7, "m7:7000"), states.up(7, "m7:7000")], [true, false]);
    }
}
