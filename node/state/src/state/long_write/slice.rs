//! Cuts the operations of a long write into slices.

use bytes::Bytes;

use crate::{
    state::{
        codec::{fields, numbered::message},
        maintenance::WorkLimit,
        operation::{Operation, PutPaged},
        rows::pages::PageWrite,
    },
    storage::{Keyspace, StoreError},
};

/// The part of a long write that one log entry stages, and another applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slice {
    /// They have no pages, and are applied first.
    pub operations: Vec<Operation>,
    pub pages: Vec<OwnedPages>,
}

message!(Slice { 1 = operations, 2 = pages });

/// Pages of the collection that an earlier operation has written at `key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedPages {
    pub key: String,
    pub pages: Vec<PageWrite>,
}

message!(OwnedPages { 1 = key, 2 = pages });

impl Slice {
    /// A slice ends with the row that reaches `limit`. No two operations may have the same key.
    pub fn cut(operations: &[Operation], limit: WorkLimit) -> impl Iterator<Item = Slice> + Send {
        let mut operations = operations.iter();
        let mut key = "";
        let mut pages = [].iter();
        std::iter::from_fn(move || {
            let mut slice = Slice::default();
            let mut rows = 0;
            let mut bytes = 0;
            while rows < limit.rows && bytes < limit.bytes {
                if let Some(page) = pages.next() {
                    bytes += slice.add_page(key, page);
                } else if let Some(operation) = operations.next() {
                    if let Operation::PutPaged(put) = operation {
                        key = put.key.as_str();
                        pages = put.pages.iter();
                    }
                    bytes += slice.add_operation(operation);
                } else {
                    break;
                }
                rows += 1;
            }
            (rows > 0).then_some(slice)
        })
    }

    /// Estimates the disk space of the rows that the slice writes.
    pub fn disk_bytes(&self) -> u64 {
        let pages = self.pages.iter().flat_map(|owned| &owned.pages);
        let page_bytes: u64 = pages.map(PageWrite::disk_bytes).sum();
        page_bytes + self.operations.iter().map(Operation::disk_bytes).sum::<u64>()
    }

    /// Returns the added bytes.
    fn add_operation(&mut self, operation: &Operation) -> u64 {
        let operation = match operation {
            Operation::PutPaged(put) => Operation::PutPaged(Box::new(PutPaged {
                key: put.key.clone(),
                content_type: put.content_type.clone(),
                metadata: put.metadata.clone(),
                pages: Vec::new(),
                growth: 0,
                ..**put
            })),
            other => other.clone(),
        };
        let bytes = operation.charge();
        self.operations.push(operation);
        bytes
    }

    /// Returns the added bytes.
    fn add_page(&mut self, key: &str, page: &PageWrite) -> u64 {
        match self.pages.last_mut().filter(|last| last.key == key) {
            Some(last) => last.pages.push(page.clone()),
            None => self.pages.push(OwnedPages {
                key: key.to_owned(),
                pages: vec![page.clone()],
            }),
        }
        page.bytes()
    }

    /// Decodes a row of the journal. `None` means that it is missing.
    pub(crate) fn decode(stored: Option<Bytes>) -> Result<Self, StoreError> {
        let stored = stored.ok_or_else(|| StoreError::damaged(Keyspace::Records, "a slice of a long write is missing"))?;
        fields::decode("a slice of a long write", &stored).map_err(|error| StoreError::damaged(Keyspace::Records, error))
    }
}
