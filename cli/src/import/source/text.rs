//! Turns the bytes of a file into UTF-8: decompresses gzip, decodes UTF-16, and names the formats that are not text.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;

use crate::error::Error;

/// Bytes from which the format is detected.
pub const HEAD_BYTES: usize = 64 << 10;
pub const BOM: &[u8] = b"\xEF\xBB\xBF";
pub const NOT_UTF8: &str = "the text is not UTF-8, but probably Windows-1252; save the file as UTF-8, or convert it with iconv";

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
    let encoding = match magic.as_slice() {
        [0xFF, 0xFE, ..] | [1..=0x7F, 0, ..] => Some(UTF_16LE),
        [0xFE, 0xFF, ..] | [0, 1..=0x7F, ..] => Some(UTF_16BE),
        _ => None,
    };
    if let Some(encoding) = encoding {
        bytes = Box::new(Utf16 {
            bytes: BufReader::new(bytes),
            decoder: Some(encoding.new_decoder_without_bom_handling()),
            decoded: Cursor::default(),
        });
    }
    let (mut head, mut text) = peek(bytes, HEAD_BYTES)?;
    while head.starts_with(BOM) {
        head.drain(..BOM.len());
        text.read_exact(&mut [0; BOM.len()])?;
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
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] | [1..=0x7F, 0, 0, 0, ..] | [0, 0, 0, 1..=0x7F, ..] => {
            "this is UTF-32; save it as UTF-8"
        }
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

/// Decodes UTF-16. Damaged text is an error, not a replacement character.
struct Utf16<R> {
    bytes: R,
    /// `None` after the end.
    decoder: Option<Decoder>,
    decoded: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let bytes = self.bytes.fill_buf()?;
            let mut decoded = vec![0; 16 << 10];
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, &mut decoded, bytes.is_empty());
            if matches!(result, DecoderResult::Malformed(..)) {
                return Err(io::Error::other("this is truncated or damaged UTF-16; save it again as UTF-8"));
            }
            if bytes.is_empty() {
                self.decoder = None;
            }
            self.bytes.consume(read);
            decoded.truncate(written);
            self.decoded = Cursor::new(decoded);
        }
        self.decoded.read(buffer)
    }
}
