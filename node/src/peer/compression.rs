//! Bodies on their way: compressed where they are long and that makes them shorter. In: a body. Out: what is sent, and a body again; a
//! claimed length is checked before anything is allocated for it. Also counts what goes over the wire and what it stands for.
//!
//! A packed body is the length of the plain one (u32) and an LZ4 block. Whether a body is packed is a bit of the frame's header, so either
//! end may stop packing at any time.

use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering},
};

use bytes::{Buf, Bytes};
use lz4_flex::block;

use super::frame::{HEADER_BYTES, LENGTH_BYTES, MAX_FRAME_BYTES};
use crate::runtime;

/// The plain length in front of a packed body.
const PREFIX_BYTES: usize = 4;
/// No LZ4 block stands for more than this many times its own length.
const MAX_RATIO: usize = 255;
/// After bodies that did not shrink, at most this many are sent as they are before it is tried again.
const MAX_SKIPPED: u32 = 15;

/// From this plain length on a body is packed and unpacked on a thread for work that blocks: 64 KiB take some 50 µs, a whole frame tens of
/// milliseconds, and the thread that asks may be the one that sends heartbeats.
pub(super) const OFFLOAD_BYTES: usize = 64 << 10;

/// A body as it is sent.
#[derive(Clone, Debug)]
pub(super) struct WireBody {
    pub(super) bytes: Bytes,
    pub(super) compressed: bool,
    /// The length before packing.
    pub(super) raw_len: usize,
}

impl WireBody {
    /// As it is.
    pub(super) fn raw(bytes: Bytes) -> Self {
        WireBody {
            raw_len: bytes.len(),
            compressed: false,
            bytes,
        }
    }
}

/// Bytes that this member has sent to its peers and received from them since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Sent, as they went over the wire (before TLS).
    pub sent: u64,
    /// Sent, as they would have gone without compression.
    pub sent_raw: u64,
    /// Received, as they came over the wire.
    pub received: u64,
    /// Received, as they would have come without compression.
    pub received_raw: u64,
}

/// Packs and unpacks for one member, and counts.
#[derive(Debug, Default)]
pub(super) struct Compressor {
    /// Bodies from this length on are packed; 0: none is.
    min_bytes: usize,
    /// How many attempts in a row have brought nothing, and how many bodies are still to be let pass for it: values that are random or
    /// compressed already cost no time then.
    misses: AtomicU32,
    skip: AtomicU32,
    sent: AtomicU64,
    sent_raw: AtomicU64,
    received: AtomicU64,
    received_raw: AtomicU64,
}

/// A packed body that cannot be one. The connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecompressError {
    #[error("a packed body of {compressed} bytes claims {raw}: at most {} are possible", MAX_FRAME_BYTES - HEADER_BYTES)]
    Length { compressed: usize, raw: usize },
    #[error("a packed body cannot be unpacked: it was damaged, or run versions that follow each other")]
    Corrupt,
}

impl Compressor {
    pub(super) fn new(min_bytes: u64) -> Self {
        Compressor {
            min_bytes: usize::try_from(min_bytes).unwrap_or(0),
            ..Compressor::default()
        }
    }

    /// Packs a body, if it is long and becomes shorter.
    pub(super) fn compress(&self, raw: Bytes) -> WireBody {
        if self.min_bytes == 0 || raw.len() < self.min_bytes || self.should_skip() {
            return WireBody::raw(raw);
        }
        match compress_block(&raw) {
            Some(bytes) => {
                self.misses.store(0, Ordering::Relaxed);
                WireBody {
                    bytes,
                    compressed: true,
                    raw_len: raw.len(),
                }
            }
            None => {
                // Two threads may count one miss twice: then it is tried a little later.
                let misses = self.misses.fetch_add(1, Ordering::Relaxed).min(MAX_SKIPPED);
                self.skip.store((1 << misses).min(MAX_SKIPPED), Ordering::Relaxed);
                WireBody::raw(raw)
            }
        }
    }

    /// Whether packing this would hold up a thread of Raft's.
    pub(super) fn should_offload(&self, raw: &Bytes) -> bool {
        self.min_bytes != 0 && raw.len() >= self.min_bytes.max(OFFLOAD_BYTES)
    }

    fn should_skip(&self) -> bool {
        let decrement = |skip: u32| skip.checked_sub(1);
        self.skip.fetch_update(Ordering::Relaxed, Ordering::Relaxed, decrement).is_ok()
    }

    /// Notes a frame that goes out.
    pub(super) fn count_sent(&self, body: &WireBody) {
        let frame = (LENGTH_BYTES + HEADER_BYTES) as u64;
        self.sent.fetch_add(frame + body.bytes.len() as u64, Ordering::Relaxed);
        self.sent_raw.fetch_add(frame + body.raw_len as u64, Ordering::Relaxed);
    }

    /// Notes a frame that came in with so many bytes of body, which stand for so many.
    pub(super) fn count_received(&self, wire_len: usize, raw_len: usize) {
        let frame = (LENGTH_BYTES + HEADER_BYTES) as u64;
        self.received.fetch_add(frame + wire_len as u64, Ordering::Relaxed);
        self.received_raw.fetch_add(frame + raw_len as u64, Ordering::Relaxed);
    }

    pub(super) fn traffic(&self) -> Traffic {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Traffic {
            sent: read(&self.sent),
            sent_raw: read(&self.sent_raw),
            received: read(&self.received),
            received_raw: read(&self.received_raw),
        }
    }
}

/// [Packs](Packing::pack), aside if that takes long.
pub(super) async fn compress_async(compressor: &Arc<Compressor>, raw: Bytes) -> WireBody {
    if !compressor.should_offload(&raw) {
        return compressor.compress(raw);
    }
    let (compressor, fallback) = (Arc::clone(compressor), raw.clone());
    // A runtime that closes down runs nothing more; neither is the body sent then.
    let compressed = runtime::blocking(move || compressor.compress(raw)).await;
    compressed.unwrap_or_else(|_| WireBody::raw(fallback))
}

/// [Unpacks](unpack), aside if that takes long.
pub(super) async fn decompress_async(body: Bytes) -> Result<Bytes, DecompressError> {
    if raw_length(&body)? < OFFLOAD_BYTES {
        return decompress(body);
    }
    let decompressed = runtime::blocking(move || decompress(body)).await;
    decompressed.unwrap_or(Err(DecompressError::Corrupt))
}

pub(super) fn compress_block(raw: &[u8]) -> Option<Bytes> {
    let mut bytes = vec![0; PREFIX_BYTES + block::get_maximum_output_size(raw.len())];
    let (length, rest) = bytes.split_at_mut(PREFIX_BYTES);
    length.copy_from_slice(&u32::try_from(raw.len()).ok()?.to_be_bytes());
    let used = block::compress_into(raw, rest).ok()?;
    bytes.truncate(PREFIX_BYTES + used);
    if bytes.len() >= raw.len() {
        return None;
    }
    // It waits in queues whose bytes are counted.
    bytes.shrink_to_fit();
    Some(bytes.into())
}

/// How long a packed body is when it is unpacked.
pub(super) fn raw_length(body: &Bytes) -> Result<usize, DecompressError> {
    let mut rest = body.clone();
    let raw = rest.try_get_u32().map_err(|_| DecompressError::Corrupt)? as usize;
    if raw > MAX_FRAME_BYTES - HEADER_BYTES || raw > rest.len().saturating_mul(MAX_RATIO) {
        return Err(DecompressError::Length {
            compressed: body.len(),
            raw,
        });
    }
    Ok(raw)
}

/// Unpacks a body.
pub(super) fn decompress(mut body: Bytes) -> Result<Bytes, DecompressError> {
    let mut raw = vec![0; raw_length(&body)?];
    body.advance(PREFIX_BYTES);
    match block::decompress_into(&body, &mut raw) {
        Ok(length) if length == raw.len() => Ok(raw.into()),
        Ok(_) | Err(_) => Err(DecompressError::Corrupt),
    }
}

#[allow(clippy::unwrap_used)]
#[cfg(test)]
mod tests {
    use ring::rand::{SecureRandom, SystemRandom};

    use super::*;

    fn random_bytes(length: usize) -> Bytes {
        let mut bytes = vec![0; length];
        SystemRandom::new().fill(&mut bytes).unwrap();
        bytes.into()
    }

    /// Golden bytes: members of two versions speak to each other. Another version may choose other matches, but must read these.
    #[test]
    fn compressed_encoding_is_stable() {
        let text = Bytes::from_static(b"abcabcabcabcabcabcabcabcabcabcabc");
        let golden = b"\x00\x00\x00\x21\x3fabc\x03\x00\x05\x60abcabc";
        assert_eq!(decompress(Bytes::from_static(golden)).unwrap(), text);
        let body = Compressor::new(1).compress(text.clone());
        assert!(body.compressed);
        assert_eq!(body.bytes.get(..4), golden.get(..4));
        assert_eq!(decompress(body.bytes).unwrap(), text);
    }

    #[test]
    fn short_and_incompressible_bodies_are_sent_raw() {
        let compressor = Compressor::new(100);
        assert!(!compressor.compress(Bytes::from(vec![7; 99])).compressed);
        assert!(compressor.compress(Bytes::from(vec![7; 100])).compressed);
        assert!(!compressor.compress(random_bytes(5_000)).compressed);
        assert!(
            !Compressor::new(0).compress(Bytes::from(vec![7; 1 << 20])).compressed,
            "0 means never"
        );
    }

    #[test]
    fn compression_backs_off_after_misses_and_resumes() {
        let compressor = Compressor::new(1);
        for _ in 0..100 {
            assert!(!compressor.compress(random_bytes(1_000)).compressed);
        }
        let text = Bytes::from(vec![b'x'; 1_000]);
        let first = (0..=MAX_SKIPPED).position(|_| compressor.compress(text.clone()).compressed);
        assert!(first.is_some(), "within {MAX_SKIPPED} bodies");
        assert!(compressor.compress(text).compressed, "and at once after that");
    }

    #[test]
    fn compression_round_trips() {
        let compressor = Compressor::new(1);
        for length in [1, 2, 63, 64, 4_096, 1 << 20] {
            let raw: Bytes = (0..length).map(|index| (index % 7 * index % 11) as u8).collect::<Vec<_>>().into();
            let body = compressor.compress(raw.clone());
            assert_eq!(body.raw_len, length);
            assert_eq!(
                if body.compressed {
                    decompress(body.bytes).unwrap()
                } else {
                    body.bytes
                },
                raw
            );
        }
    }

    #[test]
    fn bomb_is_rejected_before_decompression() {
        let bomb = |raw: u32, rest: &[u8]| {
            let mut bytes = raw.to_be_bytes().to_vec();
            bytes.extend(rest);
            Bytes::from(bytes)
        };
        let max = u32::try_from(MAX_FRAME_BYTES - HEADER_BYTES).unwrap();
        for (raw, rest) in [(max + 1, 1 << 20), (u32::MAX, 1 << 20), (1 << 20, 10), (1, 0)] {
            let body = bomb(raw, &vec![0; rest]);
            assert!(
                matches!(decompress(body), Err(DecompressError::Length { .. })),
                "{raw} out of {rest}"
            );
        }
        assert_eq!(decompress(Bytes::from_static(&[0, 0])), Err(DecompressError::Corrupt));
    }

    #[test]
    fn corrupt_body_is_rejected() {
        let text = Bytes::from("what was said, and what was said again, and again".repeat(20));
        let good = Compressor::new(1).compress(text.clone()).bytes;
        let longer = [&[0, 0, 0, 255], good.get(4..).unwrap()].concat();
        assert_eq!(decompress(Bytes::from(longer)), Err(DecompressError::Corrupt));
        for index in 4..good.len() {
            let mut bytes = good.to_vec();
            *bytes.get_mut(index).unwrap() ^= 0x80;
            // LZ4 has no checksum (TLS has): what matters is that nothing longer than claimed comes out, and no panic.
            if let Ok(raw) = decompress(Bytes::from(bytes)) {
                assert_eq!(raw.len(), text.len());
            }
        }
        assert_eq!(decompress(good.slice(..good.len() - 1)), Err(DecompressError::Corrupt));
    }

    #[test]
    fn traffic_counts_wire_and_raw_bytes() {
        let compressor = Compressor::new(1);
        let body = compressor.compress(Bytes::from(vec![1; 10_000]));
        compressor.count_sent(&body);
        compressor.count_received(10, 10);
        let traffic = compressor.traffic();
        assert_eq!(traffic.sent_raw, 10_078);
        assert!(traffic.sent < 200, "{traffic:?}");
        assert_eq!((traffic.received, traffic.received_raw), (88, 88));
    }
}
