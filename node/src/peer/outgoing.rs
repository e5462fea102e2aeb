//! The way out of a connection, from either end. In: frames that wait. Out: their bytes, in the same order. Absent: who waits for an answer.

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

/// Frames that wait are written together up to this many bytes.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// A frame that waits.
#[derive(Debug)]
pub(super) struct OutgoingFrame {
    pub(super) kind: FrameKind,
    pub(super) method: RpcMethod,
    pub(super) request_id: u64,
    pub(super) body: WireBody,
    /// For the memory of the body.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

/// Sends until the connection ends; the reason is for the log.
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
        // Only now have the bodies left memory.
        permits.clear();
        bytes.clear();
        if bytes.capacity() > 4 * MAX_BATCH_BYTES {
            bytes = BytesMut::new();
        }
    }
    "it was closed".to_owned()
}
