//! Replies, and their encoding in RESP2 and RESP3.

use bytes::Bytes;

use crate::number::format_double;

/// The typical bytes of an element's type, length and line ends.
const FRAMING_BYTES: usize = 6;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    #[default]
    Resp2,
    Resp3,
}

/// A reply in either protocol. Its methods recurse, so the code that builds one must bound its depth.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Status(Bytes),
    /// The code and the message, without the leading `-`.
    Error(Bytes),
    Integer(i64),
    Bulk(Bytes),
    Nil,
    NilArray,
    Double(f64),
    /// A double that is already formatted.
    Decimal(Bytes),
    /// Plain text, without the format prefix.
    Verbatim(Bytes),
    /// A verbatim string that starts with its format, such as `mkd:`.
    Formatted(Bytes),
    Boolean(bool),
    BigNumber(Bytes),
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    Push(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
    /// A flat array in RESP2, and an array of pairs in RESP3.
    Pairs(Vec<(Reply, Reply)>),
    /// An array of pairs in RESP2, and a map in RESP3.
    PairMap(Vec<(Reply, Reply)>),
}

impl Reply {
    pub const OK: Reply = Reply::status("OK");

    pub const fn status(text: &'static str) -> Reply {
        Reply::Status(Bytes::from_static(text.as_bytes()))
    }

    pub fn error(text: impl Into<String>) -> Reply {
        Reply::Error(text.into().into())
    }

    pub fn bulk(bytes: impl Into<Bytes>) -> Reply {
        Reply::Bulk(bytes.into())
    }

    pub fn count(count: usize) -> Reply {
        Reply::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    pub(crate) fn flag(condition: bool) -> Reply {
        Reply::Integer(condition.into())
    }

    pub(crate) fn optional(bytes: Option<Bytes>) -> Reply {
        bytes.map_or(Reply::Nil, Reply::Bulk)
    }

    /// Appends the encoding to `out`.
    pub fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        let is_resp3 = protocol == Protocol::Resp3;
        match self {
            Reply::Status(text) => write_line(b'+', text, out),
            Reply::Error(text) => write_line(b'-', text, out),
            Reply::Integer(number) => write_number(b':', *number, out),

            // RESP2 lacks these types, and uses an integer or a bulk string instead.
            Reply::Boolean(value) if is_resp3 => write_line(b'#', if *value { b"t" } else { b"f" }, out),
            Reply::Boolean(value) => write_number(b':', u8::from(*value), out),
            Reply::BigNumber(digits) if is_resp3 => write_line(b'(', digits, out),
            Reply::BigNumber(digits) => write_blob(b'$', digits, out),
            Reply::Formatted(text) if is_resp3 => write_blob(b'=', text, out),
            Reply::Formatted(text) => write_blob(b'$', text.get(4..).unwrap_or_default(), out),

            Reply::Nil | Reply::NilArray if is_resp3 => out.extend_from_slice(b"_\r\n"),
            Reply::Nil => out.extend_from_slice(b"$-1\r\n"),
            Reply::NilArray => out.extend_from_slice(b"*-1\r\n"),

            Reply::Double(number) if is_resp3 => write_line(b',', format_double(*number).as_bytes(), out),
            Reply::Double(number) => write_blob(b'$', format_double(*number).as_bytes(), out),
            Reply::Decimal(text) if is_resp3 => write_line(b',', text, out),
            Reply::Verbatim(text) if is_resp3 => write_blob(b'=', &[b"txt:", text.as_ref()].concat(), out),
            Reply::Bulk(bytes) | Reply::Decimal(bytes) | Reply::Verbatim(bytes) => write_blob(b'$', bytes, out),

            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
                let marker = match self {
                    Reply::Set(_) if is_resp3 => b'~',
                    Reply::Push(_) if is_resp3 => b'>',
                    _ => b'*',
                };
                write_number(marker, items.len(), out);
                items.iter().for_each(|item| item.encode(protocol, out));
            }

            Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::PairMap(pairs) => {
                let (marker, length, pair_header) = match self {
                    Reply::Map(_) | Reply::Pairs(_) if !is_resp3 => (b'*', pairs.len() * 2, ""),
                    Reply::Map(_) | Reply::PairMap(_) if is_resp3 => (b'%', pairs.len(), ""),
                    _ => (b'*', pairs.len(), "*2\r\n"),
                };
                write_number(marker, length, out);
                for (first, second) in pairs {
                    out.extend_from_slice(pair_header.as_bytes());
                    first.encode(protocol, out);
                    second.encode(protocol, out);
                }
            }
        }
    }

    /// An upper bound, in bytes, of both its memory and its encoding.
    pub fn size(&self) -> usize {
        self.size_with(size_of::<Reply>())
    }

    /// Estimates the length of the encoding in bytes.
    pub fn encoded_size(&self) -> usize {
        self.size_with(FRAMING_BYTES)
    }

    /// Adds `overhead` to the content of each element.
    fn size_with(&self, overhead: usize) -> usize {
        let size = |reply: &Reply| reply.size_with(overhead);
        let content = match self {
            Reply::Status(bytes)
            | Reply::Formatted(bytes)
            | Reply::BigNumber(bytes)
            | Reply::Error(bytes)
            | Reply::Bulk(bytes)
            | Reply::Decimal(bytes)
            | Reply::Verbatim(bytes) => bytes.len(),
            Reply::Integer(_) | Reply::Boolean(_) | Reply::Nil | Reply::NilArray | Reply::Double(_) => 0,
            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => items.iter().map(size).sum(),
            Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::PairMap(pairs) => {
                pairs.iter().map(|(first, second)| size(first) + size(second)).sum()
            }
        };
        overhead + content
    }
}

/// Replaces line breaks, because errors quote arguments, which could otherwise forge a reply.
fn write_line(marker: u8, text: &[u8], out: &mut Vec<u8>) {
    out.push(marker);
    out.extend(text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    out.extend_from_slice(b"\r\n");
}

pub(crate) fn write_number(marker: u8, number: impl itoa::Integer, out: &mut Vec<u8>) {
    out.push(marker);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

pub(crate) fn write_blob(marker: u8, bytes: &[u8], out: &mut Vec<u8>) {
    write_number(marker, bytes.len(), out);
    out.reserve(bytes.len() + 2);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}
