//! The write loop of a peer connection, used by both the client and the server side.

use bytes::BytesMut;
use tokio::{
    io::AsyncWrite,
    sync::{OwnedSemaphorePermit, mpsc},
};

use super::{
    compression::WireBody,
    context::{Endpoints, PeerContext},
    frame::{self, FrameHeader, FrameKind, RpcMethod},
};

/// Queued frames are combined into one write of up to about this size.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// A queued frame.
#[derive(Debug)]
pub(super) struct OutgoingFrame {
    pub(super) kind: FrameKind,
    pub(super) method: RpcMethod,
    pub(super) request_id: u64,
    pub(super) body: WireBody,
    /// Accounts for the body's memory.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

/// Writes queued frames in order until the connection ends, and returns the reason for logging.
pub(super) async fn send<W: AsyncWrite + Unpin>(
    mut writer: W,
    endpoints: Endpoints,
    context: &PeerContext,
    mut queue: mpsc::UnboundedReceiver<OutgoingFrame>,
) -> String {
    let mut bytes = BytesMut::new();
    let mut permits = Vec::new();
    while let Some(first) = queue.recv().await {
        let mut next = Some(first);
        while let Some(outgoing) = next {
            let (clock_ms, timestamp_ms) = context.clock.frame_times();
            let header = FrameHeader {
                format: endpoints.format,
                kind: outgoing.kind,
                method: outgoing.method,
                compressed: outgoing.body.compressed,
                shard: endpoints.shard,
                cluster: endpoints.cluster,
                sender: endpoints.sender,
                target: endpoints.target,
                clock_ms,
                timestamp_ms,
                free_bytes: context.space.advertised(),
                request_id: outgoing.request_id,
                usable_bytes: context.space.local_usable(),
            };
            frame::write(&mut bytes, &header, &outgoing.body.bytes);
            context.compressor.count_sent(&outgoing.body);
            permits.extend(outgoing.permit);
            next = if bytes.len() < MAX_BATCH_BYTES {
                queue.try_recv().ok()
            } else {
                None
            };
        }
        if let Err(error) = frame::send(&mut writer, &bytes).await {
            return error.to_string();
        }
        // The bodies occupy memory until they are written.
        permits.clear();
        bytes.clear();
        if bytes.capacity() > 4 * MAX_BATCH_BYTES {
            bytes = BytesMut::new();
        }
    }
    "it was closed".to_owned()
}
