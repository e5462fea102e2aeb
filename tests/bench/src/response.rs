//! Minimal HTTP/1.1 response parser that extracts only the status and the length.

mod error;
pub mod redis;

pub use self::error::MalformedResponse;

/// Status and size of a complete response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsedResponse {
    pub status: u16,
    /// Length of the body in bytes.
    pub body: usize,
    /// Length of head and body in bytes.
    pub length: usize,
}

/// Parses the response at the start of `bytes`. Returns `None` while it is incomplete.
pub fn parse(bytes: &[u8]) -> Result<Option<ParsedResponse>, MalformedResponse> {
    let Some(head) = bytes.windows(4).position(|window| window == b"\r\n\r\n") else {
        return Ok(None);
    };
    let head_length = head + 4;
    let text = bytes.get(..head).unwrap_or_default();
    let mut lines = text.split(|byte| *byte == b'\n');
    let status: u16 = lines
        .next()
        .and_then(|line| line.get(9..12))
        .and_then(|digits| std::str::from_utf8(digits).ok())
        .and_then(|digits| digits.parse().ok())
        .ok_or(MalformedResponse)?;
    let body = match lines.find_map(content_length) {
        Some(length) => length?,
        None if is_chunked(text) => match chunked_length(bytes.get(head_length..).unwrap_or_default())? {
            Some(length) => length,
            None => return Ok(None),
        },
        None if matches!(status, 204 | 304) => 0,
        None => return Err(MalformedResponse),
    };
    let length = head_length + body;
    Ok((bytes.len() >= length).then_some(ParsedResponse { status, body, length }))
}

fn is_chunked(head: &[u8]) -> bool {
    let is_header = |line: &[u8]| line.trim_ascii().eq_ignore_ascii_case(b"transfer-encoding: chunked");
    head.split(|byte| *byte == b'\n').any(is_header)
}

/// Returns the length of a chunked body including its framing, or `None` while it is incomplete.
fn chunked_length(body: &[u8]) -> Result<Option<usize>, MalformedResponse> {
    let mut length = 0;
    loop {
        let rest = body.get(length..).unwrap_or_default();
        let httparse::Status::Complete((head, size)) = httparse::parse_chunk_size(rest).map_err(|_| MalformedResponse)? else {
            return Ok(None);
        };
        length += head + usize::try_from(size).map_err(|_| MalformedResponse)? + b"\r\n".len();
        if length > body.len() {
            return Ok(None);
        }
        if size == 0 {
            return Ok(Some(length));
        }
    }
}

fn content_length(line: &[u8]) -> Option<Result<usize, MalformedResponse>> {
    const NAME: &[u8] = b"content-length:";
    let (name, value) = line.split_at_checked(NAME.len())?;
    if !name.eq_ignore_ascii_case(NAME) {
        return None;
    }
    let value = std::str::from_utf8(value).ok().and_then(|value| value.trim().parse().ok());
    Some(value.ok_or(MalformedResponse))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_ends_at_content_length() {
        let bytes = b"HTTP/1.1 200 OK\r\nServer: x\r\ncontent-Length: 5\r\n\r\nhelloHTTP/1.1 204 No Content\r\n\r\n";
        let first = parse(bytes).unwrap().unwrap();
        assert_eq!(
            (first.status, first.body, &bytes[first.length - 5..first.length]),
            (200, 5, &b"hello"[..])
        );
        let second = parse(&bytes[first.length..]).unwrap().unwrap();
        assert_eq!((second.status, second.body, first.length + second.length), (204, 0, bytes.len()));
        for len in 0..first.length {
            assert_eq!(parse(&bytes[..len]), Ok(None), "{len} bytes");
        }
    }

    #[test]
    fn chunked_response_ends_with_the_empty_chunk() {
        let bytes = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\na\r\n, everyone\r\n0\r\n\r\n";
        assert_eq!(parse(bytes).unwrap().unwrap().length, bytes.len());
        for len in 0..bytes.len() {
            assert_eq!(parse(&bytes[..len]), Ok(None), "{len} bytes");
        }
    }

    #[test]
    fn response_without_a_valid_length_is_rejected() {
        for bytes in [
            &b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nmany\r\n"[..],
            b"HTTP/1.1 200 OK\r\ncontent-length: many\r\n\r\n",
            b"nonsense\r\n\r\n",
        ] {
            assert_eq!(parse(bytes), Err(MalformedResponse), "{}", String::from_utf8_lossy(bytes));
        }
    }
}
