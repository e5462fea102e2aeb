//! Decodes text files as editors and shells save them: UTF-8 or UTF-16, with or without a byte order mark.

/// The bytes are neither UTF-8 nor UTF-16. The message continues a sentence that begins with the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// The first bytes identify another format.
    #[error("is {0}: save it as plain UTF-8 text")]
    Unsupported(&'static str),
    /// The bytes start like UTF-16, but end in half a character or hold an unpaired surrogate.
    #[error("is truncated or damaged UTF-16: save it again as UTF-8")]
    DamagedUtf16,
    /// A byte sequence is not UTF-8.
    #[error("is not UTF-8 in line {line}, but binary or a legacy encoding such as Windows-1252 or Latin-1: save it as UTF-8")]
    Legacy {
        /// The first such line, counted from 1.
        line: usize,
    },
}

/// Decodes `bytes`, and returns the text without its byte order mark.
///
/// Without a mark, UTF-16 and UTF-32 are recognized by the zero bytes of an ASCII first character.
///
/// # Errors
/// [`EncodingError`] names the unsupported encoding.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = match bytes {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] | [1..=0x7F, 0, 0, 0, ..] | [0, 0, 0, 1..=0x7F, ..] => {
            return Err(EncodingError::Unsupported("UTF-32"));
        }
        [0x1F, 0x8B, ..] => return Err(EncodingError::Unsupported("compressed with gzip")),
        [b'P', b'K', 3, 4, ..] => return Err(EncodingError::Unsupported("a ZIP archive or an office document")),
        [0xFF, 0xFE, ..] | [1..=0x7F, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xFE, 0xFF, ..] | [0, 1..=0x7F, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
            let valid = bytes.iter().take(error.valid_up_to());
            EncodingError::Legacy {
                line: 1 + valid.filter(|byte| **byte == b'\n').count(),
            }
        })?,
    };
    Ok(text.trim_start_matches('\u{FEFF}').to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return Err(EncodingError::DamagedUtf16);
    };
    let characters = char::decode_utf16(pairs.iter().copied().map(unit));
    characters.collect::<Result<_, _>>().map_err(|_| EncodingError::DamagedUtf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: Zoë 🙂\r\nshard: 0\r\n";

    #[test]
    fn utf8_and_utf16_decode_to_the_same_text() {
        for text in [TEXT.to_owned(), format!("\u{FEFF}{TEXT}")] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Ok(TEXT), "{bytes:?}");
            }
        }
        for empty in [&b""[..], b"\xEF\xBB\xBF", b"\xFF\xFE"] {
            assert_eq!(decode(empty).as_deref(), Ok(""));
        }
    }

    #[test]
    fn other_encodings_are_named() {
        for text in [TEXT.to_owned(), format!("\u{FEFF}{TEXT}")] {
            for order in [u32::to_le_bytes, u32::to_be_bytes] {
                let bytes: Vec<u8> = text.chars().map(u32::from).flat_map(order).collect();
                assert_eq!(decode(&bytes), Err(EncodingError::Unsupported("UTF-32")));
            }
        }
        assert_eq!(decode(b"shard: 0\n# Zo\xEB\n"), Err(EncodingError::Legacy { line: 2 }));
        assert_eq!(decode(b"\x1F\x8B\x08\0"), Err(EncodingError::Unsupported("compressed with gzip")));
        assert_eq!(decode(b"\xFF\xFEa\0b"), Err(EncodingError::DamagedUtf16));
        assert_eq!(decode(b"\xFF\xFE\x3D\xD8a\0"), Err(EncodingError::DamagedUtf16));
    }
}
