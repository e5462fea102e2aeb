//! The rules for a record. A member enforces them, and an import checks its source with them before the first write. Each caller words the
//! violations for its own users.
//!
//! The state machine calls the functions that take a tenant's limits, the charges and [`parse_counter`]. Their results must not change
//! without a feature level, because every member must compute the same state from a log.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use super::{Kind, list};
use crate::{
    header,
    tenant::{TenantLimits, bounds},
};

/// The media type of an envelope. No value may have it.
pub const ITEM_TYPE: &str = "application/vnd.kv.item+json";
/// Maximum length of a media type. It is stored with the record but not charged to the quota, so it must be short.
pub const MAX_TYPE_BYTES: usize = 256;
/// Nesting limit of a JSON value, equal to that of serde. Most JSON parsers have such a limit, or overflow their stack.
pub const MAX_JSON_DEPTH: usize = 128;
/// Maximum length of a header name in the HTTP library.
const MAX_HEADER_NAME_BYTES: usize = u16::MAX as usize;

/// Why no tenant accepts a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidKey {
    /// The key has no characters.
    Empty,
    /// The key contains NUL.
    Nul,
}

/// Why a value is not valid for its kind.
#[derive(Debug)]
pub enum InvalidValue {
    /// The value is UTF-8 only up to this offset.
    NotUtf8(usize),
    /// The value is not JSON.
    NotJson(serde_json::Error),
    /// The value is nested deeper than [`MAX_JSON_DEPTH`].
    TooDeep,
    /// The value is not a JSON array of strings.
    NotList(serde_json::Error),
    /// The value is not a 64-bit integer in canonical form.
    NotCounter,
}

/// A limit of the tenant that a record violates. A variant holds the value of the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// The key has more characters, or else more bytes, than this.
    KeyTooLong(u32),
    /// The metadata has more bytes than this.
    MetadataTooLarge(u64),
    /// The value has more bytes than this.
    ValueTooLarge(u64),
    /// The list has more elements than this.
    ListTooLong(u64),
    /// The TTL is below [`bounds::TTL_MIN_MS`].
    TtlTooShort,
    /// The record would live for more milliseconds than this.
    TtlAboveMaximum(u64),
}

/// Checks the rules that apply to the keys of all tenants.
pub fn check_key(key: &str) -> Result<(), InvalidKey> {
    match key {
        "" => Err(InvalidKey::Empty),
        _ if key.contains('\0') => Err(InvalidKey::Nul),
        _ => Ok(()),
    }
}

/// Checks that a value is valid for its kind.
pub fn check_value(kind: Kind, value: &[u8]) -> Result<(), InvalidValue> {
    let text = || str::from_utf8(value).map_err(|error| InvalidValue::NotUtf8(error.valid_up_to()));
    match kind {
        Kind::Bytes => Ok(()),
        Kind::String => text().map(drop),
        Kind::Json => {
            serde_json::from_str::<IgnoredAny>(text()?).map_err(InvalidValue::NotJson)?;
            if is_too_deep(value) { Err(InvalidValue::TooDeep) } else { Ok(()) }
        }
        Kind::List => list::for_each(text()?.as_bytes(), |_| {}).map_err(InvalidValue::NotList),
        Kind::Counter => parse_counter(text()?.as_bytes()).map(drop).ok_or(InvalidValue::NotCounter),
    }
}

/// Parses a counter, which must be an `i64` in canonical decimal form.
pub fn parse_counter(digits: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(digits).ok()?;
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

/// Tests whether JSON is nested deeper than [`MAX_JSON_DEPTH`].
pub fn is_too_deep(json: &[u8]) -> bool {
    // Fast path: nearly every value has fewer opening brackets than that in total.
    if json.iter().filter(|byte| matches!(byte, b'[' | b'{')).count() <= MAX_JSON_DEPTH {
        return false;
    }
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut is_escaped = false;
    json.iter().any(|byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => depth += 1,
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth > MAX_JSON_DEPTH
    })
}

/// Tests whether a record may have this media type.
pub fn is_media_type(text: &str) -> bool {
    // No stricter than for a header, because an import must accept every stored media type.
    text.len() <= MAX_TYPE_BYTES && text.trim() == text && is_header_value(text) && media_type(text) != ITEM_TYPE
}

/// The media type in lower case, without parameters.
pub fn media_type(text: &str) -> Cow<'_, str> {
    let mut media = Cow::from(text.split(';').next().unwrap_or_default().trim());
    if media.bytes().any(|byte| byte.is_ascii_uppercase()) {
        media.to_mut().make_ascii_lowercase();
    }
    media
}

/// Tests whether a metadata name is in lower case, and can be part of a header name.
pub fn is_metadata_name(name: &str) -> bool {
    let is_token = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"!#$%&'*+-.^_`|~".contains(&byte);
    (1..=MAX_HEADER_NAME_BYTES - header::META_PREFIX.len()).contains(&name.len()) && name.bytes().all(is_token)
}

/// Tests whether a metadata value arrives unchanged if it is sent as a header.
pub fn is_metadata_value(value: &str) -> bool {
    value.trim_matches([' ', '\t']) == value && is_header_value(value)
}

fn is_header_value(text: &str) -> bool {
    text.bytes().all(|byte| byte == b'\t' || !byte.is_ascii_control())
}

/// Checks the length of a key, in characters and in bytes.
pub fn check_key_length(limits: &TenantLimits, key: &str) -> Result<(), Violation> {
    if key.chars().count() > limits.max_key_length as usize {
        return Err(Violation::KeyTooLong(limits.max_key_length));
    }
    let limit = bounds::key_bytes(limits.max_key_length);
    if key.len() > limit as usize {
        return Err(Violation::KeyTooLong(limit));
    }
    Ok(())
}

/// Checks the total size of the names and values of the metadata.
pub fn check_metadata_size(limits: &TenantLimits, metadata: &[(String, String)]) -> Result<(), Violation> {
    if metadata_bytes(metadata) > limits.max_metadata_size {
        return Err(Violation::MetadataTooLarge(limits.max_metadata_size));
    }
    Ok(())
}

/// Checks the size of a value as sent. A list also needs [`check_list_size`], because its JSON syntax is not charged.
pub fn check_value_size(limits: &TenantLimits, kind: Kind, bytes: u64) -> Result<(), Violation> {
    let limit = if kind == Kind::List {
        list::text_limit(limits)
    } else {
        limits.max_value_size
    };
    if bytes > limit {
        return Err(Violation::ValueTooLarge(limits.max_value_size));
    }
    Ok(())
}

/// Checks a list of `count` elements, whose [`list::element_charge`]s add up to `charge`.
pub fn check_list_size(limits: &TenantLimits, count: u64, charge: u64) -> Result<(), Violation> {
    if count > limits.max_list_length {
        return Err(Violation::ListTooLong(limits.max_list_length));
    }
    check_value_size(limits, Kind::Bytes, charge)
}

/// Checks the TTL of a record. `None` is no expiry.
pub fn check_ttl(limits: &TenantLimits, ttl_ms: Option<u64>) -> Result<(), Violation> {
    let ceiling = max_ttl_ms(limits);
    match ttl_ms {
        None if limits.ttl_max_ms.is_none() => Ok(()),
        Some(..bounds::TTL_MIN_MS) => Err(Violation::TtlTooShort),
        Some(ms) if ms <= ceiling => Ok(()),
        _ => Err(Violation::TtlAboveMaximum(ceiling)),
    }
}

/// Returns the longest TTL that the tenant accepts.
pub fn max_ttl_ms(limits: &TenantLimits) -> u64 {
    let maximum = limits.ttl_max_ms.unwrap_or(bounds::TTL_MAX_MS);
    maximum.clamp(bounds::TTL_MIN_MS, bounds::TTL_MAX_MS)
}

/// Returns the TTL of a record that is written without one: the tenant's default, or else its maximum, or else none.
pub fn default_ttl_ms(limits: &TenantLimits) -> Option<u64> {
    let ttl_ms = limits.ttl_default_ms.or(limits.ttl_max_ms)?;
    Some(ttl_ms.clamp(bounds::TTL_MIN_MS, max_ttl_ms(limits)))
}

/// Returns the quota charge of a record with a value of `value` bytes.
pub fn charge(key: &str, value: u64, metadata: &[(String, String)]) -> u64 {
    (key.len() as u64 + metadata_bytes(metadata)).saturating_add(value)
}

fn metadata_bytes(metadata: &[(String, String)]) -> u64 {
    metadata.iter().map(|(name, value)| (name.len() + value.len()) as u64).sum()
}
