//! What this member's frames carry beside their bodies, and what is learned from those of others: clocks, stamps and room; and how bodies
//! are packed and members greeted. One for all connections of a member.

use std::sync::Arc;

use kvfleet_identity::ClusterId;

use super::{
    clock::Clock,
    disk_space::DiskSpace,
    frame::Header,
    hello::{Greeter, Hello},
    packing::Packing,
    states::PeerStates,
};

/// Shared by all connections.
#[derive(Debug)]
pub(super) struct Piggyback {
    pub(super) clock: Arc<Clock>,
    pub(super) space: Arc<DiskSpace>,
    pub(super) greeter: Greeter,
    pub(super) packing: Arc<Packing>,
    pub(super) states: PeerStates,
}

/// Who speaks to whom.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    /// The format of the frames.
    pub(super) format: u8,
    pub(super) cluster: ClusterId,
    pub(super) shard: u32,
    pub(super) sender: u64,
    pub(super) target: u64,
}

impl Piggyback {
    pub(super) fn new(own: Hello, compress_above: u64) -> Self {
        Piggyback {
            clock: Arc::new(Clock::new(own.sender)),
            space: Arc::new(DiskSpace::default()),
            greeter: Greeter::new(own),
            packing: Arc::new(Packing::new(compress_above)),
            states: PeerStates::default(),
        }
    }

    /// Takes in what a frame of another member carried.
    pub(super) fn hear(&self, header: &Header) {
        self.clock.hear(header.sender, header.clock_ms, header.stamp_ms);
        self.space.hear(header.sender, header.room);
    }
}
