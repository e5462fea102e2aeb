//! The messages between a member and a child: a length, a kind and one tagged value.
//!
//! Both ends run the same executable, so the format has no version.

use std::io::{self, ErrorKind, Read, Write};

use bytes::{Buf, BufMut, Bytes};
use kvfleet_redis::reply::Reply;

use super::size::max_bytes;

/// Limit of the nesting of a frame's value.
pub(super) const MAX_DEPTH: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// To a new child: no fields. The result is nil.
    Ping,
    /// To the child: digest and source. The result is nil or an error.
    Compile,
    /// To the child: digest, keys and arguments.
    Run,
    /// To the member: a command of the running script.
    Call,
    /// To the member: a command whose reply the script discards, followed by its line. It has no response.
    Statement,
    /// The response to `Ping`, `Compile`, `Run` or `Call`.
    Result,
    /// To the member: the script to run is not in the cache.
    NotCompiled,
    /// To the member: the reason why the child exits.
    Failure,
}

const KINDS: [Kind; 8] = [
    Kind::Ping,
    Kind::Compile,
    Kind::Run,
    Kind::Call,
    Kind::Statement,
    Kind::Result,
    Kind::NotCompiled,
    Kind::Failure,
];

/// The memory that a value may still take.
pub(super) struct Budget(usize);

impl Budget {
    pub(super) fn new() -> Self {
        Self(max_bytes())
    }

    pub(super) fn charge(&mut self, bytes: usize) -> Option<()> {
        self.0 = self.0.checked_sub(bytes)?;
        Some(())
    }
}

/// Sends a frame. Fails with `InvalidData` if it is too large.
pub(super) fn write(output: &mut dyn Write, kind: Kind, value: &Reply) -> io::Result<()> {
    let mut frame = Vec::with_capacity(256);
    frame.put_u32(0);
    frame.put_u8(kind as u8);
    encode(value, &mut frame);
    match frame.split_first_chunk_mut() {
        Some((length, body)) if body.len() <= max_bytes() => *length = (body.len() as u32).to_be_bytes(),
        _ => return Err(ErrorKind::InvalidData.into()),
    }
    output.write_all(&frame)
}

/// Receives a frame. Fails with `InvalidData` if it is malformed or exceeds a limit.
pub(super) fn read(input: &mut dyn Read) -> io::Result<(Kind, Reply)> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > max_bytes() {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; length];
    input.read_exact(&mut body)?;
    let (&kind, rest) = body.split_first().ok_or(ErrorKind::InvalidData)?;
    let mut decoder = Decoder {
        rest,
        budget: Budget::new(),
    };
    let frame = KINDS.into_iter().find(|known| *known as u8 == kind).zip(decoder.value(0));
    if !decoder.rest.is_empty() {
        return Err(ErrorKind::InvalidData.into());
    }
    Ok(frame.ok_or(ErrorKind::InvalidData)?)
}

fn encode(value: &Reply, out: &mut Vec<u8>) {
    let (tag, word) = match value {
        Reply::Nil | Reply::NilArray => (b'_', 0),
        Reply::Integer(number) => (b':', number.cast_unsigned()),
        Reply::Double(number) => (b',', number.to_bits()),
        Reply::Decimal(text) => (b'.', text.len() as u64),
        Reply::Status(text) => (b'+', text.len() as u64),
        Reply::Error(text) => (b'-', text.len() as u64),
        Reply::Bulk(text) => (b'$', text.len() as u64),
        Reply::Verbatim(text) => (b'=', text.len() as u64),
        Reply::Array(items) | Reply::Push(items) => (b'*', items.len() as u64),
        Reply::Formatted(text) => (b'F', text.len() as u64),
        Reply::BigNumber(text) => (b'(', text.len() as u64),
        Reply::Boolean(value) => (b'#', u64::from(*value)),
        Reply::Set(items) => (b'~', items.len() as u64),
        Reply::Map(pairs) => (b'%', pairs.len() as u64),
        Reply::Pairs(pairs) => (b'&', pairs.len() as u64),
        Reply::PairMap(pairs) => (b'@', pairs.len() as u64),
    };
    out.put_u8(tag);
    out.put_u64(word);
    match value {
        Reply::Nil | Reply::NilArray | Reply::Integer(_) | Reply::Boolean(_) | Reply::Double(_) => {}
        Reply::Status(text)
        | Reply::Formatted(text)
        | Reply::BigNumber(text)
        | Reply::Error(text)
        | Reply::Bulk(text)
        | Reply::Decimal(text)
        | Reply::Verbatim(text) => out.extend_from_slice(text),
        Reply::Array(items) | Reply::Push(items) | Reply::Set(items) => items.iter().for_each(|item| encode(item, out)),
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::PairMap(pairs) => pairs
            .iter()
            .flat_map(|(key, value)| [key, value])
            .for_each(|item| encode(item, out)),
    }
}

struct Decoder<'a> {
    rest: &'a [u8],
    budget: Budget,
}

impl Decoder<'_> {
    fn value(&mut self, depth: usize) -> Option<Reply> {
        if depth > MAX_DEPTH {
            return None;
        }
        self.budget.charge(size_of::<Reply>())?;
        let tag = self.rest.try_get_u8().ok()?;
        let word = self.rest.try_get_u64().ok()?;
        let mut item = || self.value(depth + 1);
        Some(match tag {
            b'_' => Reply::Nil,
            b':' => Reply::Integer(word.cast_signed()),
            b',' => Reply::Double(f64::from_bits(word)),
            b'.' => Reply::Decimal(self.text(word)?),
            b'+' => Reply::Status(self.text(word)?),
            b'-' => Reply::Error(self.text(word)?),
            b'$' => Reply::Bulk(self.text(word)?),
            b'=' => Reply::Verbatim(self.text(word)?),
            b'F' => Reply::Formatted(self.text(word)?),
            b'(' => Reply::BigNumber(self.text(word)?),
            b'#' => Reply::Boolean(word != 0),
            b'*' => Reply::Array(collect(word, item)?),
            b'~' => Reply::Set(collect(word, item)?),
            b'%' => Reply::Map(collect(word, || Some((item()?, item()?)))?),
            b'@' => Reply::PairMap(collect(word, || Some((item()?, item()?)))?),
            b'&' => Reply::Pairs(collect(word, || Some((item()?, item()?)))?),
            _ => return None,
        })
    }

    fn text(&mut self, length: u64) -> Option<Bytes> {
        let text = self.rest.split_off(..usize::try_from(length).ok()?)?;
        self.budget.charge(text.len())?;
        Some(Bytes::copy_from_slice(text))
    }
}

/// Collects `count` items. The count is untrusted, so it reserves little memory.
fn collect<T>(count: u64, mut item: impl FnMut() -> Option<T>) -> Option<Vec<T>> {
    let mut items = Vec::with_capacity(count.min(256) as usize);
    for _ in 0..count {
        items.push(item()?);
    }
    Some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(value: &Reply) -> Vec<u8> {
        let mut frame = Vec::new();
        write(&mut frame, Kind::Result, value).unwrap();
        frame
    }

    fn decoded(mut frame: &[u8]) -> Result<Reply, ErrorKind> {
        read(&mut frame).map(|(_, value)| value).map_err(|error| error.kind())
    }

    #[test]
    fn nesting_is_bounded() {
        let deepest = (0..MAX_DEPTH).fold(Reply::Nil, |inner, _| Reply::Array(vec![inner]));
        assert_eq!(decoded(&encoded(&deepest)), Ok(deepest.clone()));
        assert_eq!(decoded(&encoded(&Reply::Set(vec![deepest]))), Err(ErrorKind::InvalidData));
    }

    #[test]
    fn decoded_size_is_bounded() {
        let error = |count| decoded(&encoded(&Reply::Array(vec![Reply::Nil; count]))).err();
        assert_eq!(error(max_bytes() / size_of::<Reply>() - 1), None);
        assert_eq!(error(max_bytes() / size_of::<Reply>()), Some(ErrorKind::InvalidData));
    }

    #[test]
    fn declared_length_is_bounded() {
        assert_eq!(decoded(&(max_bytes() as u32).to_be_bytes()), Err(ErrorKind::UnexpectedEof));
        assert_eq!(decoded(&(max_bytes() as u32 + 1).to_be_bytes()), Err(ErrorKind::InvalidData));
    }

    #[test]
    fn damaged_frame_never_reads_as_the_original() {
        let value = Reply::Map(vec![(
            Reply::OK,
            Reply::Array(vec![Reply::Integer(-1), Reply::Double(0.5), Reply::bulk("a")]),
        )]);
        let frame = encoded(&value);
        assert_eq!(decoded(&frame), Ok(value.clone()));
        for position in 0..frame.len() {
            assert!(decoded(&frame[..position]).is_err());
            let mut damaged = frame.clone();
            damaged[position] ^= 0x81;
            assert_ne!(decoded(&damaged), Ok(value.clone()));
        }
    }
}
