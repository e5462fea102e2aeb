//! Typed access to collections. An absent key is an empty collection.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::arguments::{exactly, split};
use crate::keyspace::{Error, Expiry, Keyspace};
use crate::reply::Reply;
use crate::value::{List, SortedSet, Value};

/// Limits the replies that can repeat a value any number of times.
const MAX_REPLY_BYTES: usize = 24 << 20;

pub(super) type Hash = BTreeMap<Bytes, Bytes>;
pub(super) type Set = BTreeSet<Bytes>;

pub(super) trait Collection: 'static {
    /// Fails with `WRONGTYPE` if the key has another type.
    fn read<'a>(db: &'a mut dyn Keyspace, key: &[u8]) -> Result<&'a Self, Error>;

    /// Changes or creates the collection. Call it only for a change.
    fn update<T>(db: &mut dyn Keyspace, key: &[u8], change: impl FnOnce(&mut Self) -> T) -> Result<T, Error>;

    fn length(db: &mut dyn Keyspace, key: &[u8]) -> Result<usize, Error>;

    /// Reads the collection for a loop over all of it.
    fn read_all<'a>(db: &'a mut dyn Keyspace, key: &[u8]) -> Result<&'a Self, Error> {
        let length = Self::length(db, key)?;
        db.spend(length)?;
        Self::read(db, key)
    }
}

macro_rules! collections {
    ($($name:ident),*) => {$(
        impl Collection for $name {
            fn read<'a>(db: &'a mut dyn Keyspace, key: &[u8]) -> Result<&'a Self, Error> {
                static EMPTY: $name = $name::new();
                match db.get(key)? {
                    Some(Value::$name(collection)) => Ok(collection),
                    Some(_) => Err(Error::wrong_type()),
                    None => Ok(&EMPTY),
                }
            }

            fn update<T>(db: &mut dyn Keyspace, key: &[u8], change: impl FnOnce(&mut Self) -> T) -> Result<T, Error> {
                if Self::length(db, key)? > 0
                    && let Some(Value::$name(collection)) = db.modify(key)?
                {
                    return Ok(change(collection));
                }
                let mut collection = Self::new();
                let result = change(&mut collection);
                db.set(key, Value::$name(collection), Expiry::Default)?;
                Ok(result)
            }

            fn length(db: &mut dyn Keyspace, key: &[u8]) -> Result<usize, Error> {
                Ok(Self::read(db, key)?.len())
            }
        }
    )*};
}

collections!(List, Hash, Set, SortedSet);

/// LLEN, HLEN, SCARD and ZCARD.
pub(super) fn length<C: Collection>(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    C::length(db, key).map(Reply::count)
}

/// HDEL, SREM and ZREM.
pub(super) fn remove_members<C: Collection>(
    db: &mut dyn Keyspace,
    arguments: &[Bytes],
    contains: fn(&C, &[u8]) -> bool,
    remove: fn(&mut C, &[u8]) -> bool,
) -> Result<Reply, Error> {
    let ([key], members) = split(arguments)?;
    db.spend(members.len())?;
    let collection = C::read(db, key)?;
    if !members.iter().any(|member| contains(collection, member)) {
        return Ok(Reply::Integer(0));
    }
    C::update(db, key, |collection| {
        Reply::count(members.iter().filter(|member| remove(collection, member)).count())
    })
}

/// HMGET, SMISMEMBER and ZMSCORE.
pub(super) fn read_members<C: Collection>(
    db: &mut dyn Keyspace,
    arguments: &[Bytes],
    reply: fn(&C, &[u8]) -> Reply,
) -> Result<Reply, Error> {
    let ([key], members) = split(arguments)?;
    db.spend(members.len())?;
    let collection = C::read(db, key)?;
    bounded_array(members.iter().map(|member| Ok(reply(collection, member))))
}

/// HGET, HEXISTS, HSTRLEN, SISMEMBER and ZSCORE.
pub(super) fn read_member<C: Collection>(
    db: &mut dyn Keyspace,
    arguments: &[Bytes],
    reply: fn(&C, &[u8]) -> Reply,
) -> Result<Reply, Error> {
    let [key, member] = exactly(arguments)?;
    Ok(reply(C::read(db, key)?, member))
}

/// Collects an array, and fails as soon as it exceeds [`MAX_REPLY_BYTES`].
pub(super) fn bounded_array(items: impl Iterator<Item = Result<Reply, Error>>) -> Result<Reply, Error> {
    let (mut array, mut size) = (Vec::new(), 0);
    for item in items {
        let item = item?;
        size += item.size();
        if size > MAX_REPLY_BYTES {
            return Err(Error::new(format_args!(
                "the reply exceeds {MAX_REPLY_BYTES} bytes; request fewer values"
            )));
        }
        array.push(item);
    }
    Ok(Reply::Array(array))
}

pub(super) fn bulks<'a>(elements: impl IntoIterator<Item = &'a Bytes>) -> Vec<Reply> {
    elements.into_iter().cloned().map(Reply::Bulk).collect()
}
