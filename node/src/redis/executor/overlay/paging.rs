//! Decides whether a collection is stored flat or in pages (docs/internals/adr/0065).

use kvfleet_node_state::state::{Level, MAX_INLINE_BYTES, Tenant};
use kvfleet_redis::{collection::Collection, value::Type};

/// The default threshold of hashes, sets and sorted sets. At this size, neither form costs more than about twice the other.
const MAX_FLAT_BYTES: u64 = 8 << 10;
const MAX_FLAT_STREAM_BYTES: u64 = 16 << 10;
/// Limit on the elements of a flat collection, so that the largest one can be decoded within the memory of a round.
const MAX_FLAT_ELEMENTS: u64 = 100_000;

#[derive(Clone, Copy)]
pub(super) struct Paging<'a> {
    pub(super) tenant: &'a Tenant,
    pub(super) level: Level,
    /// The member's threshold for hashes, sets and sorted sets.
    pub(super) page_above: Option<u64>,
}

impl Paging<'_> {
    /// Whether a changed collection is written in pages.
    pub(super) fn is_needed(self, collection: &Collection) -> bool {
        let limits = &self.tenant.config.limits;
        let (max_bytes, max_elements) = match collection.value_type() {
            // A queue fills and drains all the time, so it keeps its pages until it is deleted.
            Type::List | Type::Stream if collection.is_paged() => return true,
            Type::List => (MAX_INLINE_BYTES as u64, limits.max_list_length),
            Type::Stream => (MAX_FLAT_STREAM_BYTES, MAX_FLAT_ELEMENTS),
            // A member of release 0.7.0 would scan every newly paged collection in parts.
            _ if self.level < Level::PAGING_BY_SIZE && !collection.is_paged() => {
                (max_whole_bytes(self.tenant, self.page_above), MAX_FLAT_ELEMENTS)
            }
            _ => (self.page_above.unwrap_or(MAX_FLAT_BYTES), MAX_FLAT_ELEMENTS),
        };
        collection.len() as u64 > max_elements || collection.bytes() > max_bytes.min(limits.max_value_size)
    }
}

/// Whether this is a hash, set or sorted set that commands never divide into several replies or writes.
pub(crate) fn is_handled_whole(collection: &Collection, tenant: &Tenant, page_above: Option<u64>) -> bool {
    matches!(collection.value_type(), Type::Hash | Type::Set | Type::SortedSet)
        && collection.len() as u64 <= MAX_FLAT_ELEMENTS
        && collection.bytes() <= max_whole_bytes(tenant, page_above)
}

fn max_whole_bytes(tenant: &Tenant, page_above: Option<u64>) -> u64 {
    page_above.unwrap_or_else(|| tenant.options.base_value_size(&tenant.config.limits))
}
