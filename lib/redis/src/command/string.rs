//! String commands.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::arguments::{TimeFormat, exactly, index_range, is, pairs, split};
use super::collection::bounded_array;
use super::key::remove_expiry;
use crate::event::Class;
use crate::keyspace::{Error, Expiry, Keyspace};
use crate::number::{add_floats, add_integers, parse_integer};
use crate::reply::Reply;
use crate::value::{SPARE_DIVISOR, Type, Value};

/// Copying this many bytes costs about as much as visiting one element of a collection.
pub(super) const BYTES_PER_ELEMENT: usize = 64;
/// The limit of Redis, which has its own error. The tenant's `maxValueSize` is always lower.
const MAX_REDIS_STRING_BYTES: usize = 512 << 20;

pub(super) fn read(db: &mut dyn Keyspace, key: &[u8]) -> Result<Option<Bytes>, Error> {
    match db.get(key)? {
        None => Ok(None),
        Some(Value::String(bytes)) => Ok(Some(bytes.clone())),
        Some(Value::Counter(number)) => Ok(Some(number.to_string().into())),
        Some(_) => Err(Error::wrong_type()),
    }
}

/// Like [`read`], for a command that uses only part of the string.
pub(super) fn read_part(db: &mut dyn Keyspace, key: &[u8]) -> Result<Option<Bytes>, Error> {
    read(db, key).inspect(|_| db.cache(key))
}

/// Replaces a key of any type, as SET does.
pub(super) fn replace(db: &mut dyn Keyspace, key: &[u8], value: Bytes, expiry: Expiry) -> Result<(), Error> {
    db.set(key, Value::String(value), expiry)?;
    db.notify(Class::String, "set", key)?;
    if let Expiry::At(_) = expiry {
        db.notify(Class::Generic, "expire", key)?;
    }
    Ok(())
}

/// Stores a changed string, and keeps its expiry.
pub(super) fn overwrite(db: &mut dyn Keyspace, key: &[u8], value: impl Into<Bytes>, event: &'static str) -> Result<(), Error> {
    db.set(key, Value::String(value.into()), Expiry::Keep)?;
    db.notify(Class::String, event, key)
}

/// Takes `old`, the string of `key`, for a change in place, and appends zeros up to `min_length`. The key is left with an empty string, so
/// the caller must [`overwrite`] it unless the command is aborted.
///
/// The string is copied if the store, an argument, a reply or another key shares it. So usually only a round's first change copies it.
pub(super) fn take(db: &mut dyn Keyspace, key: &[u8], old: Bytes, min_length: usize) -> Result<BytesMut, Error> {
    // A short command can ask for 512 MiB, so the checks precede the allocation.
    let length = min_length.max(old.len());
    db.check_element(length)?;

    db.set(key, Value::String(Bytes::new()), Expiry::Keep)?;
    let mut string = match old.try_into_mut() {
        Ok(own) if length <= own.capacity() => own,
        // With spare capacity, repeated growth takes linear time.
        Ok(own) => reallocate(db, &own, own.capacity(), length + length / SPARE_DIVISOR)?,
        Err(shared) => reallocate(db, &shared, shared.len(), length)?,
    };
    db.spend((length - string.len()) / BYTES_PER_ELEMENT)?;
    string.resize(length, 0);
    Ok(string)
}

/// Copies a string to a buffer that replaces one of `old_capacity` bytes.
fn reallocate(db: &mut dyn Keyspace, old: &[u8], old_capacity: usize, capacity: usize) -> Result<BytesMut, Error> {
    db.hold(capacity - old_capacity)?;
    db.spend(old.len() / BYTES_PER_ELEMENT)?;
    let mut string = BytesMut::with_capacity(capacity);
    string.extend_from_slice(old);
    Ok(string)
}

/// Writes `part` at the offset `start` of `old`, the string of `key`. Replies with the new length.
fn write_at(db: &mut dyn Keyspace, key: &[u8], old: Bytes, start: usize, part: &[u8], event: &'static str) -> Result<Reply, Error> {
    let end = start + part.len();
    let mut string = take(db, key, old, end)?;
    if let Some(range) = string.get_mut(start..end) {
        range.copy_from_slice(part);
    }
    let length = string.len();
    overwrite(db, key, string, event)?;
    Ok(Reply::count(length))
}

/// Like [`index_range`], but an end before the first position selects that position.
pub(super) fn clamped_range(start: i64, stop: i64, length: usize) -> Range<usize> {
    index_range(start, stop.max(-(length as i64)), length)
}

/// The options of SET and GETEX.
#[derive(Default)]
struct Options<'a> {
    /// Set by XX and NX.
    must_exist: Option<bool>,
    get: bool,
    keep_ttl: bool,
    persist: bool,
    expiry: Option<(TimeFormat, &'a Bytes)>,
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes]) -> Result<Self, Error> {
        use TimeFormat::{Millis, Seconds, UnixMillis, UnixSeconds};
        let formats = [("EX", Seconds), ("PX", Millis), ("EXAT", UnixSeconds), ("PXAT", UnixMillis)];
        let mut options = Options::default();
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            match formats.into_iter().find(|(name, _)| is(word, name)) {
                Some((_, format)) if options.expiry.is_none_or(|(earlier, _)| earlier == format) => {
                    options.expiry = Some((format, words.next().ok_or_else(Error::syntax)?));
                }
                _ if is(word, "NX") && options.must_exist != Some(true) => options.must_exist = Some(false),
                _ if is(word, "XX") && options.must_exist != Some(false) => options.must_exist = Some(true),
                _ if is(word, "GET") => options.get = true,
                _ if is(word, "KEEPTTL") => options.keep_ttl = true,
                _ if is(word, "PERSIST") => options.persist = true,
                _ => return Err(Error::syntax()),
            }
        }
        if options.expiry.is_some() && (options.keep_ttl || options.persist) {
            return Err(Error::syntax());
        }
        Ok(options)
    }
}

pub(super) fn get(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    read(db, key).map(Reply::optional)
}

pub(super) fn set(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, value], options) = split(arguments)?;
    let options = Options::parse(options)?;
    let expiry = match options.expiry {
        Some((format, time)) => Expiry::At(format.parse(time, 1, db.now_ms(), "set")?),
        None if options.persist => return Err(Error::syntax()),
        None if options.keep_ttl => Expiry::Keep,
        None => Expiry::Default,
    };
    let old = options.get.then(|| read(db, key).map(Reply::optional)).transpose()?;
    if let Some(must_exist) = options.must_exist
        && db.info(key)?.is_some() != must_exist
    {
        return Ok(old.unwrap_or(Reply::Nil));
    }
    replace(db, key, value.clone(), expiry)?;
    Ok(old.unwrap_or(Reply::OK))
}

pub(super) fn setex(db: &mut dyn Keyspace, arguments: &[Bytes], format: TimeFormat, command: &str) -> Result<Reply, Error> {
    let [key, time, value] = exactly(arguments)?;
    let at_ms = format.parse(time, 1, db.now_ms(), command)?;
    replace(db, key, value.clone(), Expiry::At(at_ms))?;
    Ok(Reply::OK)
}

pub(super) fn getset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, value] = exactly(arguments)?;
    let old = read(db, key)?;
    replace(db, key, value.clone(), Expiry::Default)?;
    Ok(Reply::optional(old))
}

pub(super) fn getdel(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    let Some(value) = read(db, key)? else { return Ok(Reply::Nil) };
    db.delete(key)?;
    db.notify(Class::Generic, "del", key)?;
    Ok(Reply::Bulk(value))
}

pub(super) fn getex(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], options) = split(arguments)?;
    let options = Options::parse(options)?;
    if options.must_exist.is_some() || options.get || options.keep_ttl {
        return Err(Error::syntax());
    }
    let Some(value) = read(db, key)? else { return Ok(Reply::Nil) };
    if let Some((format, time)) = options.expiry {
        let at_ms = format.parse(time, 1, db.now_ms(), "getex")?;
        db.expire(key, Some(at_ms))?;
        db.notify(Class::Generic, if at_ms > db.now_ms() { "expire" } else { "del" }, key)?;
    } else if options.persist {
        remove_expiry(db, key)?;
    }
    Ok(Reply::Bulk(value))
}

pub(super) fn mget(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    bounded_array(arguments.iter().map(|key| {
        db.spend(1)?;
        match db.info(key)? {
            Some(info) if info.value_type == Type::String => read(db, key).map(Reply::optional),
            _ => Ok(Reply::Nil),
        }
    }))
}

pub(super) fn mset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    for [key, value] in pairs(arguments, "mset")? {
        db.spend(1)?;
        replace(db, key, value.clone(), Expiry::Default)?;
    }
    Ok(Reply::OK)
}

pub(super) fn msetnx(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    for [key, _] in pairs(arguments, "msetnx")? {
        db.spend(1)?;
        if db.info(key)?.is_some() {
            return Ok(Reply::Integer(0));
        }
    }
    mset(db, arguments).map(|_| Reply::Integer(1))
}

/// INCR and INCRBY with a `sign` of 1, and DECR and DECRBY with -1.
pub(super) fn increment(db: &mut dyn Keyspace, arguments: &[Bytes], sign: i64) -> Result<Reply, Error> {
    let ([key], amount) = split(arguments)?;
    let amount = amount.first().map_or(Ok(1), |amount| parse_integer(amount))?;
    let amount = amount.checked_mul(sign).ok_or_else(|| Error::new("decrement would overflow"))?;
    let current = match db.get(key)? {
        None => 0,
        Some(Value::Counter(number)) => *number,
        Some(Value::String(digits)) => parse_integer(digits)?,
        Some(_) => return Err(Error::wrong_type()),
    };
    let sum = add_integers(current, amount)?;
    db.set(key, Value::Counter(sum), Expiry::Keep)?;
    db.notify(Class::String, "incrby", key)?;
    Ok(Reply::Integer(sum))
}

pub(super) fn incrbyfloat(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, amount] = exactly(arguments)?;
    let sum = Bytes::from(add_floats(read(db, key)?.as_deref().unwrap_or(b"0"), amount)?);
    overwrite(db, key, sum.clone(), "incrbyfloat")?;
    Ok(Reply::Bulk(sum))
}

pub(super) fn append(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, suffix] = exactly(arguments)?;
    let old = match read_part(db, key)? {
        Some(old) if suffix.is_empty() => return db.notify(Class::String, "append", key).map(|()| Reply::count(old.len())),
        old => old.unwrap_or_default(),
    };
    let start = old.len();
    write_at(db, key, old, start, suffix, "append")
}

pub(super) fn setrange(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, offset, part] = exactly(arguments)?;
    let start = usize::try_from(parse_integer(offset)?).map_err(|_| Error::new("offset is out of range"))?;
    let old = read_part(db, key)?.unwrap_or_default();
    if part.is_empty() {
        return Ok(Reply::count(old.len()));
    } else if start.saturating_add(part.len()) > MAX_REDIS_STRING_BYTES {
        return Err(Error::new("string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    write_at(db, key, old, start, part, "setrange")
}

pub(super) fn strlen(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    if db.info(key)?.is_some_and(|info| info.value_type != Type::String) {
        return Err(Error::wrong_type());
    }
    Ok(Reply::count(
        db.footprint(key)?.map_or(0, |footprint| footprint.value_bytes as usize),
    ))
}

pub(super) fn getrange(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, start, stop] = exactly(arguments)?;
    let start = parse_integer(start)?;
    let stop = parse_integer(stop)?;
    let value = read_part(db, key)?.unwrap_or_default();
    if start < 0 && start > stop {
        return Ok(Reply::bulk(""));
    }
    let range = clamped_range(start, stop, value.len());
    db.spend(range.len() / BYTES_PER_ELEMENT)?;
    // A slice would hold more memory than the reply accounts for.
    Ok(Reply::bulk(value.slice(range).to_vec()))
}
