//! Typed access to collections. An absent key is an empty collection.

use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;

use super::arguments::{exactly, split};
use crate::collection::{Collection, End};
use crate::event::Class;
use crate::keyspace::{Error, Expiry, Keyspace};
use crate::reply::Reply;
use crate::tree::Item;
use crate::value::{Type, Value};

const MAX_REPLY_BYTES: usize = 24 << 20;

/// Fails with `WRONGTYPE` if the key has another type.
pub(super) fn read<'a>(db: &'a mut dyn Keyspace, key: &[u8], value_type: Type) -> Result<&'a Collection, Error> {
    read_any(db, key, &[value_type])
}

/// Like [`read`], for a command that accepts several types.
pub(super) fn read_any<'a>(db: &'a mut dyn Keyspace, key: &[u8], types: &[Type]) -> Result<&'a Collection, Error> {
    static EMPTY: LazyLock<[Collection; 5]> =
        LazyLock::new(|| [Type::List, Type::Hash, Type::Set, Type::SortedSet, Type::Stream].map(Collection::new));
    let has_type = |collection: &&Collection| types.contains(&collection.value_type());
    let found = db
        .get(key)?
        .map_or_else(|| EMPTY.iter().find(has_type), |value| value.collection().filter(has_type));
    found.ok_or_else(Error::wrong_type)
}

/// Changes or creates the collection. Call it only for a change.
pub(super) fn update<T>(
    db: &mut dyn Keyspace,
    key: &[u8],
    value_type: Type,
    change: impl FnOnce(&mut Collection) -> Result<T, Error>,
) -> Result<T, Error> {
    read(db, key, value_type)?;
    if let Some(Value::Collection(collection)) = db.modify(key)? {
        return change(collection);
    }
    let mut collection = Box::new(Collection::new(value_type));
    let result = change(&mut collection)?;
    db.set(key, Value::Collection(collection), Expiry::Default)?;
    Ok(result)
}

/// LLEN, HLEN, SCARD and ZCARD.
pub(super) fn length(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    Ok(Reply::count(read(db, key, value_type)?.len()))
}

/// Skips names until `stop` accepts the result of a lookup.
pub(super) fn skip_until<'a>(
    collection: &Collection,
    mut names: &'a [Bytes],
    stop: fn(&Option<Item>) -> bool,
) -> Result<&'a [Bytes], Error> {
    while let [name, rest @ ..] = names
        && !stop(&collection.elements.find(name)?)
    {
        names = rest;
    }
    Ok(names)
}

/// HDEL, SREM and ZREM.
pub(super) fn remove_members(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type) -> Result<Reply, Error> {
    let ([key], names) = split(arguments)?;
    let names = skip_until(read(db, key, value_type)?, names, Option::is_some)?;
    let removed = remove_names(db, key, value_type, names)?;
    let (class, event) = match value_type {
        Type::Hash => (Class::Hash, "hdel"),
        Type::Set => (Class::Set, "srem"),
        _ => (Class::SortedSet, "zrem"),
    };
    notify_removal(db, key, removed, class, event).map(|()| Reply::count(removed))
}

/// Sends `event` if a command has removed elements, and then `del` if none is left.
pub(super) fn notify_removal(db: &mut dyn Keyspace, key: &[u8], removed: usize, class: Class, event: &'static str) -> Result<(), Error> {
    if removed > 0 {
        db.notify(class, event, key)?;
        if db.info(key)?.is_none() {
            db.notify(Class::Generic, "del", key)?;
        }
    }
    Ok(())
}

/// Returns the number of removed elements. The first name must exist.
pub(super) fn remove_names(db: &mut dyn Keyspace, key: &[u8], value_type: Type, names: &[Bytes]) -> Result<usize, Error> {
    update_each(db, key, value_type, names, |collection, name| {
        Ok(collection.remove(name)?.is_some())
    })
}

/// Applies a change for each input, and counts those that return true. Other tenants can run in between.
pub(super) fn update_each<T>(
    db: &mut dyn Keyspace,
    key: &[u8],
    value_type: Type,
    inputs: &[T],
    change: impl Fn(&mut Collection, &T) -> Result<bool, Error>,
) -> Result<usize, Error> {
    let mut count = 0;
    for part in inputs.chunks(256) {
        db.spend(part.len())?;
        count += update(db, key, value_type, |collection| {
            part.iter()
                .map(|input| change(collection, input).map(usize::from))
                .sum::<Result<usize, _>>()
        })?;
    }
    Ok(count)
}

/// Removes a range of ranks in one write, and returns its length.
pub(super) fn remove_ranks(db: &mut dyn Keyspace, key: &[u8], value_type: Type, ranks: Range<usize>) -> Result<usize, Error> {
    if !ranks.is_empty() {
        update(db, key, value_type, |collection| collection.remove_range(ranks.clone()))?;
    }
    Ok(ranks.len())
}

/// Like [`remove_ranks`], for a command that selects the rest of its range when it runs again.
pub(super) fn remove_in_steps(db: &mut dyn Keyspace, key: &[u8], value_type: Type, mut ranks: Range<usize>) -> Result<usize, Error> {
    let collection = read(db, key, value_type)?.clone();
    let step = collection.removal_step();
    let len = collection.len();
    let needs_steps = ranks.len() > step && !db.is_handled_whole(&collection);
    // The change would have to copy the nodes that the clone shares.
    drop(collection);

    if needs_steps {
        let is_at_tail = ranks.start > 0 && ranks.end == len;
        let kept = [0..ranks.start, ranks.end..len];
        if update(db, key, value_type, |collection| collection.rebuild_with(kept))? {
            return Ok(ranks.len());
        } else if db.continue_later() {
            ranks = if is_at_tail {
                ranks.end - step..ranks.end
            } else {
                ranks.start..ranks.start + step
            };
        }
    }
    remove_ranks(db, key, value_type, ranks)
}

/// Iterates from one end.
pub(super) fn from_end<T>(end: End, mut items: impl DoubleEndedIterator<Item = T>) -> impl Iterator<Item = T> {
    std::iter::from_fn(move || if end == End::Head { items.next() } else { items.next_back() })
}

/// Builds the reply for an element, or for its absence.
pub(super) type MemberReply = fn(Option<Item>) -> Result<Reply, Error>;

/// HMGET, SMISMEMBER and ZMSCORE.
pub(super) fn read_members(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type, reply: MemberReply) -> Result<Reply, Error> {
    let ([key], names) = split(arguments)?;
    let elements = read(db, key, value_type)?.elements.clone();
    bounded_array(names.iter().map(|name| db.spend(1).and_then(|()| reply(elements.find(name)?))))
}

/// HGET, HEXISTS, HSTRLEN, SISMEMBER and ZSCORE.
pub(super) fn read_member(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type, reply: MemberReply) -> Result<Reply, Error> {
    let [key, name] = exactly(arguments)?;
    reply(read(db, key, value_type)?.elements.find(name)?)
}

pub(super) fn exists(found: Option<Item>) -> Result<Reply, Error> {
    Ok(Reply::flag(found.is_some()))
}

/// Copies the name, so that a reply does not keep a page in memory.
pub(super) fn name(item: &Item) -> Result<Reply, Error> {
    Ok(Reply::bulk(item.name()?.into_owned()))
}

pub(super) fn names(items: impl Iterator<Item = Result<Item, Error>>) -> Result<Vec<Reply>, Error> {
    bounded(items.map(|item| name(&item?)))
}

/// Pairs the name of each item with its value.
pub(super) fn named_values(items: impl Iterator<Item = Result<Item, Error>>, value: MemberReply) -> Result<Vec<(Reply, Reply)>, Error> {
    let pairs = items.map(|item| item.and_then(|item| Ok((name(&item)?, value(Some(item))?))));
    collect_bounded(pairs, |(name, value)| name.size() + value.size())
}

pub(super) fn bounded(items: impl Iterator<Item = Result<Reply, Error>>) -> Result<Vec<Reply>, Error> {
    collect_bounded(items, Reply::size)
}

pub(super) fn bounded_array(items: impl Iterator<Item = Result<Reply, Error>>) -> Result<Reply, Error> {
    bounded(items).map(Reply::Array)
}

/// Copies the names of items.
pub(super) fn name_bytes(items: impl Iterator<Item = Result<Item, Error>>) -> Result<Vec<Bytes>, Error> {
    let names = items.map(|item| Ok(Bytes::from(item?.name()?.into_owned())));
    collect_bounded(names, |name| size_of::<Reply>() + name.len())
}

/// Fails as soon as the items exceed [`MAX_REPLY_BYTES`].
pub(super) fn collect_bounded<T>(items: impl Iterator<Item = Result<T, Error>>, size: impl Fn(&T) -> usize) -> Result<Vec<T>, Error> {
    let mut bytes = 0;
    let check = |item: Result<T, Error>| {
        bytes += item.as_ref().map_or(0, &size);
        check_reply_bytes(bytes).and(item)
    };
    items.map(check).collect()
}

pub(super) fn check_reply_bytes(bytes: usize) -> Result<(), Error> {
    if bytes > MAX_REPLY_BYTES {
        return Err(Error::new(format_args!(
            "the reply exceeds {MAX_REPLY_BYTES} bytes, counting {} more for each string or number; request fewer values, with a range or a scan",
            size_of::<Reply>()
        )));
    }
    Ok(())
}
