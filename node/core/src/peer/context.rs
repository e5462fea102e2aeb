//! State shared by all peer connections of a member: the clock and free disk space that frames piggyback, compression, hellos and
//! reachability.

use std::{collections::BTreeSet, sync::Arc};

use kvfleet_identity::ClusterId;

use super::{
    clock::ShardClock,
    compression::Compressor,
    disk_space::DiskSpace,
    frame::FrameHeader,
    hello::{Greeter, Hello},
};
use crate::locked::Locked;

#[derive(Debug)]
pub(super) struct PeerContext {
    pub(super) clock: Arc<ShardClock>,
    pub(super) space: Arc<DiskSpace>,
    pub(super) greeter: Greeter,
    pub(super) compressor: Arc<Compressor>,
    pub(super) states: PeerStates,
}

/// The two ends of a connection, as written in its frame headers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoints {
    /// The negotiated frame format.
    pub(super) format: u8,
    pub(super) cluster: ClusterId,
    pub(super) shard: u32,
    pub(super) sender: u64,
    pub(super) target: u64,
}

impl PeerContext {
    pub(super) fn new(hello: Hello, compress_above: u64) -> Self {
        PeerContext {
            clock: Arc::new(ShardClock::new(hello.sender)),
            space: Arc::new(DiskSpace::default()),
            greeter: Greeter::new(hello),
            compressor: Arc::new(Compressor::new(compress_above)),
            states: PeerStates::default(),
        }
    }

    /// Records the clock, timestamp and free space from a peer's frame.
    pub(super) fn observe(&self, header: &FrameHeader) {
        self.clock.observe(header.sender, header.clock_ms, header.timestamp_ms);
        self.space.observe(header.sender, header.free_bytes, header.usable_bytes);
    }
}

/// Peers that are remembered as down: many times the size of a group, because replaced members never come back.
const MAX_DOWN: usize = 64;

/// The peers that this member has reported as down. Logs one line when a peer goes down and one when it is back, however many connections
/// and requests fail in between.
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
