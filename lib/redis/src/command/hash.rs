//! Hash commands.

use bytes::Bytes;

use super::arguments::{exactly, pairs, split};
use super::collection::{Collection, Hash, bulks, remove_members};
use crate::keyspace::{Error, Keyspace};
use crate::number::{add_floats, add_integers, parse_float, parse_integer};
use crate::reply::Reply;

/// Sets fields, and returns the number of new ones.
fn store(db: &mut dyn Keyspace, key: &[u8], fields: &[[Bytes; 2]]) -> Result<usize, Error> {
    db.spend(fields.len())?;
    // Setting a field to its current value is a write too: in Redis it fails the transactions that watch the key.
    Hash::update(db, key, |hash| {
        let before = hash.len();
        hash.extend(fields.iter().cloned().map(<(Bytes, Bytes)>::from));
        hash.len() - before
    })
}

pub(super) fn value(hash: &Hash, field: &[u8]) -> Reply {
    Reply::optional(hash.get(field).cloned())
}

pub(super) fn exists(hash: &Hash, field: &[u8]) -> Reply {
    Reply::flag(hash.contains_key(field))
}

pub(super) fn value_length(hash: &Hash, field: &[u8]) -> Reply {
    Reply::count(hash.get(field).map_or(0, Bytes::len))
}

pub(super) fn hset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], fields) = split(arguments)?;
    store(db, key, pairs(fields, "hset")?).map(Reply::count)
}

pub(super) fn hmset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], fields) = split(arguments)?;
    store(db, key, pairs(fields, "hmset")?).map(|_| Reply::OK)
}

pub(super) fn hsetnx(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, field, _] = exactly(arguments)?;
    if Hash::read(db, key)?.contains_key(field) {
        return Ok(Reply::Integer(0));
    }
    hset(db, arguments)
}

pub(super) fn hdel(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    remove_members(db, arguments, Hash::contains_key, |hash, field| hash.remove(field).is_some())
}

pub(super) fn hgetall(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    let pair = |(field, value): (&Bytes, &Bytes)| (Reply::Bulk(field.clone()), Reply::Bulk(value.clone()));
    Ok(Reply::Map(Hash::read_all(db, key)?.iter().map(pair).collect()))
}

pub(super) fn hkeys(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    Ok(Reply::Array(bulks(Hash::read_all(db, key)?.keys())))
}

pub(super) fn hvals(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    Ok(Reply::Array(bulks(Hash::read_all(db, key)?.values())))
}

pub(super) fn hincrby(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, field, amount] = exactly(arguments)?;
    let amount = parse_integer(amount)?;
    let current = Hash::read(db, key)?.get(field).map_or(Ok(0), |digits| parse_integer(digits));
    let sum = add_integers(current.map_err(|_| Error::new("hash value is not an integer"))?, amount)?;
    store(db, key, &[[field.clone(), sum.to_string().into()]])?;
    Ok(Reply::Integer(sum))
}

pub(super) fn hincrbyfloat(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, field, amount] = exactly(arguments)?;
    if parse_float(amount)?.is_infinite() {
        return Err(Error::new("value is NaN or Infinity"));
    }
    let current = Hash::read(db, key)?.get(field).map_or(b"0".as_slice(), Bytes::as_ref);
    parse_float(current).map_err(|_| Error::new("hash value is not a float"))?;
    let sum = Bytes::from(add_floats(current, amount)?);
    store(db, key, &[[field.clone(), sum.clone()]])?;
    Ok(Reply::Bulk(sum))
}
