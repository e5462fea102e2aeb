//! Text encodings of JSON request bodies: UTF-8, or UTF-16 with a byte order mark (BOM). Stored values never pass through here.

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8};
use kvfleet_api::Code;
use kvfleet_units::encoding::DamagedUtf16;

use crate::protocol::problem::Failure;

const BOM: &[u8] = "\u{feff}".as_bytes();

/// Converts a whole body to UTF-8 without a BOM. A UTF-8 body is not copied, and its parser checks it.
///
/// # Errors
/// `invalid-body` for malformed UTF-16.
pub(crate) fn to_utf8(body: Bytes) -> Result<Bytes, Failure> {
    let Some((encoding, mark_bytes)) = Encoding::for_bom(&body) else {
        return Ok(body);
    };
    let body = body.slice(mark_bytes..);
    if encoding == UTF_8 {
        return Ok(body);
    }
    let text = encoding.decode_without_bom_handling_and_without_replacement(&body);
    Ok(text.ok_or(DamagedUtf16)?.into_owned().into())
}

/// Removes a leading UTF-8 BOM.
pub(crate) fn strip_bom(text: Bytes) -> Bytes {
    if text.starts_with(BOM) { text.slice(BOM.len()..) } else { text }
}

/// Explains JSON that did not parse, if it is not UTF-8 or has a NUL. UTF-16 without a BOM is often valid UTF-8 with NULs.
pub(crate) fn explain_encoding(json: &[u8]) -> Option<Failure> {
    let valid = json.utf8_chunks().next()?.valid();
    let offset = valid.find('\0').unwrap_or(valid.len());
    (offset < json.len()).then(|| {
        let detail = format!(
            "byte {offset} is not UTF-8 text; send UTF-8, or UTF-16 with a byte order mark; a compressed body needs a header such as \
             `Content-Encoding: gzip`"
        );
        Failure::new(Code::InvalidBody, detail)
    })
}

impl From<DamagedUtf16> for Failure {
    fn from(error: DamagedUtf16) -> Self {
        Failure::new(Code::InvalidBody, error.to_string()).pointer("")
    }
}
