//! The pages of large collections. A page is a record with an internal key, and belongs to the record whose header has its id: the owner.
//!
//! An internal key starts with NUL, which no key of a client contains. Scans and feeds skip such records. Copies and loads carry them.

use bytes::Bytes;
use kvfleet_collections::collection::Summary;
use serde::{Deserialize, Serialize};

use crate::state::codec::numbered::message;

/// Estimated disk space of a row without its key and value. It determines a field of a long write's row, so a change needs a feature level.
pub(crate) const ROW_OVERHEAD_BYTES: u64 = 64;

/// Maximum size of a paged collection that a read returns as one value.
pub const MAX_JOINED_BYTES: u64 = 8 << 20;

/// Sorts after every internal key, and before or at every other key.
pub(crate) const FIRST_CLIENT_KEY: &str = "\u{1}";

const DRAFT_PREFIX: &str = "\0import.";
const HEX_DIGITS: usize = 16;

/// The part of an owner's header that describes its collection. Copies and loads have it as JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Paged {
    /// The revision of the write that created the collection.
    pub id: u64,
    /// Number of elements.
    pub count: u64,
    /// Size of the collection as one JSON value, which the quota counts.
    pub bytes: u64,
    /// The lowest page number that has never been used.
    pub next_page: u64,
}

message!(Paged { 1 = id, 2 = count, 3 = bytes, 4 = next_page });

impl Paged {
    pub fn new(id: u64, Summary { count, bytes, next_page }: Summary) -> Self {
        Paged {
            id,
            count,
            bytes,
            next_page,
        }
    }

    /// Returns the numbers of those pages that do not exist yet, if this header is right.
    pub fn unused_among(&self, pages: &[PageWrite]) -> impl Iterator<Item = u64> {
        pages.iter().map(|page| page.number).filter(|number| *number >= self.next_page)
    }

    pub fn summary(&self) -> Summary {
        let Paged {
            count, bytes, next_page, ..
        } = *self;
        Summary { count, bytes, next_page }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageWrite {
    pub number: u64,
    /// `None` deletes the page.
    pub value: Option<Bytes>,
}

message!(PageWrite { 1 = number, 2 = value });

impl PageWrite {
    pub fn bytes(&self) -> u64 {
        self.value.as_ref().map_or(0, |value| value.len() as u64)
    }

    /// Estimates the disk space of the page's row.
    pub fn disk_bytes(&self) -> u64 {
        ROW_OVERHEAD_BYTES + self.bytes()
    }
}

/// Pages of one collection that has no owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnownedPages {
    pub id: u64,
    /// The lowest remaining page numbers, in ascending order.
    pub pages: Vec<u64>,
    /// Whether the collection has no other pages.
    pub is_last: bool,
}

message!(UnownedPages { 1 = id, 2 = pages, 3 = is_last });

/// Whether the key is reserved for pages and drafts.
pub fn is_internal_key(key: &str) -> bool {
    key.starts_with('\0')
}

/// Builds the key of a page. The numbers have a fixed width, so keys sort by id and number.
pub fn page_key(id: u64, number: u64) -> String {
    // `format!` pads one character at a time, which takes several times as long.
    let mut key = String::with_capacity(2 + 2 * HEX_DIGITS);
    for (separator, value) in [('\0', id), ('.', number)] {
        key.push(separator);
        let nibbles = value.to_be_bytes().into_iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        key.extend(nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)));
    }
    key
}

/// Returns the id and the number, if [`page_key`] has built the key.
pub fn parse_page_key(key: &str) -> Option<(u64, u64)> {
    let (id, number) = key.strip_prefix('\0')?.split_once('.')?;
    let parse = |digits: &str| u64::from_str_radix(digits, 16).ok().filter(|_| is_hex(digits, HEX_DIGITS));
    parse(id).zip(parse(number))
}

/// Builds the key of a draft: a hidden owner under which a large collection is built. It sorts after all pages.
pub fn draft_key(random: u128) -> String {
    format!("{DRAFT_PREFIX}{random:032x}")
}

pub fn is_draft_key(key: &str) -> bool {
    key.strip_prefix(DRAFT_PREFIX).is_some_and(|digits| is_hex(digits, 2 * HEX_DIGITS))
}

fn is_hex(digits: &str, length: usize) -> bool {
    digits.len() == length && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_sort_by_id_and_number_before_drafts_and_client_keys() {
        let pages = [(9, 15), (9, 16), (16, 0), (u64::MAX, u64::MAX)];
        let mut keys = pages.map(|(id, number)| page_key(id, number)).to_vec();
        keys.extend([draft_key(0), draft_key(u128::MAX), FIRST_CLIENT_KEY.to_owned()]);
        assert!(keys.is_sorted());
        assert_eq!(keys.iter().filter_map(|key| parse_page_key(key)).collect::<Vec<_>>(), pages);
        assert_eq!(keys.iter().filter(|key| is_draft_key(key)).count(), 2);
    }

    #[test]
    fn page_has_only_one_key() {
        let key = page_key(10, 1);
        for other in [key.to_uppercase(), key.replacen('0', "+", 1), key.replacen('0', "", 1)] {
            assert_eq!(parse_page_key(&other), None, "{other:?}");
        }
    }
}
