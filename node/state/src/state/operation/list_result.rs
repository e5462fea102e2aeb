//! The result of a push or pop.

use bytes::Bytes;

use crate::state::codec::numbered::message;
use crate::state::rows::record::{Header, ValueLocation};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListResult {
    /// The header after the operation, without the elements.
    pub header: Header,
    /// Whether the operation created the list.
    pub created: bool,
    /// The removed elements, as comma-separated JSON strings.
    pub popped: Bytes,
    /// The length of the list after the operation.
    pub count: u64,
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
    pub(super) fn new(mut header: Header, popped: Bytes, changed: bool) -> Self {
        let count = match std::mem::replace(&mut header.value, ValueLocation::Inline(Bytes::new())) {
            ValueLocation::List(list) => list.count,
            ValueLocation::Paged(paged) => paged.count,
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
