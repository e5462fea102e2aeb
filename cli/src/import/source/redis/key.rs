//! A key of the source, and the record that stores its value.

use kvfleet_api::tenant::bounds;
use kvfleet_redis::{collection::Collection, tree::Item, value::Type};
use redis::Cmd;

use crate::{
    connect::redis::{NO_ARGUMENTS, command, field_ttls, parse_score},
    error::{Error, Result},
    import::{
        record::{Expiry, Invalid, Position, Record, Skip},
        sink::Sink,
    },
};

pub const CHANGED: &str = "the key changed while it was read; stop its writers, and import again";

pub struct Key {
    pub position: Position,
    /// The key in Redis.
    pub bytes: Vec<u8>,
    /// The key of its record.
    pub name: String,
}

impl Key {
    pub fn command(&self, words: &str) -> Cmd {
        command(words, &self.bytes, NO_ARGUMENTS)
    }

    pub fn refuse(&self, detail: impl std::fmt::Display, sink: &mut Sink) -> Result<()> {
        sink.refuse(self.position, Invalid::new(&self.name, detail))
    }

    /// Asks for the TTLs of the fields among `words`.
    pub fn field_ttls(&self, words: &[Vec<u8>]) -> Cmd {
        field_ttls(&self.bytes, &Vec::from_iter(words.iter().step_by(2)))
    }

    /// Builds the record that the Redis port reads as this collection. Only a stream has `state`.
    pub fn record(&self, kind: Type, elements: &[Item], state: &[Item], expiry: Expiry) -> Result<Record> {
        let json = <Collection>::build(kind, elements, state).and_then(|collection| collection.encode());
        let json = json.map_err(|_| Error::other("a reply has an invalid element"))?;
        let (kind, content_type) = kind.record_type();
        Ok(Record {
            content_type,
            ..Record::new(self.name.clone(), kind, json.into(), expiry)
        })
    }
}

/// Converts the reply to PTTL.
pub fn expiry(ttl_ms: i64) -> std::result::Result<Expiry, Skip> {
    match u64::try_from(ttl_ms) {
        Err(_) if ttl_ms == -2 => Err(Skip::Vanished),
        Err(_) => Ok(Expiry::Never),
        Ok(..bounds::TTL_MIN_MS) => Err(Skip::Expired),
        // The Redis port shortens a far expiry in the same way.
        Ok(ms) => Ok(Expiry::For(ms.min(bounds::TTL_MAX_MS))),
    }
}

/// Converts a reply with elements of a list, hash, set or sorted set.
pub fn items(kind: Type, words: &[Vec<u8>]) -> Result<Vec<Item>> {
    let pairs = words.as_chunks::<2>().0.iter();
    match kind {
        Type::Hash => Ok(pairs.map(|[field, value]| Item::field(field, value)).collect()),
        Type::SortedSet => pairs.map(|[member, score]| Ok(Item::scored(member, parse_score(score)?))).collect(),
        _ => Ok(words.iter().map(|word| Item::element(word)).collect()),
    }
}
