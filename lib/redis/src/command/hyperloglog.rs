//! HyperLogLog commands.

use bytes::Bytes;

use super::arguments::split;
use super::string::{self, BYTES_PER_ELEMENT};
use crate::hyperloglog::{self, HyperLogLog, REGISTERS, estimate};
use crate::keyspace::{Access, Error, Keyspace};
use crate::reply::Reply;

fn read(db: &mut dyn Keyspace, key: &[u8]) -> Result<Option<HyperLogLog>, Error> {
    db.spend(REGISTERS / BYTES_PER_ELEMENT)?;
    string::read(db, key)?.as_deref().map(HyperLogLog::decode).transpose()
}

/// Changes or creates a HyperLogLog. `change` returns whether an existing one must be written, and the result is whether it was.
fn update(
    db: &mut dyn Keyspace,
    key: &[u8],
    change: impl FnOnce(&mut dyn Keyspace, &mut HyperLogLog) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let old = read(db, key)?;
    let old_bytes = old.as_ref().map(HyperLogLog::encoded_len);
    let mut sketch = old.unwrap_or_default();
    let is_changed = change(db, &mut sketch)? || old_bytes.is_none();
    if is_changed {
        db.hold(sketch.encoded_len().saturating_sub(old_bytes.unwrap_or(0)))?;
        string::overwrite(db, key, sketch.encode(), "pfadd")?;
    }
    Ok(is_changed)
}

/// Adds elements to `old`, the dense string of `key`. Returns whether it has changed.
fn add_in_place(db: &mut dyn Keyspace, key: &[u8], old: Bytes, elements: &[Bytes]) -> Result<bool, Error> {
    db.spend(elements.len())?;
    let Some(first) = elements.iter().position(|element| hyperloglog::changes_dense(&old, element)) else {
        return Ok(false);
    };
    let mut string = string::take(db, key, old, 0)?;
    for element in elements.iter().skip(first) {
        db.spend(1)?;
        hyperloglog::add_to_dense(&mut string, element);
    }
    string::overwrite(db, key, string, "pfadd")?;
    Ok(true)
}

pub(super) fn pfadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], elements) = split(arguments)?;
    if let Some(old) = string::read(db, key)?.filter(|old| hyperloglog::is_dense(old)) {
        return add_in_place(db, key, old, elements).map(Reply::flag);
    }
    let is_changed = update(db, key, |db, sketch| {
        elements.iter().try_fold(false, |is_changed, element| {
            db.spend(sketch.encoded_len().div_ceil(BYTES_PER_ELEMENT))?;
            Ok(sketch.add(element)? || is_changed)
        })
    });
    is_changed.map(Reply::flag)
}

/// Unlike Redis, it does not cache the count in the value. That would need write access and a replicated write.
pub(super) fn pfcount(db: &mut dyn Keyspace, keys: &[Bytes]) -> Result<Reply, Error> {
    let mut union = [0; REGISTERS];
    for key in keys {
        let Some(sketch) = read(db, key)? else { continue };
        match sketch.cached_count() {
            Some(count) if keys.len() == 1 => return Ok(Reply::Integer(count)),
            _ => sketch.merge_into(&mut union)?,
        }
    }
    Ok(Reply::Integer(estimate(&union)))
}

pub(super) fn pfmerge(db: &mut dyn Keyspace, keys: &[Bytes]) -> Result<Reply, Error> {
    let ([destination], _) = split(keys)?;
    let mut union = [0; REGISTERS];
    let mut has_dense_source = false;
    db.require(Access::Read);
    for key in keys {
        let Some(sketch) = read(db, key)? else { continue };
        sketch.merge_into(&mut union)?;
        has_dense_source |= sketch.is_dense();
    }
    db.require(Access::Modify);
    update(db, destination, |db, sketch| {
        if has_dense_source {
            sketch.make_dense()?;
        }
        for (index, value) in union.into_iter().enumerate().filter(|(_, value)| *value > 0) {
            if !sketch.is_dense() {
                db.spend(sketch.encoded_len().div_ceil(BYTES_PER_ELEMENT))?;
            }
            sketch.raise(index, value)?;
        }
        Ok(true)
    })?;
    Ok(Reply::OK)
}
