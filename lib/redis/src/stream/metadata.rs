//! The counters of a stream.

use super::state::{decode, encode};
use super::{entry::newest_id, id::StreamId};
use crate::collection::Collection;
use crate::keyspace::Error;
use crate::tree::Item;

const NAME: &[u8] = b"stream";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    pub last_id: StreamId,
    pub entries_added: i64,
    /// The highest id that XDEL has removed.
    pub max_deleted_id: StreamId,
    /// Above the numbers of all groups and consumers.
    pub next_number: u64,
}

impl Metadata {
    pub fn item(&self) -> Item {
        encode(NAME, (self.last_id, self.entries_added, self.max_deleted_id, self.next_number))
    }

    /// Returns the number for a new group or consumer.
    pub fn allocate(&mut self) -> u64 {
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        number
    }

    /// The result also covers entries that REST has added without updating the state, so XADD never overwrites one.
    pub(crate) fn load(stream: &Collection) -> Result<Metadata, Error> {
        let stored = stream.index.find(NAME)?.as_ref().map(decode).transpose()?;
        let (last_id, entries_added, max_deleted_id, next_number) = stored.unwrap_or_default();
        Ok(Metadata {
            last_id: newest_id(stream)?.max(last_id),
            entries_added: (stream.len() as i64).max(entries_added),
            max_deleted_id,
            next_number,
        })
    }

    pub(crate) fn save(&self, stream: &mut Collection) -> Result<(), Error> {
        stream.index.put(&self.item()).map(drop)
    }
}
