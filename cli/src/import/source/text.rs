//! Turns the bytes of a file into UTF-8: decompresses gzip, decodes UTF-16, and names the formats that are not text.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::read::MultiGzDecoder;
use kvfleet_units::encoding::Transcoder;

use crate::error::Error;

/// Bytes from which the format is detected.
pub const HEAD_BYTES: usize = 64 << 10;
pub const BOM: &[u8] = b"\xEF\xBB\xBF";
pub const NOT_UTF8: &str = "the text is not UTF-8; save the file as UTF-8, or as UTF-16 with a byte order mark";

/// Text without a byte order mark. The parser of a format checks that it is UTF-8, because it knows the position.
pub type Text<'a> = Box<dyn Read + 'a>;

/// Returns the beginning of the text, and the whole text.
pub fn open<'a>(bytes: impl Read + 'a) -> io::Result<(Vec<u8>, Text<'a>)> {
    let (mut magic, mut bytes) = peek(Box::new(bytes), 512)?;
    if magic.starts_with(b"\x1F\x8B") {
        (magic, bytes) = peek(Box::new(Gzip(MultiGzDecoder::new(bytes))), 512)?;
    }
    if let Some(problem) = unsupported(&magic) {
        return Err(io::Error::other(problem));
    }

    let decoded = Decoded {
        bytes: BufReader::with_capacity(HEAD_BYTES, bytes),
        transcoder: Some(Transcoder::default()),
        text: Cursor::default(),
    };
    let (head, text) = peek(Box::new(decoded), HEAD_BYTES)?;
    // No format starts with a line that has a NUL. Without this check, UTF-16 without a mark would be reported as an unknown format.
    let mut first_line = head.trim_ascii_start().iter().take_while(|byte| **byte != b'\n');
    if first_line.any(|byte| *byte == 0) {
        return Err(io::Error::other(NOT_UTF8));
    }
    Ok((head, text))
}

pub fn read_error(error: io::Error) -> Error {
    if error.raw_os_error().is_some() {
        Error::other(error)
    } else {
        Error::usage(error)
    }
}

fn peek(mut reader: Text<'_>, length: usize) -> io::Result<(Vec<u8>, Text<'_>)> {
    let mut head = Vec::new();
    reader.by_ref().take(length as u64).read_to_end(&mut head)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(reader))))
}

fn unsupported(magic: &[u8]) -> Option<&'static str> {
    let has = |offset: usize, bytes: &[u8]| magic.get(offset..).is_some_and(|rest| rest.starts_with(bytes));
    Some(match magic {
        // The second is the magic number of bbolt, after the header of the first page.
        _ if has(16, b"\xED\xDA\x0C\xED") => {
            "this is an etcd snapshot; restore it, and import the output of `etcdctl get \"\" --prefix -w json`"
        }
        _ if has(0, b"meta.json\0") => "this is a Consul snapshot; restore it, and import the output of `consul kv export`",
        _ if has(257, b"ustar") => "this is a tar archive; unpack it first",
        [b'R', b'E', b'D', b'I', b'S', b'0', ..] | [b'V', b'A', b'L', b'K', b'E', b'Y', b'0', ..] => {
            "this is an RDB file; load it into a redis-server, and import that server's redis:// URL"
        }
        [b'P', b'K', 3, 4, ..] => "this is an xlsx or ods workbook, or a ZIP archive; save the sheet as CSV UTF-8, or unpack the archive",
        [0xD0, 0xCF, 0x11, 0xE0, ..] => "this is an xls workbook; save the sheet as CSV UTF-8",
        [0x28, 0xB5, 0x2F, 0xFD, ..]
        | [0xFD, b'7', b'z', b'X', b'Z', ..]
        | [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..]
        | [0x1F, 0x8B, ..] => "this is compressed with zstd, xz or bzip2, or twice; decompress it first",
        _ => return None,
    })
}

/// Names gzip in the errors of its decoder.
struct Gzip<R>(R);

impl<R: Read> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.raw_os_error() {
            Some(_) => error,
            None => io::Error::other(format!("the gzip data is truncated or damaged ({error}); copy the file again")),
        })
    }
}

/// Reads through a [`Transcoder`].
struct Decoded<R> {
    bytes: R,
    /// `None` after the end.
    transcoder: Option<Transcoder>,
    text: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty()
            && let Some(transcoder) = &mut self.transcoder
        {
            let bytes = self.bytes.fill_buf()?;
            let length = bytes.len();
            let text = if length == 0 {
                transcoder.finish().inspect(|_| self.transcoder = None)
            } else {
                transcoder.push(bytes).map(Vec::from)
            };
            self.text = Cursor::new(text.map_err(io::Error::other)?);
            self.bytes.consume(length);
        }
        self.text.read(buffer)
    }
}
