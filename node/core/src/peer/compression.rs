//! LZ4 compression of frame bodies, and traffic counters. A body is compressed if it is long and shrinks by an eighth. A claimed length is
//! checked before any memory is allocated for it.
//!
//! A compressed body is the raw length (u32) followed by an LZ4 block. A bit in each frame header marks it, so either end may stop
//! compressing at any time.

use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering},
};

use bytes::{Buf, Bytes};
use lz4_flex::block;

use super::frame::{HEADER_BYTES, LENGTH_BYTES, MAX_FRAME_BYTES};
use crate::runtime;

/// Size of the length prefix of a compressed body.
const PREFIX_BYTES: usize = 4;
/// The maximum compression ratio of an LZ4 block.
const MAX_RATIO: usize = 255;
/// Maximum number of bodies that skip compression after earlier ones failed to shrink.
const MAX_SKIPPED: u32 = 15;

/// Bodies of at least this raw length are processed on a blocking thread. 64 KiB take about 50 µs and a full frame tens of milliseconds,
/// and the calling thread may be the one that sends heartbeats.
pub(super) const OFFLOAD_BYTES: usize = 64 << 10;

/// A body in its wire form.
#[derive(Clone, Debug)]
pub(super) struct WireBody {
    pub(super) bytes: Bytes,
    pub(super) compressed: bool,
    /// The length before compression.
    pub(super) raw_len: usize,
}

impl WireBody {
    /// Wraps an uncompressed body.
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
    /// Bytes sent, after compression and before TLS.
    pub sent: u64,
    /// Bytes sent, before compression.
    pub sent_raw: u64,
    /// Bytes received, before decompression.
    pub received: u64,
    /// Bytes received, after decompression.
    pub received_raw: u64,
}

/// Compresses one member's frame bodies and counts its traffic.
#[derive(Debug, Default)]
pub(super) struct Compressor {
    /// The minimum length to compress; 0 disables compression.
    min_bytes: usize,
    /// Consecutive bodies that did not shrink. They set `skip`, the number of bodies to send without an attempt, so that random or already
    /// compressed values cost no time.
    misses: AtomicU32,
    skip: AtomicU32,
    sent: AtomicU64,
    sent_raw: AtomicU64,
    received: AtomicU64,
    received_raw: AtomicU64,
}

/// An invalid compressed body. The connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecompressError {
    #[error("a compressed body of {compressed} bytes claims an impossible length of {raw}: the maximum is {}", MAX_FRAME_BYTES - HEADER_BYTES)]
    Length { compressed: usize, raw: usize },
    #[error("cannot decompress a body: it is corrupt, or the members do not run consecutive versions")]
    Corrupt,
}

impl Compressor {
    pub(super) fn new(min_bytes: u64) -> Self {
        Compressor {
            min_bytes: usize::try_from(min_bytes).unwrap_or(0),
            ..Compressor::default()
        }
    }

    /// Compresses a body if it is long enough and shrinks.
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
                // A race may overcount misses, which only delays the next attempt.
                let misses = self.misses.fetch_add(1, Ordering::Relaxed).min(MAX_SKIPPED);
                self.skip.store((1 << misses).min(MAX_SKIPPED), Ordering::Relaxed);
                WireBody::raw(raw)
            }
        }
    }

    /// Checks whether compressing this body would stall the Raft thread.
    pub(super) fn should_offload(&self, raw: &Bytes) -> bool {
        self.min_bytes != 0 && raw.len() >= self.min_bytes.max(OFFLOAD_BYTES) && self.skip.load(Ordering::Relaxed) == 0
    }

    fn should_skip(&self) -> bool {
        let decrement = |skip: u32| skip.checked_sub(1);
        self.skip.try_update(Ordering::Relaxed, Ordering::Relaxed, decrement).is_ok()
    }

    /// Counts a sent frame.
    pub(super) fn count_sent(&self, body: &WireBody) {
        let frame = (LENGTH_BYTES + HEADER_BYTES) as u64;
        self.sent.fetch_add(frame + body.bytes.len() as u64, Ordering::Relaxed);
        self.sent_raw.fetch_add(frame + body.raw_len as u64, Ordering::Relaxed);
    }

    /// Counts a received frame, given its body's length before and after decompression.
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

/// [Compresses](Compressor::compress) a body, on a blocking thread if it is large.
pub(super) async fn compress_async(compressor: &Arc<Compressor>, raw: Bytes) -> WireBody {
    if !compressor.should_offload(&raw) {
        return compressor.compress(raw);
    }
    let compressor = Arc::clone(compressor);
    let fallback = raw.clone();
    // This fails only if the runtime is shutting down, and then the body is not sent anyway.
    let compressed = runtime::blocking(move || compressor.compress(raw)).await;
    compressed.unwrap_or_else(|_| WireBody::raw(fallback))
}

/// [Decompresses](decompress) a body, on a blocking thread if it is large.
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
    // A smaller gain is not worth the receiver's time, nor that of the next attempts.
    if bytes.len() >= raw.len() - raw.len() / 8 {
        return None;
    }
    // Queues account for the length, not the capacity.
    bytes.shrink_to_fit();
    Some(bytes.into())
}

/// Reads and validates the raw length of a compressed body.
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

pub(super) fn decompress(mut body: Bytes) -> Result<Bytes, DecompressError> {
    let mut raw = vec![0; raw_length(&body)?];
    body.advance(PREFIX_BYTES);
    match block::decompress_into(&body, &mut raw) {
        Ok(length) if length == raw.len() => Ok(raw.into()),
        Ok(_) | Err(_) => Err(DecompressError::Corrupt),
    }
}

#[cfg(test)]
mod tests {
    use ring::rand::{SecureRandom, SystemRandom};

    use super::*;

    fn random_bytes(length: usize) -> Bytes {
        let mut bytes = vec![0; length];
        SystemRandom::new().fill(&mut bytes).unwrap();
        bytes.into()
    }

    /// Golden bytes, because members of different versions must interoperate. Another version may choose different matches, but must decode
    /// these.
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
            "0 disables compression"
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
        assert!(first.is_some(), "compression resumes within {MAX_SKIPPED} bodies");
        assert!(compressor.compress(text).compressed, "a success resets the backoff");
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
            // LZ4 has no checksum (TLS does). It suffices that the output never exceeds the claimed length and nothing panics.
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
        assert_eq!(traffic.sent_raw, 10_086);
        assert!(traffic.sent < 200, "{traffic:?}");
        assert_eq!((traffic.received, traffic.received_raw), (96, 96));
    }
}
