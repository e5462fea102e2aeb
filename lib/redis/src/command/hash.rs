//! Hash commands.

use bytes::Bytes;

use super::arguments::{exactly, pairs, split};
use super::collection::{bounded_array, named_values, names, read, update_each};
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::number::{add_floats, add_integers, parse_float, parse_integer};
use crate::reply::Reply;
use crate::tree::Item;
use crate::value::Type::Hash;

/// Sets fields, and returns the number of new ones.
fn store(db: &mut dyn Keyspace, key: &[u8], fields: &[[Bytes; 2]], event: &'static str) -> Result<usize, Error> {
    fields.iter().flatten().try_for_each(|part| db.check_element(part.len()))?;
    // Setting a field to its current value is a write too: in Redis it fails the transactions that watch the key.
    let added = update_each(db, key, Hash, fields, |hash, [name, value]| {
        let new = Item::field(name, value);
        let Some(old) = hash.put(&new)? else { return Ok(true) };
        let spelled = if *old.text()? == **value { old } else { new.named_like(&old) };
        if spelled != new {
            hash.put(&spelled)?;
        }
        Ok(false)
    })?;
    db.notify(Class::Hash, event, key).map(|()| added)
}

/// Returns the value to increment.
fn number(db: &mut dyn Keyspace, key: &[u8], field: &[u8]) -> Result<Vec<u8>, Error> {
    let found = read(db, key, Hash)?.elements.find(field)?;
    found.map_or(Ok(b"0".to_vec()), |field| Ok(field.text()?.into_owned()))
}

pub(super) fn value(field: Option<Item>) -> Result<Reply, Error> {
    field.map_or(Ok(Reply::Nil), |field| Ok(Reply::bulk(field.text()?.into_owned())))
}

pub(super) fn value_length(field: Option<Item>) -> Result<Reply, Error> {
    field.map_or(Ok(0), |field| Ok(field.text()?.len())).map(Reply::count)
}

pub(super) fn hset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], fields) = split(arguments)?;
    store(db, key, pairs(fields, "hset")?, "hset").map(Reply::count)
}

pub(super) fn hmset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], fields) = split(arguments)?;
    store(db, key, pairs(fields, "hmset")?, "hset").map(|_| Reply::OK)
}

pub(super) fn hsetnx(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, field, _] = exactly(arguments)?;
    if read(db, key, Hash)?.elements.find(field)?.is_some() {
        return Ok(Reply::Integer(0));
    }
    hset(db, arguments)
}

pub(super) fn hgetall(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    named_values(read(db, key, Hash)?.elements.iter(), value).map(Reply::Map)
}

pub(super) fn hkeys(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    names(read(db, key, Hash)?.elements.iter()).map(Reply::Array)
}

pub(super) fn hvals(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    bounded_array(read(db, key, Hash)?.elements.iter().map(|field| value(Some(field?))))
}

pub(super) fn hincrby(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, field, amount] = exactly(arguments)?;
    let amount = parse_integer(amount)?;
    let current = parse_integer(&number(db, key, field)?);
    let sum = add_integers(current.map_err(|_| Error::new("hash value is not an integer"))?, amount)?;
    store(db, key, &[[field.clone(), sum.to_string().into()]], "hincrby")?;
    Ok(Reply::Integer(sum))
}

pub(super) fn hincrbyfloat(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, field, amount] = exactly(arguments)?;
    if parse_float(amount)?.is_infinite() {
        return Err(Error::new("value is NaN or Infinity"));
    }
    let current = &number(db, key, field)?;
    parse_float(current).map_err(|_| Error::new("hash value is not a float"))?;
    let sum = Bytes::from(add_floats(current, amount)?);
    store(db, key, &[[field.clone(), sum.clone()]], "hincrbyfloat")?;
    Ok(Reply::Bulk(sum))
}
