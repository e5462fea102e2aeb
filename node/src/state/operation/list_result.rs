//! What a change of a list answers.

use bytes::Bytes;

use crate::state::codec::numbered::message;
use crate::state::record::{Header, ValueLocation};

/// A list that was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListResult {
    /// As it is now, without its elements.
    pub header: Header,
    /// Whether it was absent before.
    pub created: bool,
    /// What was taken off: JSON strings with commas between them.
    pub popped: Bytes,
    /// How many elements it has.
    pub count: u64,
    /// Whether anything was changed.
    pub changed: bool,
}

message!(ListResult {
    1 = header,
    2 = created,
    3 = popped,
    4 = count,
    5 = changed,
});

impl ListResult {
    /// Of a list as it is now.
    pub(super) fn new(mut header: Header, popped: Bytes, changed: bool) -> Self {
        let count = match std::mem::replace(&mut header.value, ValueLocation::Inline(Bytes::new())) {
            ValueLocation::List(list) => list.count,
            _ => 0,
        };
        ListResult {
            created: header.revision == header.create_revision,
            header,
            popped,
            count,
            changed,
        }
    }
}
