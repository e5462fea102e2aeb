//! Minimal parser for the Redis replies that the benchmark receives.

use super::error::MalformedResponse;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply<'a> {
    Status(&'a [u8]),
    Error(&'a [u8]),
    Integer(i64),
    /// A string. That of a missing key is empty.
    Bulk(&'a [u8]),
    /// The header of an array. This many replies follow.
    Array(usize),
}

/// Parses the reply at the start of `bytes`, and returns it with the bytes that follow. Returns `None` while it is incomplete.
pub fn parse(bytes: &[u8]) -> Result<Option<(Reply<'_>, &[u8])>, MalformedResponse> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else {
        return Ok(None);
    };
    let (line, rest) = bytes.split_at(end + 1);
    let (kind, text) = line.trim_ascii_end().split_first().ok_or(MalformedResponse)?;
    let number = || str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
    let length = || number().and_then(|length| usize::try_from(length).ok()).ok_or(MalformedResponse);
    Ok(match kind {
        b'+' => Some((Reply::Status(text), rest)),
        b'-' => Some((Reply::Error(text), rest)),
        b':' => Some((Reply::Integer(number().ok_or(MalformedResponse)?), rest)),
        b'$' if text == b"-1" => Some((Reply::Bulk(&[]), rest)),
        b'*' => Some((Reply::Array(length()?), rest)),
        b'$' => {
            let length = length()?;
            let parts = rest.get(..length).zip(rest.get(length + b"\r\n".len()..));
            parts.map(|(value, rest)| (Reply::Bulk(value), rest))
        }
        _ => return Err(MalformedResponse),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_is_returned_once_it_is_complete() {
        for (bytes, reply) in [
            (&b"+OK\r\n"[..], Reply::Status(b"OK")),
            (b"-OOM no memory\r\n", Reply::Error(b"OOM no memory")),
            (b":2\r\n", Reply::Integer(2)),
            (b"*2\r\n", Reply::Array(2)),
            (b"$4\r\na\r\nb\r\n", Reply::Bulk(b"a\r\nb")),
            (b"$-1\r\n", Reply::Bulk(b"")),
        ] {
            assert_eq!(parse(&[bytes, b":1"].concat()), Ok(Some((reply, &b":1"[..]))));
            for len in 0..bytes.len() {
                assert_eq!(parse(&bytes[..len]), Ok(None), "{len} bytes of {reply:?}");
            }
        }
    }

    #[test]
    fn unknown_type_or_invalid_number_is_rejected() {
        for bytes in [&b"HTTP/1.1 200 OK\r\n"[..], b"\r\n", b":many\r\n", b"$-2\r\n"] {
            assert_eq!(parse(bytes), Err(MalformedResponse), "{}", String::from_utf8_lossy(bytes));
        }
    }
}
