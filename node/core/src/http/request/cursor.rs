//! Encodes and decodes scan cursors. A cursor holds the last position of a page, and is valid only for the same scan.
//!
//! A cursor is not a secret and grants no access: it holds a key of the caller's own tenant. It has a digest because a truncated cursor, or
//! one used with another range, would otherwise return a plausible but wrong page.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::Code;
use ring::digest::{Context, SHA256};

use super::reject;
use crate::{
    protocol::problem::Failure,
    state::{ScanPosition, ScanRange},
};

/// The first byte of a cursor is its format tag.
const AFTER_KEY: u8 = 1;
/// Used only by a scan with a delimiter.
const AFTER_PREFIX: u8 = 2;

/// Length of the truncated digest.
const DIGEST_BYTES: usize = 12;

/// The tenant's identity in a cursor, which includes its first shard. Shard 0 is omitted, so that cursors of earlier releases stay valid.
pub(in crate::http) fn owner(tenant: &str, shard: u32) -> String {
    match shard {
        0 => tenant.to_owned(),
        _ => format!("{tenant}/{shard}"),
    }
}

/// Encodes the cursor that continues this tenant's scan after `position`.
pub(in crate::http) fn encode(tenant: &str, range: &ScanRange, position: &ScanPosition) -> String {
    let (tag, last) = match position {
        ScanPosition::Key(key) => (AFTER_KEY, key),
        ScanPosition::Prefix(prefix) => (AFTER_PREFIX, prefix),
    };
    let mut bytes = vec![tag];
    bytes.extend_from_slice(&digest(tenant, range, tag, last));
    bytes.extend_from_slice(last.as_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes a cursor into the position to continue after.
pub(in crate::http) fn decode(tenant: &str, range: &ScanRange, cursor: &str) -> Result<ScanPosition, Failure> {
    let reject = || {
        let detail = "does not belong to this scan; send it unchanged, with the same tenant, prefix, start, end, start_after, reverse and \
             delimiter";
        reject::field(Code::InvalidCursor, "cursor", detail)
    };
    let bytes = URL_SAFE_NO_PAD.decode(cursor).map_err(|_| reject())?;
    let (tag, rest) = bytes.split_first().ok_or_else(reject)?;
    let (actual, last) = rest.split_at_checked(DIGEST_BYTES).ok_or_else(reject)?;
    let last = std::str::from_utf8(last).map_err(|_| reject())?;
    if actual != digest(tenant, range, *tag, last) {
        return Err(reject());
    }
    match *tag {
        AFTER_KEY => Ok(ScanPosition::Key(last.to_owned())),
        AFTER_PREFIX if range.delimiter.is_some() => Ok(ScanPosition::Prefix(last.to_owned())),
        _ => Err(reject()),
    }
}

fn digest(tenant: &str, range: &ScanRange, tag: u8, last: &str) -> [u8; DIGEST_BYTES] {
    let ScanRange {
        prefix,
        start,
        end,
        start_after,
        reverse,
        delimiter,
        skip_prefix: _,
    } = range;
    let mut context = Context::new(&SHA256);
    for part in [
        Some(tenant),
        prefix.as_deref(),
        start.as_deref(),
        end.as_deref(),
        start_after.as_deref(),
        Some(last),
    ] {
        // Length prefixes make the encoding unambiguous, and distinguish an absent part from an empty one.
        let length = part.map_or(u64::MAX, |part| part.len() as u64);
        context.update(&length.to_be_bytes());
        context.update(part.unwrap_or_default().as_bytes());
    }
    context.update(&[u8::from(*reverse)]);
    // Without a delimiter, the digest equals that of releases without delimiter support.
    if let Some(delimiter) = delimiter {
        context.update(&[tag]);
        context.update(delimiter.as_bytes());
    }
    let mut short = [0; DIGEST_BYTES];
    short.iter_mut().zip(context.finish().as_ref()).for_each(|(to, from)| *to = *from);
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_bound_to_its_scan() {
        let range = ScanRange {
            prefix: Some("a/".into()),
            ..ScanRange::default()
        };
        let position = ScanPosition::Key("a/ü".into());
        let cursor = encode("acme", &range, &position);
        assert_eq!(decode("acme", &range, &cursor).unwrap(), position);
        let others: [fn(&mut ScanRange); 5] = [
            |range| range.delimiter = Some("/".into()),
            |range| range.prefix = None,
            |range| range.reverse = true,
            |range| {
                range.prefix = None;
                range.start = Some("a/".into());
            },
            |range| range.start = Some(String::new()),
        ];
        for edit in others {
            let mut other = range.clone();
            edit(&mut other);
            assert_eq!(
                decode("acme", &other, &cursor).unwrap_err().0.code,
                Code::InvalidCursor,
                "{other:?}"
            );
        }
        assert!(decode("other", &range, &cursor).is_err());
        for length in 0..cursor.len() {
            assert!(decode("acme", &range, &cursor[..length]).is_err(), "cut off at {length}");
        }
        for bad in ["", "!", "AAAA", &format!("{cursor}A"), &format!("{cursor}AAAA")] {
            assert!(decode("acme", &range, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn key_and_prefix_cursors_differ() {
        let range = ScanRange {
            delimiter: Some("/".into()),
            ..ScanRange::default()
        };
        let [key, prefix] = [ScanPosition::Key("a/".into()), ScanPosition::Prefix("a/".into())].map(|position| {
            let cursor = encode("acme", &range, &position);
            assert_eq!(decode("acme", &range, &cursor).unwrap(), position);
            cursor
        });
        assert_ne!(key, prefix);
        let mut bytes = URL_SAFE_NO_PAD.decode(key).unwrap();
        bytes[0] = AFTER_PREFIX;
        assert!(decode("acme", &range, &URL_SAFE_NO_PAD.encode(bytes)).is_err());
    }
}
