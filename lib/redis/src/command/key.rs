//! Commands for keys of any type.

use bytes::Bytes;

use super::arguments::{MAX_QUOTED_BYTES, TimeFormat, exactly, excerpt, flags, split};
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;

pub(super) fn del(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let mut count = 0;
    for key in arguments {
        db.spend(1)?;
        if db.delete(key)? {
            count += 1;
            db.notify(Class::Generic, "del", key)?;
        }
    }
    Ok(Reply::Integer(count))
}

pub(super) fn exists(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let mut count = 0;
    for key in arguments {
        db.spend(1)?;
        count += i64::from(db.info(key)?.is_some());
    }
    Ok(Reply::Integer(count))
}

pub(super) fn value_type(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    Ok(Reply::status(db.info(key)?.map_or("none", |info| info.value_type.name())))
}

pub(super) fn randomkey(db: &mut dyn Keyspace, _arguments: &[Bytes]) -> Result<Reply, Error> {
    db.random_key().map(Reply::optional)
}

pub(super) fn rename(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [from, to] = exactly(arguments)?;
    db.info(from)?.ok_or_else(|| Error::new("no such key"))?;
    if from != to {
        db.rename(from, db.database(), to)?;
        db.notify(Class::Generic, "rename_from", from)?;
        db.notify(Class::Generic, "rename_to", to)?;
    }
    Ok(Reply::OK)
}

pub(super) fn renamenx(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [from, to] = exactly(arguments)?;
    if db.info(from)?.is_some() && db.info(to)?.is_some() {
        return Ok(Reply::Integer(0));
    }
    rename(db, arguments).map(|_| Reply::Integer(1))
}

pub(super) fn expire(db: &mut dyn Keyspace, arguments: &[Bytes], format: TimeFormat, command: &str) -> Result<Reply, Error> {
    let ([key, time], options) = split(arguments)?;
    let ([nx, xx, gt, lt], unknown) = flags(options, ["NX", "XX", "GT", "LT"]);
    if let Some(option) = unknown.first() {
        return Err(Error::new(format_args!("Unsupported option {}", excerpt(option, MAX_QUOTED_BYTES))));
    } else if nx && (xx || gt || lt) {
        return Err(Error::new("NX and XX, GT or LT options at the same time are not compatible"));
    } else if gt && lt {
        return Err(Error::new("GT and LT options at the same time are not compatible"));
    }
    let at_ms = format.parse(time, i64::MIN, db.now_ms(), command)?;
    let applies = db.info(key)?.is_some_and(|info| match info.expires_at_ms {
        Some(current) => !nx && (!gt || at_ms > current) && (!lt || at_ms < current),
        None => !xx && !gt,
    });
    if applies {
        db.expire(key, Some(at_ms))?;
        db.notify(Class::Generic, if at_ms > db.now_ms() { "expire" } else { "del" }, key)?;
    }
    Ok(Reply::flag(applies))
}

pub(super) fn ttl(db: &mut dyn Keyspace, arguments: &[Bytes], format: TimeFormat) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    let (unit, origin) = format.scale(db.now_ms());
    let round = |at_ms: u64| at_ms.cast_signed().saturating_sub(origin).max(0).saturating_add(unit / 2) / unit;
    Ok(Reply::Integer(
        db.info(key)?.map_or(-2, |info| info.expires_at_ms.map_or(-1, round)),
    ))
}

pub(super) fn persist(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    remove_expiry(db, key).map(Reply::flag)
}

/// Returns whether the key had an expiry.
pub(super) fn remove_expiry(db: &mut dyn Keyspace, key: &[u8]) -> Result<bool, Error> {
    let expires = db.info(key)?.is_some_and(|info| info.expires_at_ms.is_some());
    if expires {
        db.expire(key, None)?;
        db.notify(Class::Generic, "persist", key)?;
    }
    Ok(expires)
}
