//! Entries that were delivered and not yet acknowledged. Each is listed under its group and under its consumer.

use std::ops::RangeInclusive;

use super::id::StreamId;
use super::state::{Section, decode, encode, malformed, suffix};
use crate::collection::Collection;
use crate::keyspace::Error;
use crate::tree::Item;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The number of its group.
    pub group: u64,
    pub id: StreamId,
    /// The number of its consumer.
    pub consumer: u64,
    /// Unix milliseconds.
    pub delivered_at_ms: u64,
    pub deliveries: i64,
}

impl Pending {
    pub fn items(&self) -> [Item; 2] {
        let [in_group, in_consumer] = self.names();
        [
            encode(&in_group, (self.consumer, self.delivered_at_ms, self.deliveries)),
            encode(&in_consumer, 0),
        ]
    }

    fn names(&self) -> [Vec<u8>; 2] {
        let key = self.id.key();
        [Section::Pending(self.group), Section::Owned(self.consumer)].map(|section| section.name(&key))
    }

    fn decode(group: u64, id: StreamId, item: &Item) -> Result<Pending, Error> {
        let (consumer, delivered_at_ms, deliveries) = decode(item)?;
        Ok(Pending {
            group,
            id,
            consumer,
            delivered_at_ms,
            deliveries,
        })
    }

    pub(crate) fn idle_ms(&self, now_ms: u64) -> i64 {
        now_ms.saturating_sub(self.delivered_at_ms).cast_signed()
    }

    /// Takes the entry from the consumer that had it before.
    pub(crate) fn save(&self, stream: &mut Collection) -> Result<(), Error> {
        let [in_group, in_consumer] = self.items();
        if let Some(old) = stream.index.put(&in_group)? {
            let owner = Pending::decode(self.group, self.id, &old)?.consumer;
            if owner == self.consumer {
                return Ok(());
            }
            stream.index.remove(&Section::Owned(owner).name(&self.id.key()))?;
        }
        stream.index.put(&in_consumer).map(drop)
    }

    pub(crate) fn remove(&self, stream: &mut Collection) -> Result<(), Error> {
        self.names()
            .iter()
            .try_for_each(|name| stream.index.remove(name)?.map(drop).ok_or_else(malformed))
    }
}

/// The pending entries of a group, or of one of its consumers, in the order of their ids.
#[derive(Clone, Copy)]
pub(crate) struct PendingList {
    pub(super) group: u64,
    pub(super) consumer: Option<u64>,
}

impl PendingList {
    pub(crate) fn find(self, stream: &Collection, id: StreamId) -> Result<Option<Pending>, Error> {
        let item = stream.index.find(&Section::Pending(self.group).name(&id.key()))?;
        let found = item.map(|item| Pending::decode(self.group, id, &item)).transpose()?;
        Ok(found.filter(|pending| self.consumer.is_none_or(|number| number == pending.consumer)))
    }

    pub(crate) fn count(self, stream: &Collection) -> Result<usize, Error> {
        Ok(self.range(stream, StreamId::ALL)?.len())
    }

    pub(crate) fn range(
        self,
        stream: &Collection,
        ids: RangeInclusive<StreamId>,
    ) -> Result<impl DoubleEndedIterator<Item = Result<Pending, Error>> + ExactSizeIterator, Error> {
        let section = self.consumer.map_or(Section::Pending(self.group), Section::Owned);
        let start = stream.index.rank(&section.name(&ids.start().key()))?;
        let end = stream.index.rank_after(&section.name(&ids.end().key()))?;
        Ok(stream.index.range(start..end).map(move |item| {
            let item = item?;
            let id = StreamId::from_key(&suffix(&item)?).ok_or_else(malformed)?;
            match self.consumer {
                None => Pending::decode(self.group, id, &item),
                Some(_) => self.find(stream, id)?.ok_or_else(malformed),
            }
        }))
    }

    /// Returns the number of removed entries.
    pub(crate) fn remove_oldest(self, stream: &mut Collection, limit: usize) -> Result<usize, Error> {
        let oldest = self.range(stream, StreamId::ALL)?.take(limit).collect::<Result<Vec<_>, _>>()?;
        oldest.iter().try_for_each(|pending| pending.remove(stream))?;
        Ok(oldest.len())
    }
}
