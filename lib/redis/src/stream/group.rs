//! Groups and their consumers. Other items refer to them by number, so a long name is not repeated for each pending entry.

use bytes::Bytes;

use super::state::{Section, decode, encode, malformed, suffix};
use super::{id::StreamId, metadata::Metadata, pending::PendingList};
use crate::collection::Collection;
use crate::keyspace::Error;
use crate::tree::Item;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub name: Bytes,
    pub number: u64,
    /// The last delivered id.
    pub last_id: StreamId,
    pub entries_read: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The number of its group.
    pub group: u64,
    pub name: Bytes,
    /// Unique within the stream.
    pub number: u64,
    /// Unix milliseconds.
    pub seen_at_ms: u64,
}

impl Group {
    pub fn item(&self) -> Item {
        encode(&Section::Groups.name(&self.name), (self.number, self.last_id, self.entries_read))
    }

    fn decode(item: &Item) -> Result<Group, Error> {
        let (number, last_id, entries_read) = decode(item)?;
        Ok(Group {
            name: suffix(item)?,
            number,
            last_id,
            entries_read,
        })
    }

    pub(crate) fn find(stream: &Collection, name: &[u8]) -> Result<Option<Group>, Error> {
        stream
            .index
            .find(&Section::Groups.name(name))?
            .as_ref()
            .map(Group::decode)
            .transpose()
    }

    pub(crate) fn all(stream: &Collection) -> Result<impl ExactSizeIterator<Item = Result<Group, Error>>, Error> {
        Ok(stream.index.range(Section::Groups.ranks(stream)?).map(|item| Group::decode(&item?)))
    }

    pub(crate) fn save(&self, stream: &mut Collection) -> Result<(), Error> {
        stream.index.put(&self.item()).map(drop)
    }

    pub(crate) fn pending(&self) -> PendingList {
        PendingList {
            group: self.number,
            consumer: None,
        }
    }

    pub(crate) fn consumer(&self, stream: &Collection, name: &[u8]) -> Result<Option<Consumer>, Error> {
        let found = stream.index.find(&Section::Consumers(self.number).name(name))?;
        found.map(|item| Consumer::decode(self.number, &item)).transpose()
    }

    pub(crate) fn consumers(&self, stream: &Collection) -> Result<impl ExactSizeIterator<Item = Result<Consumer, Error>>, Error> {
        let items = stream.index.range(Section::Consumers(self.number).ranks(stream)?);
        Ok(items.map(|item| Consumer::decode(self.number, &item?)))
    }

    /// Records the activity of a consumer, which is created if necessary. Returns its number, and whether it is new.
    pub(crate) fn touch_consumer(&self, stream: &mut Collection, name: &Bytes, seen_at_ms: u64) -> Result<(u64, bool), Error> {
        if let Some(mut known) = self.consumer(stream, name)? {
            known.seen_at_ms = seen_at_ms;
            return stream.index.put(&known.item()).map(|_| (known.number, false));
        }
        let mut metadata = Metadata::load(stream)?;
        let consumer = Consumer {
            group: self.number,
            name: name.clone(),
            number: metadata.allocate(),
            seen_at_ms,
        };
        consumer.items().iter().try_for_each(|item| stream.index.put(item).map(drop))?;
        metadata.save(stream).map(|()| (consumer.number, true))
    }

    /// Removes up to `limit` pending entries and consumers, and then the group if it has no more. Returns whether the group is gone.
    pub(crate) fn remove_part(&self, stream: &mut Collection, limit: usize) -> Result<bool, Error> {
        for _ in self.pending().remove_oldest(stream, limit)?..limit {
            let Some(consumer) = self.consumers(stream)?.next() else {
                return stream.index.remove(&Section::Groups.name(&self.name)).map(|_| true);
            };
            consumer?.remove(stream)?;
        }
        Ok(false)
    }
}

impl Consumer {
    pub fn items(&self) -> [Item; 2] {
        [self.item(), Item::field(&name_key(self.number), &self.name)]
    }

    fn item(&self) -> Item {
        encode(&Section::Consumers(self.group).name(&self.name), (self.number, self.seen_at_ms))
    }

    fn decode(group: u64, item: &Item) -> Result<Consumer, Error> {
        let (number, seen_at_ms) = decode(item)?;
        Ok(Consumer {
            group,
            name: suffix(item)?,
            number,
            seen_at_ms,
        })
    }

    pub(crate) fn name_of(stream: &Collection, number: u64) -> Result<Bytes, Error> {
        Ok(stream
            .index
            .find(&name_key(number))?
            .ok_or_else(malformed)?
            .text()?
            .into_owned()
            .into())
    }

    pub(crate) fn pending(&self) -> PendingList {
        PendingList {
            group: self.group,
            consumer: Some(self.number),
        }
    }

    /// The consumer must have no pending entries.
    pub(crate) fn remove(&self, stream: &mut Collection) -> Result<(), Error> {
        stream
            .index
            .remove(&Section::Consumers(self.group).name(&self.name))?
            .ok_or_else(malformed)?;
        stream.index.remove(&name_key(self.number)).map(drop)
    }
}

fn name_key(consumer: u64) -> Vec<u8> {
    Section::ConsumerNames.name(consumer.to_string().as_bytes())
}
