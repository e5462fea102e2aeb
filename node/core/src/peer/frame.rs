//! Frame encoding of the peer protocol. An excessive length is rejected before any memory is allocated for it.
//!
//! ```text
//! length u32 (of all that follows) | format u8 | kind u8 | method u8 | detail u8 | header u16 (its length, from the format on) |
//! shard u32 | cluster 16 B | sender u64 | target u64 | clock_ms u64 | timestamp_ms u64 | free_bytes u64 | request_id u64 |
//! usable_bytes u64 | body
//! ```
//! Numbers are big-endian. In a refusal, `detail` is the reason. Otherwise bit 0 marks a compressed body (see `compression`) and the other
//! bits are 0. A newer version may write a longer header, whose extra bytes are skipped. An unknown kind, detail or method fails only that
//! call, because the frame boundary is still known.
//!
//! The format is negotiated per connection (see `hello`), and changes only with this layout.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kvfleet_identity::ClusterId;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::error::PeerRefusal;

/// The maximum frame size, including the header. The sender rejects larger bodies.
pub const MAX_FRAME_BYTES: usize = 32 << 20;

/// The oldest supported frame format.
pub(super) const MIN_FORMAT: u8 = 3;
/// The newest supported frame format.
pub(super) const MAX_FORMAT: u8 = 3;
pub(super) const LENGTH_BYTES: usize = 4;
pub(super) const HEADER_BYTES: usize = 82;

/// The operation that a request invokes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcMethod {
    /// Liveness check, handled by the session itself.
    Ping,
    /// Returns the member's identity. This is the only request that needs no target id.
    Identify,
    /// Appends entries, or is a heartbeat.
    Append,
    /// Requests a vote.
    Vote,
    /// Checks whether a vote would be granted.
    PreVote,
    /// Makes the target start an election immediately.
    TransferLeader,
    /// Proposes a command on the leader.
    Forward,
    /// Returns the index that a linearizable read must wait for.
    ReadIndex,
    /// Reads or changes the group's membership.
    Membership,
    /// Adds the sender as the replacement of another member.
    Join,
    /// Requests permission for the sender to set its data aside.
    Release,
    /// Waits until a revision is applied.
    WaitApplied,
    /// Transfers a chunk of a snapshot, or completes it.
    Snapshot,
    /// Returns the state digests at fixed log positions.
    Checkpoints,
    /// Exchanges the recent reads and eviction candidates of caches.
    Evict,
    /// Reads stored record changes.
    History,
    /// Returns the member's current term.
    Term,
    /// Returns the number of the member's Redis port.
    RedisPort,
    /// The code of a method from a newer version.
    Unknown(u8),
}

impl RpcMethod {
    const fn code(self) -> u8 {
        match self {
            RpcMethod::Ping => 0,
            RpcMethod::Identify => 1,
            RpcMethod::Append => 2,
            RpcMethod::Vote => 3,
            RpcMethod::PreVote => 4,
            RpcMethod::TransferLeader => 5,
            RpcMethod::Forward => 6,
            RpcMethod::ReadIndex => 7,
            RpcMethod::Membership => 10,
            RpcMethod::Join => 11,
            RpcMethod::Release => 12,
            RpcMethod::WaitApplied => 13,
            RpcMethod::Snapshot => 8,
            RpcMethod::Checkpoints => 9,
            RpcMethod::Evict => 14,
            RpcMethod::History => 15,
            RpcMethod::Term => 16,
            RpcMethod::RedisPort => 17,
            RpcMethod::Unknown(code) => code,
        }
    }

    const fn from_code(code: u8) -> Self {
        match code {
            0 => RpcMethod::Ping,
            1 => RpcMethod::Identify,
            2 => RpcMethod::Append,
            3 => RpcMethod::Vote,
            4 => RpcMethod::PreVote,
            5 => RpcMethod::TransferLeader,
            6 => RpcMethod::Forward,
            7 => RpcMethod::ReadIndex,
            10 => RpcMethod::Membership,
            11 => RpcMethod::Join,
            12 => RpcMethod::Release,
            13 => RpcMethod::WaitApplied,
            8 => RpcMethod::Snapshot,
            9 => RpcMethod::Checkpoints,
            14 => RpcMethod::Evict,
            15 => RpcMethod::History,
            16 => RpcMethod::Term,
            17 => RpcMethod::RedisPort,
            _ => RpcMethod::Unknown(code),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameKind {
    Request,
    Response,
    Refusal(PeerRefusal),
    /// The handler dropped the request without a response, so its outcome is unknown.
    Lost,
    /// A kind from a newer version, or a known kind with unknown detail bits.
    Other(u8),
}

/// The detail bit that marks a compressed body.
const COMPRESSED: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub(super) format: u8,
    pub(super) kind: FrameKind,
    pub(super) method: RpcMethod,
    pub(super) compressed: bool,
    pub(super) shard: u32,
    pub(super) cluster: ClusterId,
    pub(super) sender: u64,
    pub(super) target: u64,
    pub(super) clock_ms: u64,
    pub(super) timestamp_ms: u64,
    /// The sender's free disk space above its reserve, or `u64::MAX` if unknown.
    pub(super) free_bytes: u64,
    /// Chosen by the client and echoed in the response. Unique within a connection.
    pub(super) request_id: u64,
    /// The sender's free disk space for writes that add no data, or `u64::MAX` if unknown.
    pub(super) usable_bytes: u64,
}

/// An invalid frame. The frame boundary is lost, so the connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("a frame of {length} bytes is outside the allowed range of {HEADER_BYTES} to {MAX_FRAME_BYTES}")]
    Length { length: usize },
    #[error("unsupported frame format {found}: this member supports {MIN_FORMAT} to {MAX_FORMAT}")]
    Format { found: u8 },
    #[error("invalid header length {header} in a frame of {length} bytes: the minimum is {HEADER_BYTES}")]
    FrameHeader { header: usize, length: usize },
}

/// Appends a frame to `bytes`. The caller must have checked its size.
pub(super) fn write(bytes: &mut BytesMut, header: &FrameHeader, body: &[u8]) {
    let length = HEADER_BYTES + body.len();
    bytes.reserve(LENGTH_BYTES + length);
    bytes.put_u32(u32::try_from(length).expect("bodies are at most MAX_FRAME_BYTES long"));
    bytes.put_u8(header.format);
    let (kind, detail) = match header.kind {
        FrameKind::Request => (1, u8::from(header.compressed) * COMPRESSED),
        FrameKind::Response => (2, u8::from(header.compressed) * COMPRESSED),
        FrameKind::Refusal(refusal) => (3, refusal.code()),
        FrameKind::Lost => (4, 0),
        FrameKind::Other(kind) => (kind, 0),
    };
    bytes.put_u8(kind);
    bytes.put_u8(header.method.code());
    bytes.put_u8(detail);
    bytes.put_u16(u16::try_from(HEADER_BYTES).expect("the header length fits in u16"));
    bytes.put_u32(header.shard);
    bytes.put_slice(header.cluster.as_bytes());
    bytes.put_u64(header.sender);
    bytes.put_u64(header.target);
    bytes.put_u64(header.clock_ms);
    bytes.put_u64(header.timestamp_ms);
    bytes.put_u64(header.free_bytes);
    bytes.put_u64(header.request_id);
    bytes.put_u64(header.usable_bytes);
    bytes.put_slice(body);
}

/// Writes `bytes` and flushes.
pub(super) async fn send<W: AsyncWrite + Unpin>(writer: &mut W, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}

/// Splits the first complete frame off `bytes`. If more bytes are needed, reserves capacity for them and returns `None`.
pub(super) fn read(bytes: &mut BytesMut) -> Result<Option<(FrameHeader, Bytes)>, FrameError> {
    let Some(mut prefix) = bytes.get(..LENGTH_BYTES) else {
        return Ok(None);
    };
    let length = prefix.get_u32() as usize;
    if !(HEADER_BYTES..=MAX_FRAME_BYTES).contains(&length) {
        return Err(FrameError::Length { length });
    }
    if bytes.len() < LENGTH_BYTES + length {
        bytes.reserve(LENGTH_BYTES + length - bytes.len());
        return Ok(None);
    }

    bytes.advance(LENGTH_BYTES);
    let mut frame = bytes.split_to(length).freeze();
    let format = frame.get_u8();
    if !(MIN_FORMAT..=MAX_FORMAT).contains(&format) {
        return Err(FrameError::Format { found: format });
    }
    let kind = frame.get_u8();
    let method = frame.get_u8();
    let detail = frame.get_u8();
    let header = usize::from(frame.get_u16());
    if !(HEADER_BYTES..=length).contains(&header) {
        return Err(FrameError::FrameHeader { header, length });
    }

    let compressed = matches!(kind, 1 | 2) && detail == COMPRESSED;
    let kind = match kind {
        1 | 2 if detail & !COMPRESSED != 0 => FrameKind::Other(kind),
        1 => FrameKind::Request,
        2 => FrameKind::Response,
        3 => FrameKind::Refusal(PeerRefusal::from_code(detail)),
        4 => FrameKind::Lost,
        _ => FrameKind::Other(kind),
    };

    // The body starts at the declared header length, so unknown fields at the end of the header are skipped.
    let body = frame.split_off(header - (length - frame.len()));
    let shard = frame.get_u32();
    let mut cluster = [0; 16];
    frame.copy_to_slice(&mut cluster);
    let header = FrameHeader {
        format,
        kind,
        method: RpcMethod::from_code(method),
        compressed,
        shard,
        cluster: ClusterId::from_bytes(cluster),
        sender: frame.get_u64(),
        target: frame.get_u64(),
        clock_ms: frame.get_u64(),
        timestamp_ms: frame.get_u64(),
        free_bytes: frame.get_u64(),
        request_id: frame.get_u64(),
        usable_bytes: frame.get_u64(),
    };
    Ok(Some((header, body)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> FrameHeader {
        FrameHeader {
            format: MAX_FORMAT,
            kind: FrameKind::Request,
            method: RpcMethod::Append,
            compressed: false,
            shard: 9,
            cluster: ClusterId::from_bytes([7; 16]),
            sender: 1,
            target: 2,
            clock_ms: 3,
            timestamp_ms: 4,
            free_bytes: 5,
            request_id: 6,
            usable_bytes: 7,
        }
    }

    /// Golden bytes, because members of different versions must interoperate.
    #[test]
    fn frame_encoding_is_stable() {
        let mut bytes = BytesMut::new();
        write(&mut bytes, &header(), b"body");
        let mut golden = vec![0, 0, 0, 86, 3, 1, 2, 0, 0, 82, 0, 0, 0, 9];
        golden.extend([7; 16]);
        for number in 1..=7_u64 {
            golden.extend(number.to_be_bytes());
        }
        golden.extend(b"body");
        assert_eq!(bytes, golden);
        bytes.clear();
        let compressed = FrameHeader {
            compressed: true,
            ..header()
        };
        write(&mut bytes, &compressed, b"body");
        *golden.get_mut(7).unwrap() = 1;
        assert_eq!(bytes, golden);
        assert_eq!(read(&mut bytes), Ok(Some((compressed, Bytes::from_static(b"body")))));
    }

    #[test]
    fn frames_round_trip_when_read_byte_by_byte() {
        let mut sent = BytesMut::new();
        let refusal = FrameHeader {
            kind: FrameKind::Refusal(PeerRefusal::NotMe),
            ..header()
        };
        write(&mut sent, &header(), b"one");
        write(&mut sent, &refusal, b"");
        let mut received = BytesMut::new();
        let mut frames = Vec::new();
        for byte in sent {
            received.put_u8(byte);
            while let Some(frame) = read(&mut received).unwrap() {
                frames.push(frame);
            }
        }
        assert_eq!(frames, [(header(), Bytes::from_static(b"one")), (refusal, Bytes::new())]);
    }

    #[test]
    fn lengths_are_checked_before_anything_is_allocated() {
        for length in [0, HEADER_BYTES - 1, MAX_FRAME_BYTES + 1, u32::MAX as usize] {
            let mut bytes = BytesMut::new();
            bytes.put_u32(length as u32);
            let before = bytes.capacity();
            assert_eq!(read(&mut bytes), Err(FrameError::Length { length }));
            assert_eq!(bytes.capacity(), before);
        }
    }

    fn read_with_byte(offset: usize, value: u8) -> Result<Option<(FrameHeader, Bytes)>, FrameError> {
        let mut bytes = BytesMut::new();
        write(&mut bytes, &header(), b"body");
        *bytes.get_mut(offset).unwrap() = value;
        read(&mut bytes)
    }

    #[test]
    fn unsupported_format_and_bad_header_length_are_rejected() {
        for found in [MIN_FORMAT - 1, MAX_FORMAT + 1] {
            assert_eq!(read_with_byte(4, found), Err(FrameError::Format { found }));
        }
        for header in [81, 87] {
            assert_eq!(
                read_with_byte(9, header),
                Err(FrameError::FrameHeader {
                    header: header.into(),
                    length: 86
                })
            );
        }
    }

    #[test]
    fn frames_of_newer_versions_are_parsed() {
        let read = |offset, value| read_with_byte(offset, value).unwrap().unwrap().0;
        assert_eq!(read(5, 9).kind, FrameKind::Other(9));
        assert_eq!(read(6, 99).method, RpcMethod::Unknown(99));
        assert_eq!(read(7, 2).kind, FrameKind::Other(1), "an unknown detail bit");
        // The header is three bytes longer.
        let (header, body) = read_with_byte(9, 85).unwrap().unwrap();
        assert_eq!((header, body.as_ref()), (self::header(), b"y".as_slice()));
    }
}
