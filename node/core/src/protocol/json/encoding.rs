//! Text encodings of JSON request bodies: UTF-8 and UTF-16, with or without a byte order mark (BOM). Stored values never pass through here.

use std::borrow::Cow;

use bytes::Bytes;
use kvfleet_api::Code;

use crate::protocol::problem::Failure;

const BOM: &[u8] = "\u{feff}".as_bytes();
/// Bytes needed to detect the encoding.
const SIGNATURE_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
}

/// Converts a whole body to UTF-8 without a BOM. A UTF-8 body is not copied.
///
/// # Errors
/// `invalid-body` for malformed UTF-16, and for encodings and archive formats that are recognised but not supported.
pub(crate) fn to_utf8(body: Bytes) -> Result<Bytes, Failure> {
    if detect(&body)? == Encoding::Utf8 {
        return Ok(strip_bom(body));
    }
    let mut transcoder = Transcoder {
        encoding: None,
        pending: body.into(),
    };
    Ok(strip_bom(transcoder.finish()?.into()))
}

/// Removes a leading UTF-8 BOM.
pub(crate) fn strip_bom(text: Bytes) -> Bytes {
    if text.starts_with(BOM) { text.slice(BOM.len()..) } else { text }
}

/// Incremental conversion of a body to UTF-8. A BOM is converted like any other character.
#[derive(Debug, Default)]
pub(crate) struct Transcoder {
    encoding: Option<Encoding>,
    /// An incomplete signature or character: less than four bytes between calls.
    pending: Vec<u8>,
}

impl Transcoder {
    /// Converts the next chunk, which may end within a character.
    ///
    /// # Errors
    /// As [`to_utf8`].
    pub(crate) fn push<'c>(&mut self, chunk: &'c [u8]) -> Result<Cow<'c, [u8]>, Failure> {
        if self.encoding == Some(Encoding::Utf8) {
            return Ok(Cow::Borrowed(chunk));
        }
        self.pending.extend_from_slice(chunk);
        if self.encoding.is_none() && self.pending.len() < SIGNATURE_BYTES {
            return Ok(Cow::Borrowed(&[]));
        }
        self.convert().map(Cow::Owned)
    }

    /// Converts the bytes that remain at the end of the body.
    ///
    /// # Errors
    /// As [`to_utf8`].
    pub(crate) fn finish(&mut self) -> Result<Vec<u8>, Failure> {
        let text = self.convert()?;
        if self.pending.is_empty() {
            Ok(text)
        } else {
            Err(malformed_utf16())
        }
    }

    fn convert(&mut self) -> Result<Vec<u8>, Failure> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => *self.encoding.insert(detect(&self.pending)?),
        };
        let unit: fn([u8; 2]) -> u16 = match encoding {
            Encoding::Utf8 => return Ok(std::mem::take(&mut self.pending)),
            Encoding::Utf16Le => u16::from_le_bytes,
            Encoding::Utf16Be => u16::from_be_bytes,
        };
        let (units, _) = self.pending.as_chunks::<2>();
        let complete = match units.split_last() {
            // A high surrogate needs the unit after it.
            Some((last, before)) if (0xd800..0xdc00).contains(&unit(*last)) => before,
            _ => units,
        };
        let text: Result<String, _> = char::decode_utf16(complete.iter().copied().map(unit)).collect();
        self.pending = self.pending.split_off(2 * complete.len());
        text.map(String::into_bytes).map_err(|_| malformed_utf16())
    }
}

/// JSON starts with an ASCII character, so the zero bytes around it identify an encoding that has no BOM.
fn detect(start: &[u8]) -> Result<Encoding, Failure> {
    match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [1..0x80, 0, 0, 0, ..] | [0, 0, 0, 1..0x80, ..] => {
            Err(invalid_body("the body is UTF-32; convert it with `iconv -f UTF-32 -t UTF-8`"))
        }
        [0xff, 0xfe, ..] | [1..0x80, 0, ..] => Ok(Encoding::Utf16Le),
        [0xfe, 0xff, ..] | [0, 1..0x80, ..] => Ok(Encoding::Utf16Be),
        [0x1f, 0x8b, ..] => Err(invalid_body(
            "the body is compressed with gzip; send it with `Content-Encoding: gzip`, or decompress it",
        )),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Err(invalid_body(
            "the body is compressed with zstd; send it with `Content-Encoding: zstd`, or decompress it",
        )),
        [0xfd, b'7', b'z', b'X', ..] | [b'B', b'Z', b'h', b'1'..=b'9', ..] => {
            Err(invalid_body("the body is compressed with xz or bzip2; decompress it"))
        }
        [b'P', b'K', 3, 4, ..] => Err(invalid_body(
            "the body is a ZIP archive or a spreadsheet; extract the data and send it as JSON",
        )),
        _ => Ok(Encoding::Utf8),
    }
}

/// The failure for text with an invalid UTF-8 sequence at this offset.
pub(super) fn not_utf8(offset: usize) -> Failure {
    let detail =
        format!("byte {offset} is not UTF-8; if the text is Windows-1252 or Latin-1, convert it with `iconv -f WINDOWS-1252 -t UTF-8`");
    Failure::new(Code::InvalidBody, detail)
}

fn malformed_utf16() -> Failure {
    invalid_body("the body starts as UTF-16, but has an incomplete character; save it as UTF-8")
}

fn invalid_body(detail: &str) -> Failure {
    Failure::new(Code::InvalidBody, detail).pointer("")
}
