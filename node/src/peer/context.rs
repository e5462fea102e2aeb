//! What this member's frames carry beside their bodies, and what is learned from those of others: clocks, stamps and room; and how bodies
//! are packed and members greeted. One for all connections of a member.

use std::sync::Arc;

use kvfleet_identity::ClusterId;

use super::{
    clock::ShardClock,
    compression::Compressor,
    disk_space::DiskSpace,
    frame::FrameHeader,
    hello::{Greeter, Hello},
    states::PeerStates,
};

/// Shared by all connections.
#[derive(Debug)]
pub(super) struct PeerContext {
    pub(super) clock: Arc<ShardClock>,
    pub(super) space: Arc<DiskSpace>,
    pub(super) greeter: Greeter,
    pub(super) compressor: Arc<Compressor>,
    pub(super) states: PeerStates,
}

/// Who speaks to whom.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoints {
    /// The format of the frames.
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

    /// Takes in what a frame of another member carried.
    pub(super) fn observe(&self, header: &FrameHeader) {
        self.clock.observe(header.sender, header.clock_ms, header.timestamp_ms);
        self.space.observe(header.sender, header.free_bytes);
    }
}
