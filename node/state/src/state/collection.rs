//! Connects the trees of `kvfleet_collections` to the rows of their pages.

use std::cell::Cell;

use bytes::Bytes;
use kvfleet_api::{Code, Problem};
use kvfleet_collections::{Error, Type, collection::Collection, tree::PageSource};

use super::{
    rows::{
        keys,
        pages::{Paged, page_key},
        record::Header,
    },
    tenants::TenantId,
};
use crate::storage::{Keyspace, StoreError};

/// A collection that reads its pages from a batch or a view.
pub(super) type BorrowedCollection<'s> = Collection<&'s dyn PageSource>;

/// Keeps a store error, because it concerns only this member. Every other error of a tree is the same on all members.
struct Source<'r> {
    read: &'r dyn Fn(u64) -> Result<Option<Bytes>, StoreError>,
    failure: Cell<Option<StoreError>>,
}

impl PageSource for Source<'_> {
    fn read(&self, number: u64) -> Result<Option<Bytes>, Error> {
        (self.read)(number).map_err(|error| {
            self.failure.set(Some(error));
            unreadable()
        })
    }
}

pub(super) fn unreadable() -> Error {
    Problem::new(Code::Internal, "this member cannot read a page from its disk; try again", "").into()
}

/// Opens a collection whose pages `read` returns, and passes it to `run`. A missing or malformed page is the inner error.
pub(super) fn with_collection<T>(
    value_type: Type,
    paged: &Paged,
    read: &dyn Fn(u64) -> Result<Option<Bytes>, StoreError>,
    run: impl FnOnce(BorrowedCollection<'_>) -> Result<T, Error>,
) -> Result<Result<T, Error>, StoreError> {
    let source = Source {
        read,
        failure: Cell::new(None),
    };
    let result = BorrowedCollection::open(value_type, paged.summary(), &source).and_then(run);
    source.failure.take().map_or(Ok(result), Err)
}

/// Reads a page with `get`, and verifies it if it has a row of its own.
pub(super) fn read_page(
    get: impl Fn(Keyspace, &[u8]) -> Result<Option<Bytes>, StoreError>,
    tenant: TenantId,
    id: u64,
    number: u64,
) -> Result<Option<Bytes>, StoreError> {
    let key = keys::record(tenant, &page_key(id, number));
    let Some(row) = get(Keyspace::Records, &key)? else {
        return Ok(None);
    };
    let header = Header::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
    let separate = if header.is_separate() { get(Keyspace::Values, &key)? } else { None };
    match header.value_mismatch(separate.as_deref()) {
        None => Ok(Some(header.into_record(separate).value)),
        Some(reason) => Err(StoreError::damaged(Keyspace::Values, reason)),
    }
}
