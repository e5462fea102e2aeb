//! State shared by all peer connections of a member: the clock and free disk space that frames piggyback, compression, hellos and
//! reachability.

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
        self.space.observe(header.sender, header.free_bytes);
    }
}
