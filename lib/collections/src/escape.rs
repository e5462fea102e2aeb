//! Maps the binary keys, fields and elements of Redis to the text that records hold.
//!
//! NUL and each byte that is not UTF-8 become U+F700 plus the byte. Characters of that block are escaped byte by byte. No escaped text
//! contains U+F701 to U+F710, so these are the key prefixes of databases 1 to 15, and the empty key.

use std::borrow::Cow;

use bytes::Bytes;

pub const DATABASES: u8 = 16;

/// Stands for the empty key, which no record can have.
const EMPTY_KEY: &str = "\u{f710}";
const BLOCK_START: u32 = 0xf700;
/// The first byte of every character of the block in UTF-8.
pub(crate) const BLOCK_LEAD_BYTE: u8 = 0xef;

pub fn escape(bytes: &[u8]) -> Cow<'_, str> {
    if !bytes.contains(&0)
        && !bytes.contains(&BLOCK_LEAD_BYTE)
        && let Ok(text) = str::from_utf8(bytes)
    {
        return text.into();
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == '\0' || from_block(character).is_some() {
                text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(to_block));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().copied().map(to_block));
    }
    text.into()
}

/// Reverses [`escape`].
pub fn unescape(text: &str) -> Cow<'_, [u8]> {
    if !text.as_bytes().contains(&BLOCK_LEAD_BYTE) {
        return text.as_bytes().into();
    }
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match from_block(character) {
            Some(byte @ (0 | 0x80..)) => bytes.push(byte),
            _ => bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes.into()
}

pub fn record_key(database: u8, key: &[u8]) -> String {
    in_database(database, if key.is_empty() { EMPTY_KEY.into() } else { escape(key) })
}

fn in_database(database: u8, text: Cow<'_, str>) -> String {
    match database {
        0 => text.into_owned(),
        _ => format!("{}{text}", to_block(database)),
    }
}

/// Returns a prefix of the record key of every key that starts with `prefix`. Other record keys may have it too.
pub fn record_prefix(database: u8, prefix: &[u8]) -> String {
    // The escaping of an unfinished UTF-8 sequence depends on the bytes that follow.
    let tail = prefix.utf8_chunks().last().map(|chunk| chunk.invalid());
    let unfinished = tail.filter(|tail| str::from_utf8(tail).is_err_and(|error| error.error_len().is_none()));
    let finished = unfinished.and_then(|tail| prefix.strip_suffix(tail)).unwrap_or(prefix);
    in_database(database, escape(finished))
}

/// Returns the database and the key of a record, or `None` if no Redis key maps to it.
pub fn redis_key(record_key: &str) -> Option<(u8, Bytes)> {
    let mut characters = record_key.chars();
    let (database, text) = match from_block(characters.next()?) {
        Some(database @ 1..DATABASES) => (database, characters.as_str()),
        _ => (0, record_key),
    };
    if text == EMPTY_KEY {
        return Some((database, Bytes::new()));
    }
    let key = unescape(text);
    (!key.is_empty() && escape(&key) == text).then(|| (database, Bytes::copy_from_slice(&key)))
}

fn to_block(byte: u8) -> char {
    char::from_u32(BLOCK_START + u32::from(byte)).unwrap_or(char::REPLACEMENT_CHARACTER)
}

fn from_block(character: char) -> Option<u8> {
    u32::from(character).checked_sub(BLOCK_START)?.try_into().ok()
}
