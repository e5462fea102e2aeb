//! The key of a request, as slow requests and hot keys show it.

use kvfleet_api::access::bounds::PREFIX_BYTES;

/// Keys up to this length need no allocation.
const INLINE_BYTES: usize = 62;

/// The way in which a request uses a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    Read,
    Write,
}

/// Cuts a key at the length of the longest prefix of a rule. A rule therefore matches the result exactly if it matches the key.
pub fn cut(key: &str) -> &str {
    key.get(..key.floor_char_boundary(PREFIX_BYTES)).unwrap_or_default()
}

/// A copy of a [`cut`] key.
pub(super) enum KeyCopy {
    Inline { length: u8, bytes: [u8; INLINE_BYTES] },
    Allocated(Box<str>),
}

impl KeyCopy {
    pub(super) fn new(key: &str) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        let Some(start) = bytes.get_mut(..key.len()) else {
            return KeyCopy::Allocated(cut(key).into());
        };
        start.copy_from_slice(key.as_bytes());
        let length = key.len() as u8;
        KeyCopy::Inline { length, bytes }
    }

    pub(super) fn as_str(&self) -> &str {
        match self {
            KeyCopy::Inline { length, bytes } => {
                let used = bytes.get(..usize::from(*length)).unwrap_or_default();
                str::from_utf8(used).unwrap_or_default()
            }
            KeyCopy::Allocated(key) => key,
        }
    }
}
