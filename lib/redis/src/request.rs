//! Parses and encodes commands: arrays of bulk strings, and inline commands.

use std::mem;

use bytes::{Buf, Bytes, BytesMut};

use crate::number::parse_integer;
use crate::reply::{write_blob, write_number};

/// Limit on the [`size`] of a command, and of the commands of a transaction together.
pub const MAX_COMMAND_BYTES: usize = 16 << 20;
/// The memory of an argument in addition to its bytes.
const ARGUMENT_OVERHEAD: usize = 32;
/// A marker, a 64-bit integer and CRLF.
const MAX_HEADER_BYTES: usize = 23;
const MAX_INLINE_BYTES: usize = 64 << 10;

/// Incremental parser of one connection's commands. Takes linear time however the input is split.
#[derive(Debug, Default)]
pub struct Parser {
    arguments: Vec<Bytes>,
    /// The [`size`] of `arguments`.
    size: usize,
    /// The number of arguments that the current array still lacks.
    missing: usize,
    /// The length of the start of an inline command that is known to have no line feed.
    scanned: usize,
}

impl Parser {
    /// Takes the next command, which is never empty, from `input`. Returns `None` if it needs more input.
    ///
    /// `max_bytes` limits the command's [`size`]. After an error, send it and close the connection.
    pub fn next(&mut self, input: &mut BytesMut, max_bytes: usize) -> Result<Option<Vec<Bytes>>, String> {
        self.parse(input, max_bytes)
            .map_err(|reason| format!("ERR Protocol error: {reason}"))
    }

    /// The [`size`] of the parsed arguments of an unfinished command.
    pub fn pending_bytes(&self) -> usize {
        self.size
    }

    fn parse(&mut self, input: &mut BytesMut, max_bytes: usize) -> Result<Option<Vec<Bytes>>, String> {
        while self.missing == 0 {
            if input.first() != Some(&b'*') {
                match self.parse_inline(input, max_bytes)? {
                    Some(command) if command.is_empty() => continue,
                    command => return Ok(command),
                }
            }
            let Some((count, header_bytes)) = parse_header(input, "invalid multibulk length")? else {
                return Ok(None);
            };
            self.missing = usize::try_from(count).unwrap_or(0);
            check_size(self.missing.saturating_mul(ARGUMENT_OVERHEAD), max_bytes)?;
            input.advance(header_bytes);
        }
        while self.missing > 0 {
            if let Some(marker) = input.first().filter(|marker| **marker != b'$') {
                return Err(format!("expected '$', got '{}'", marker.escape_ascii()));
            }
            let Some((length, start)) = parse_header(input, "invalid bulk length")? else {
                return Ok(None);
            };
            let length = usize::try_from(length).map_err(|_| "invalid bulk length")?;
            let size = length.saturating_add(self.size + ARGUMENT_OVERHEAD);
            check_size(size, max_bytes)?;
            let end = length.saturating_add(start + 2);
            let Some(body) = input.get(start..end) else { return Ok(None) };
            let argument = body.strip_suffix(b"\r\n").ok_or("expected CRLF after a bulk string")?;
            // A slice would keep the whole read buffer alive for as long as the argument is cached.
            self.arguments.push(Bytes::copy_from_slice(argument));
            input.advance(end);
            self.size = size;
            self.missing -= 1;
        }
        self.size = 0;
        Ok(Some(mem::take(&mut self.arguments)))
    }

    fn parse_inline(&mut self, input: &mut BytesMut, max_bytes: usize) -> Result<Option<Vec<Bytes>>, String> {
        let unscanned = input.get(self.scanned..).unwrap_or_default();
        let line_feed = unscanned.iter().position(|byte| *byte == b'\n');
        self.scanned += line_feed.unwrap_or(unscanned.len());
        if self.scanned > max_bytes.min(MAX_INLINE_BYTES) {
            return Err("too big inline request".to_owned());
        }
        if line_feed.is_none() {
            return Ok(None);
        }
        let line = input.split_to(mem::take(&mut self.scanned) + 1);
        let command = split_words(&line).ok_or("unbalanced quotes in request")?;
        if is_http(&command) {
            return Err("this is the Redis port; send HTTP requests to the data port".to_owned());
        }
        check_size(size(&command), max_bytes)?;
        Ok(Some(command))
    }
}

/// The memory of a command in bytes.
pub fn size(command: &[impl AsRef<[u8]>]) -> usize {
    command.iter().map(|argument| argument.as_ref().len() + ARGUMENT_OVERHEAD).sum()
}

/// Appends a command to `out`, as an array of bulk strings.
pub fn encode(command: &[Bytes], out: &mut Vec<u8>) {
    write_number(b'*', command.len(), out);
    command.iter().for_each(|argument| write_blob(b'$', argument, out));
}

fn check_size(size: usize, max_bytes: usize) -> Result<(), String> {
    if size > max_bytes {
        return Err(format!("the command exceeds {max_bytes} bytes; send fewer or shorter arguments"));
    }
    Ok(())
}

/// Returns the number after the marker, and the length of its line.
fn parse_header(input: &[u8], error: &'static str) -> Result<Option<(i64, usize)>, &'static str> {
    let Some(end) = input.iter().take(MAX_HEADER_BYTES).position(|byte| *byte == b'\n') else {
        return if input.len() < MAX_HEADER_BYTES { Ok(None) } else { Err(error) };
    };
    let digits = input.get(1..end).and_then(|line| line.strip_suffix(b"\r")).ok_or(error)?;
    Ok(Some((parse_integer(digits).map_err(|_| error)?, end + 1)))
}

/// Detects an HTTP request, whose body would otherwise run as inline commands.
fn is_http(words: &[Bytes]) -> bool {
    const METHODS: [&str; 10] = [
        "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "CONNECT", "TRACE", "PRI",
    ];
    match words {
        [first, ..] if first.eq_ignore_ascii_case(b"POST") || first.eq_ignore_ascii_case(b"Host:") => true,
        [method, _, version] => version.starts_with(b"HTTP/") && METHODS.iter().any(|known| method == known),
        _ => false,
    }
}

/// Splits an inline command. Returns `None` if a quote is not closed, or is closed in the middle of a word.
fn split_words(line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let is_plain = |byte: &u8| !byte.is_ascii_whitespace() && !matches!(byte, b'"' | b'\'');
        let mut word: Vec<u8> = rest.iter().copied().take_while(is_plain).collect();
        rest = match rest.get(word.len()..)? {
            [quote @ (b'"' | b'\''), quoted @ ..] => unquote(*quote, quoted, &mut word)?,
            after => after,
        }
        .trim_ascii_start();
        words.push(word.into());
    }
    Some(words)
}

/// Appends quoted text to `word`, and returns what follows the closing quote.
fn unquote<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match (quote, rest) {
            (_, []) => return None,
            (b'"', [b'\\', b'x', high, low, after @ ..]) if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (u8::from_str_radix(str::from_utf8(&[*high, *low]).ok()?, 16).ok()?, after)
            }
            (b'"', [b'\\', b'n', after @ ..]) => (b'\n', after),
            (b'"', [b'\\', b'r', after @ ..]) => (b'\r', after),
            (b'"', [b'\\', b't', after @ ..]) => (b'\t', after),
            (b'"', [b'\\', b'a', after @ ..]) => (7, after),
            (b'"', [b'\\', b'b', after @ ..]) => (8, after),
            (b'"', [b'\\', byte, after @ ..]) | (_, [b'\\', byte @ b'\'', after @ ..]) => (*byte, after),
            (_, [byte, after @ ..]) if *byte == quote => return after.first().is_none_or(u8::is_ascii_whitespace).then_some(after),
            (_, [byte, after @ ..]) => (*byte, after),
        };
        word.push(byte);
        rest = after;
    }
}
