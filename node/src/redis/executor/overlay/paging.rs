//! Decides whether a collection is stored flat or in pages.

use kvfleet_node_state::state::{MAX_FLAT_ELEMENTS, MAX_INLINE_BYTES, Operation, Tenant};
use kvfleet_redis::{
    collection::Collection,
    value::{Type, Value},
};

use super::entry::Entry;

/// The threshold of early paging. A smaller collection costs little more to rewrite than to page.
pub(crate) const EARLY_PAGE_BYTES: u64 = 16 << 10;
const MAX_FLAT_STREAM_BYTES: u64 = 16 << 10;

#[derive(Clone, Copy)]
pub(crate) struct Paging<'a> {
    pub(super) tenant: &'a Tenant,
    /// The member's threshold for hashes, sets and sorted sets. It replaces early paging.
    pub(super) page_above: Option<u64>,
}

impl Paging<'_> {
    /// Whether the member uses early paging.
    fn is_automatic(self) -> bool {
        self.page_above.is_none()
    }

    fn is_on(self) -> bool {
        self.is_automatic() && self.tenant.paging.is_on
    }

    /// Whether the entry has stored pages, but must behave like a flat collection.
    pub(super) fn is_paged_early(self, entry: &Entry) -> bool {
        let Some(stored) = entry.paged else { return false };
        let (count, bytes) = match entry.value.as_ref().and_then(Value::collection) {
            Some(collection) => (collection.len() as u64, collection.bytes()),
            None => (stored.count, stored.bytes),
        };
        self.is_automatic() && self.tenant.may_have_paged_early(stored.id) && self.tenant.may_be_flat(entry.info.value_type, count, bytes)
    }

    /// Whether the next put of the entry must give up its pages.
    pub(super) fn must_become_flat(self, entry: &Entry) -> bool {
        !self.is_on() && self.is_paged_early(entry)
    }

    /// Whether the operation is valid only while early paging is on.
    pub(super) fn depends_on_early_paging(self, operation: &Operation) -> bool {
        let Operation::PutPaged(put) = operation else { return false };
        let value_type = Type::of(put.kind, put.content_type.as_deref());
        self.is_on() && self.tenant.may_be_flat(value_type, put.paged.count, put.paged.bytes)
    }

    /// Whether `collection`, the changed value of the entry, is written in pages.
    pub(super) fn is_needed(self, entry: &Entry, collection: &Collection) -> bool {
        if collection.is_paged() {
            // A feed has the value of an inline record even if only its expiry changes, so such a small one does not stay paged.
            let is_small = collection.bytes() <= MAX_INLINE_BYTES as u64;
            return !(self.must_become_flat(entry) || (is_small && self.is_paged_early(entry)));
        }

        let limits = &self.tenant.config.limits;
        let (max_bytes, max_elements) = match collection.value_type() {
            Type::List => (MAX_INLINE_BYTES as u64, limits.max_list_length),
            Type::Stream => (MAX_FLAT_STREAM_BYTES, MAX_FLAT_ELEMENTS),
            _ if self.is_on() => (EARLY_PAGE_BYTES, MAX_FLAT_ELEMENTS),
            _ => (self.page_above.unwrap_or(self.tenant.max_flat_bytes()), MAX_FLAT_ELEMENTS),
        };
        collection.len() as u64 > max_elements || collection.bytes() > max_bytes.min(limits.max_value_size)
    }
}
