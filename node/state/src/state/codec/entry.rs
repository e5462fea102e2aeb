//! Encoding of a log entry: a single proposal or a list of writes. `raft` decides which writes share an entry.
//!
//! A list consists of the byte `3`, the count (4 bytes, big endian) and, for each write, its time (8 bytes), its length (4 bytes) and the
//! encoded proposal. The time in the list overrides the one in the proposal: a write is encoded once, by the member that received it, and
//! gets its time when it is proposed. All headers have a fixed width, so a list is built with one allocation.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{DecodeError, fields, numbered::message};
use crate::state::entries::command::Proposal;

/// The first byte of a list. A single proposal starts with its own format byte.
const MULTI_WRITE_TAG: u8 = 3;
/// Size of the tag and the count.
const HEADER_BYTES: usize = 5;
/// Size of a write's time and length.
pub const WRITE_HEADER_BYTES: usize = 12;

/// The decoded content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "only one exists at a time")]
pub enum Proposals {
    One(Box<Proposal>),
    /// At least one write, in apply order.
    Many(Vec<Proposal>),
}

/// A [`Proposal`] whose command stays encoded.
#[derive(PartialEq)]
struct RawProposal {
    time_ms: u64,
    command: Bytes,
}

message!(RawProposal { 1 = time_ms, 2 = command });

/// Encodes an entry with one encoded proposal, whose time it replaces. The command is copied, and not validated.
pub fn encode_single(time_ms: u64, proposal: &Bytes) -> Result<Bytes, DecodeError> {
    let RawProposal { command, .. } = fields::decode("a command", proposal)?;
    Ok(fields::encode(&RawProposal { time_ms, command }))
}

/// Encodes a multi-write entry from pairs of time and encoded proposal.
pub fn encode<'w>(writes: impl ExactSizeIterator<Item = (u64, &'w Bytes)> + Clone) -> Bytes {
    let body_bytes: usize = writes.clone().map(|(_, proposal)| WRITE_HEADER_BYTES + proposal.len()).sum();
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + body_bytes);
    bytes.put_u8(MULTI_WRITE_TAG);
    bytes.put_u32(length_u32(writes.len()));
    for (time_ms, proposal) in writes {
        bytes.put_u64(time_ms);
        bytes.put_u32(length_u32(proposal.len()));
        bytes.put_slice(proposal);
    }
    bytes.freeze()
}

fn length_u32(length: usize) -> u32 {
    u32::try_from(length).expect("an entry is bounded far below 4 GiB")
}

/// Returns the number of responses that an entry produces: one per write.
pub fn response_count(mut bytes: &[u8]) -> usize {
    match bytes.try_get_u8() {
        Ok(MULTI_WRITE_TAG) => bytes.try_get_u32().map_or(1, |count| count as usize),
        _ => 1,
    }
}

/// Decodes an entry. The values in its proposals share the memory of `bytes`.
pub fn decode(bytes: &Bytes) -> Result<Proposals, DecodeError> {
    if bytes.first() != Some(&MULTI_WRITE_TAG) {
        return Proposal::decode(bytes).map(|proposal| Proposals::One(Box::new(proposal)));
    }
    let mut rest = bytes.slice(1..);
    let count = read_u32(&mut rest, "number of writes")? as usize;
    if count == 0 {
        return Err(DecodeError::InvalidValue {
            field: "number of writes",
            value: 0,
        });
    }
    // The count is untrusted, so bound the allocation by the actual input length.
    let mut writes = Vec::with_capacity(count.min(rest.len() / WRITE_HEADER_BYTES));
    for _ in 0..count {
        writes.push(decode_write(&mut rest)?);
    }
    match rest.len() {
        0 => Ok(Proposals::Many(writes)),
        count => Err(DecodeError::TrailingBytes { count }),
    }
}

fn decode_write(rest: &mut Bytes) -> Result<Proposal, DecodeError> {
    let time_ms = rest
        .try_get_u64()
        .map_err(|_| DecodeError::Truncated { field: "time of a write" })?;
    let length = read_u32(rest, "length of a write")? as usize;
    if length > rest.len() {
        return Err(DecodeError::Truncated { field: "write" });
    }
    let proposal = Proposal::decode(&rest.split_to(length))?;
    Ok(Proposal { time_ms, ..proposal })
}

fn read_u32(rest: &mut Bytes, field: &'static str) -> Result<u32, DecodeError> {
    rest.try_get_u32().map_err(|_| DecodeError::Truncated { field })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::delete;

    fn encoded(key: &str) -> Bytes {
        let command = delete(key);
        Proposal { time_ms: 0, command }.encode()
    }

    fn multi_write() -> Bytes {
        encode([(5, &encoded("a")), (6, &encoded("b"))].into_iter())
    }

    /// This encoding is stored in logs and exchanged between members of different releases.
    #[test]
    fn multi_write_encoding_is_stable() {
        let first = Bytes::from_static(&[1, 0xaa]);
        let second = Bytes::from_static(&[2]);
        let mut golden = vec![3, 0, 0, 0, 2];
        golden.extend([0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0x7b, 0, 0, 0, 2, 1, 0xaa]);
        golden.extend([0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0x7c, 0, 0, 0, 1, 2]);
        let time_ms = 1_700_000_000_123;
        assert_eq!(encode([(time_ms, &first), (time_ms + 1, &second)].into_iter()), golden);
        assert_eq!(response_count(&golden), 2);
    }

    #[test]
    fn single_proposal_gets_the_new_time() {
        let command = delete("a");
        let stamped = encode_single(5, &encoded("a")).unwrap();
        assert_eq!(encode_single(6, &stamped).unwrap(), Proposal { time_ms: 6, command }.encode());
    }

    #[test]
    fn each_write_decodes_with_its_own_time() {
        let expected = [(5, "a"), (6, "b")].map(|(time_ms, key)| {
            let command = delete(key);
            Proposal { time_ms, command }
        });
        assert_eq!(decode(&multi_write()).unwrap(), Proposals::Many(expected.to_vec()));
        let command = delete("a");
        assert_eq!(
            decode(&encoded("a")).unwrap(),
            Proposals::One(Box::new(Proposal { time_ms: 0, command }))
        );
        assert_eq!(response_count(&encoded("a")), 1);
    }

    #[test]
    fn empty_truncated_or_overlong_entry_is_rejected() {
        let empty = decode(&encode([].into_iter())).unwrap_err();
        assert_eq!(empty.to_string(), "invalid value 0 for `number of writes`");
        let valid = multi_write();
        for end in 1..valid.len() {
            let error = decode(&valid.slice(..end)).unwrap_err();
            assert!(matches!(error, DecodeError::Truncated { .. }), "truncated at {end}: {error}");
        }
        let longer = Bytes::from([valid.as_ref(), &[0]].concat());
        assert_eq!(decode(&longer), Err(DecodeError::TrailingBytes { count: 1 }));
        let mut overlong = valid.to_vec();
        // The length of the first write.
        overlong.splice(13..17, [0xff; 4]);
        assert_eq!(decode(&overlong.into()), Err(DecodeError::Truncated { field: "write" }));
        let mut huge_count = valid.to_vec();
        huge_count.splice(1..5, [0xff; 4]);
        assert!(matches!(decode(&huge_count.into()), Err(DecodeError::Truncated { .. })));
        // Lists cannot be nested.
        assert!(decode(&encode([(1, &valid)].into_iter())).is_err());
    }

    #[test]
    fn values_share_the_entry_buffer() {
        let stored = multi_write();
        let mut rest = stored.slice(HEADER_BYTES + 8..);
        let length = read_u32(&mut rest, "length").unwrap() as usize;
        let first = rest.split_to(length);
        assert_eq!(first, encoded("a"));
        assert_eq!(first.as_ptr(), stored.slice(HEADER_BYTES + WRITE_HEADER_BYTES..).as_ptr());
    }
}
