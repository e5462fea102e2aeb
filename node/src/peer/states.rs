//! Logs one line when a peer goes down and one when it is back, however many connections and requests fail in between.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use super::link::PeerAddress;

/// Peers that are remembered as down: many times the size of a group, because replaced members never come back.
const MAX_DOWN: usize = 64;

/// The peers that this member has reported as down.
#[derive(Debug, Default)]
pub struct PeerStates {
    down: Mutex<BTreeSet<u64>>,
}

impl PeerStates {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.down.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a failure. Returns whether the peer was up before.
    pub fn down(&self, peer: &PeerAddress, reason: &str) -> bool {
        let mut down = self.lock();
        if down.len() >= MAX_DOWN && !down.contains(&peer.id) {
            down.pop_first();
        }
        let changed = down.insert(peer.id);
        if changed {
            tracing::warn!(
                member = format_args!("{:x}", peer.id),
                address = peer.address,
                reason,
                "peer is unreachable"
            );
        }
        changed
    }

    /// Records a success. Returns whether the peer was down before.
    pub fn up(&self, peer: &PeerAddress) -> bool {
        let changed = self.lock().remove(&peer.id);
        if changed {
            tracing::info!(
                member = format_args!("{:x}", peer.id),
                address = peer.address,
                "peer is reachable again"
            );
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
        let peer = PeerAddress {
            id: 7,
            address: "m7:7000".to_owned(),
        };
        assert!(!states.up(&peer));
        assert_eq!([states.down(&peer, "refused"), states.down(&peer, "timeout")], [true, false]);
        assert_eq!([states.up(&peer), states.up(&peer)], [true, false]);
    }
}
