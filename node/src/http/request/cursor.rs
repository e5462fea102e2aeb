//! Where a scan goes on. In: the scan and what a page looked at last. Out: text that only this scan accepts, and the place back.
//!
//! A cursor is no secret and no permission: it is a key of the caller's own tenant. The digest is there because a cursor used with another
//! range, or cut off on its way, would give a page that looks right and is not.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::Code;
use ring::digest::{Context, SHA256};

use super::reject;
use crate::{
    protocol::problem::Failure,
    state::{ScanPosition, ScanRange},
};

/// The forms of a cursor; another would begin with another number.
const AFTER_KEY: u8 = 1;
/// Only of a scan with a delimiter.
const AFTER_PREFIX: u8 = 2;

/// Bytes of the digest that are kept.
const DIGEST_BYTES: usize = 12;

/// The tenant as its cursors name it: with its shard. Those of the first shard stay as earlier programs gave them out.
pub(in crate::http) fn owner(tenant: &str, shard: u32) -> String {
    match shard {
        0 => tenant.to_owned(),
        _ => format!("{tenant}/{shard}"),
    }
}

/// The cursor after what was reached in this scan of this tenant.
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

/// What to go on after.
pub(in crate::http) fn decode(tenant: &str, range: &ScanRange, cursor: &str) -> Result<ScanPosition, Failure> {
    let reject = || {
        let detail =
            "it is not of this scan; send it as it came, with the same tenant, prefix, start, end, start_after, reverse and delimiter";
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
        // A length before each part: no two scans have the same bytes. An absent part is no empty one.
        let length = part.map_or(u64::MAX, |part| part.len() as u64);
        context.update(&length.to_be_bytes());
        context.update(part.unwrap_or_default().as_bytes());
    }
    context.update(&[u8::from(*reverse)]);
    // Without a delimiter, these are the bytes of programs that know none.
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
            |range| (range.prefix, range.start) = (None, Some("a/".into())),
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
