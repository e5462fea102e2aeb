//! Decodes text as editors and shells save it. Text is UTF-8, unless a byte order mark selects UTF-16. The mark is removed.

use std::borrow::Cow;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The length of the longest byte order mark.
const MARK_BYTES: usize = 3;

/// A file is not text in a supported encoding. The message continues a sentence that begins with the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not {encoding} text in line {line}: save it as UTF-8, or as UTF-16 with a byte order mark")]
pub struct EncodingError {
    encoding: &'static str,
    line: usize,
}

/// Text with the mark of UTF-16 ends in half a character, or has an unpaired surrogate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text is truncated or damaged UTF-16; save it again as UTF-8")]
pub struct DamagedUtf16;

/// Decodes a whole file.
///
/// # Errors
/// Fails for a malformed character, and for NUL. UTF-16 without a mark is often valid UTF-8, with a NUL beside each letter.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    let is_invalid = |character| character == '\0' || (is_malformed && character == char::REPLACEMENT_CHARACTER);
    match text.split_once(is_invalid) {
        None => Ok(text.into_owned()),
        Some((valid, _)) => Err(EncodingError {
            encoding: encoding.name(),
            line: valid.split('\n').count(),
        }),
    }
}

/// Converts a stream to UTF-8. UTF-8 passes through unchecked, so that the caller's parser can report the position of an error.
#[derive(Default)]
pub struct Transcoder {
    /// The first bytes, until there are enough for a mark.
    start: Vec<u8>,
    decoder: Option<Decoder>,
}

impl Transcoder {
    /// Converts the next chunk, which may end within a character.
    ///
    /// # Errors
    /// Fails for malformed UTF-16.
    pub fn push<'c>(&mut self, chunk: &'c [u8]) -> Result<Cow<'c, [u8]>, DamagedUtf16> {
        let Some(decoder) = &mut self.decoder else {
            self.start.extend_from_slice(chunk);
            if self.start.len() < MARK_BYTES {
                return Ok(Cow::Borrowed(&[]));
            }
            return self.convert_start().map(Cow::Owned);
        };
        if decoder.encoding() == UTF_8 {
            return Ok(Cow::Borrowed(chunk));
        }

        let mut text = vec![
            0;
            decoder
                .max_utf8_buffer_length_without_replacement(chunk.len())
                .ok_or(DamagedUtf16)?
        ];
        let (DecoderResult::InputEmpty, _, written) = decoder.decode_to_utf8_without_replacement(chunk, &mut text, false) else {
            return Err(DamagedUtf16);
        };
        text.truncate(written);
        Ok(Cow::Owned(text))
    }

    /// Ends the stream, and returns the text that was held back.
    ///
    /// # Errors
    /// Fails if UTF-16 ends within a character.
    pub fn finish(&mut self) -> Result<Vec<u8>, DamagedUtf16> {
        let Some(mut decoder) = self.decoder.take() else {
            return self.convert_start();
        };
        match decoder.decode_to_utf8_without_replacement(&[], &mut [0; 4], true) {
            (DecoderResult::InputEmpty, ..) => Ok(Vec::new()),
            _ => Err(DamagedUtf16),
        }
    }

    fn convert_start(&mut self) -> Result<Vec<u8>, DamagedUtf16> {
        let start = std::mem::take(&mut self.start);
        let (encoding, mark_bytes) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
        self.decoder = Some(encoding.new_decoder_without_bom_handling());
        self.push(start.get(mark_bytes..).unwrap_or_default()).map(Cow::into_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: Zoë 🙂 \u{FFFD}\r\nshard: 0\r\n";

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    fn transcode(bytes: &[u8], chunk_bytes: usize) -> Result<Vec<u8>, DamagedUtf16> {
        let mut transcoder = Transcoder::default();
        let mut text = Vec::new();
        for chunk in bytes.chunks(chunk_bytes) {
            text.extend_from_slice(&transcoder.push(chunk)?);
        }
        text.extend(transcoder.finish()?);
        Ok(text)
    }

    #[test]
    fn utf8_and_utf16_with_a_mark_decode_to_the_same_text() {
        for text in [TEXT, "a", ""] {
            let marked = format!("\u{FEFF}{text}");
            let little = utf16(&marked, u16::to_le_bytes);
            let big = utf16(&marked, u16::to_be_bytes);
            for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Ok(text), "{bytes:?}");
                for chunk_bytes in [1, 2, 3, 100] {
                    assert_eq!(transcode(bytes, chunk_bytes), Ok(text.into()), "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn other_bytes_are_rejected_with_their_line() {
        for (bytes, encoding, line) in [
            (&b"shard: 0\n# Zo\xEB\n"[..], "UTF-8", 2),
            (&utf16("shard: 0", u16::to_le_bytes), "UTF-8", 1),
            (&utf16("shard: 0", u16::to_be_bytes), "UTF-8", 1),
            (b"\xFF\xFE\0\0a\0\0\0", "UTF-16LE", 1),
            (b"\xFF\xFEa\0\n\0b", "UTF-16LE", 2),
            (b"\xFF\xFE\x3D\xD8a\0", "UTF-16LE", 1),
        ] {
            assert_eq!(decode(bytes), Err(EncodingError { encoding, line }), "{bytes:?}");
        }
    }

    #[test]
    fn damaged_utf16_stream_is_an_error() {
        for bytes in [&b"\xFF\xFEa"[..], b"\xFF\xFEa\0b", b"\xFF\xFE\x3D\xD8a\0", b"\xFF\xFEa\0\x3D\xD8"] {
            for chunk_bytes in [1, 100] {
                assert_eq!(transcode(bytes, chunk_bytes), Err(DamagedUtf16), "{bytes:?}");
            }
        }
    }
}
