//! Where a scan goes on. In: the scan and what a page looked at last. Out: text that only this scan accepts, and the place back.
//!
//! A cursor is no secret and no permission: it is a key of the caller's own tenant. The digest is there because a cursor used with another
//! range, or cut off on its way, would give a page that looks right and is not.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::Code;
use ring::digest::{Context, SHA256};

use super::refuse;
use crate::{
    protocol::problem::Failure,
    state::{Reached, ScanRange},
};

/// The forms of a cursor; another would begin with another number.
const AFTER_KEY: u8 = 1;
/// Only of a scan with a delimiter.
const AFTER_PREFIX: u8 = 2;

/// Bytes of the digest that are kept.
const DIGEST: usize = 12;

/// The tenant as its cursors name it: with its shard. Those of the first shard stay as earlier programs gave them out.
pub(in crate::http) fn owner(tenant: &str, shard: u32) -> String {
    match shard {
        0 => tenant.to_owned(),
        _ => format!("{tenant}/{shard}"),
    }
}

/// The cursor after what was reached in this scan of this tenant.
pub(in crate::http) fn after(tenant: &str, range: &ScanRange, reached: &Reached) -> String {
    let (form, last) = match reached {
        Reached::Key(key) => (AFTER_KEY, key),
        Reached::Prefix(prefix) => (AFTER_PREFIX, prefix),
    };
    let mut bytes = vec![form];
    bytes.extend_from_slice(&digest(tenant, range, form, last));
    bytes.extend_from_slice(last.as_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// What to go on after.
pub(in crate::http) fn parse(tenant: &str, range: &ScanRange, cursor: &str) -> Result<Reached, Failure> {
    let refuse = || {
        let detail =
            "it is not of this scan; send it as it came, with the same tenant, prefix, start, end, start_after, reverse and delimiter";
        refuse::pointed(Code::InvalidCursor, "cursor", detail)
    };
    let bytes = URL_SAFE_NO_PAD.decode(cursor).map_err(|_| refuse())?;
    let (form, rest) = bytes.split_first().ok_or_else(refuse)?;
    let (found, last) = rest.split_at_checked(DIGEST).ok_or_else(refuse)?;
    let last = std::str::from_utf8(last).map_err(|_| refuse())?;
    if found != digest(tenant, range, *form, last) {
        return Err(refuse());
    }
    match *form {
        AFTER_KEY => Ok(Reached::Key(last.to_owned())),
        AFTER_PREFIX if range.delimiter.is_some() => Ok(Reached::Prefix(last.to_owned())),
        _ => Err(refuse()),
    }
}

fn digest(tenant: &str, range: &ScanRange, form: u8, last: &str) -> [u8; DIGEST] {
    let ScanRange {
        prefix,
        start,
        end,
        start_after,
        reverse,
        delimiter,
        told: _,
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
        context.update(&[form]);
        context.update(delimiter.as_bytes());
    }
    let mut short = [0; DIGEST];
    short.iter_mut().zip(context.finish().as_ref()).for_each(|(to, from)| *to = *from);
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_of_one_scan() {
        let range = ScanRange {
            prefix: Some("a/".into()),
            ..ScanRange::default()
        };
        let reached = Reached::Key("a/ü".into());
        let cursor = after("acme", &range, &reached);
        assert_eq!(parse("acme", &range, &cursor).unwrap(), reached);
        let others: [fn(&mut ScanRange); 5] = [
            |range| range.delimiter = Some("/".into()),
            |range| range.prefix = None,
            |range| range.reverse = true,
            |range| (range.prefix, range.start) = (None, Some("a/".into())),
            |range| range.start = Some(String::new()),
        ];
        for change in others {
            let mut other = range.clone();
            change(&mut other);
            assert_eq!(parse("acme", &other, &cursor).unwrap_err().0.code, Code::InvalidCursor, "{other:?}");
        }
        assert!(parse("other", &range, &cursor).is_err());
        for at in 0..cursor.len() {
            assert!(parse("acme", &range, &cursor[..at]).is_err(), "cut off at {at}");
        }
        for bad in ["", "!", "AAAA", &format!("{cursor}A"), &format!("{cursor}AAAA")] {
            assert!(parse("acme", &range, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_key_and_a_prefix_of_the_same_text_are_two_places() {
        let range = ScanRange {
            delimiter: Some("/".into()),
            ..ScanRange::default()
        };
        let [key, prefix] = [Reached::Key("a/".into()), Reached::Prefix("a/".into())].map(|reached| {
            let cursor = after("acme", &range, &reached);
            assert_eq!(parse("acme", &range, &cursor).unwrap(), reached);
            cursor
        });
        assert_ne!(key, prefix);
        let mut bytes = URL_SAFE_NO_PAD.decode(key).unwrap();
        bytes[0] = AFTER_PREFIX;
        assert!(parse("acme", &range, &URL_SAFE_NO_PAD.encode(bytes)).is_err());
    }
}
