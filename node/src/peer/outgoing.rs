//! The way out of a connection, from either end. In: frames that wait. Out: their bytes, in the same order. Absent: who waits for an answer.

use bytes::BytesMut;
use tokio::{
    io::AsyncWrite,
    sync::{OwnedSemaphorePermit, mpsc},
};

use super::{
    frame::{self, Header, Kind, Method},
    packing::Body,
    piggyback::{Ends, Piggyback},
};

/// Frames that wait are written together up to this many bytes.
const WRITE_BYTES: usize = 256 << 10;

/// A frame that waits.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) kind: Kind,
    pub(super) method: Method,
    pub(super) request: u64,
    pub(super) body: Body,
    /// For the memory of the body.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

/// Sends until the connection ends; the reason is for the log.
pub(super) async fn send<W: AsyncWrite + Unpin>(
    mut writer: W,
    ends: Ends,
    piggyback: &Piggyback,
    mut waiting: mpsc::UnboundedReceiver<Outgoing>,
) -> String {
    let mut bytes = BytesMut::new();
    let mut permits = Vec::new();
    while let Some(first) = waiting.recv().await {
        let mut next = Some(first);
        while let Some(outgoing) = next {
            let (clock_ms, stamp_ms) = piggyback.clock.speak();
            let header = Header {
                format: ends.format,
                kind: outgoing.kind,
                method: outgoing.method,
                packed: outgoing.body.packed,
                shard: ends.shard,
                cluster: ends.cluster,
                sender: ends.sender,
                target: ends.target,
                clock_ms,
                stamp_ms,
                room: piggyback.space.advertised(),
                request: outgoing.request,
            };
            frame::write(&mut bytes, &header, &outgoing.body.bytes);
            piggyback.packing.count_sent(&outgoing.body);
            permits.extend(outgoing.permit);
            next = if bytes.len() < WRITE_BYTES { waiting.try_recv().ok() } else { None };
        }
        if let Err(error) = frame::send(&mut writer, &bytes).await {
            return error.to_string();
        }
        // Only now have the bodies left memory.
        permits.clear();
        bytes.clear();
        if bytes.capacity() > 4 * WRITE_BYTES {
            bytes = BytesMut::new();
        }
    }
    "it was closed".to_owned()
}
