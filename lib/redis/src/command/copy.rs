//! COPY and MOVE, whose destination may be in another database.

use bytes::Bytes;

use super::arguments::{exactly, is, split};
use super::store::detached;
use crate::escape::DATABASES;
use crate::event::Class;
use crate::keyspace::{Access, Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;

pub fn parse_database(argument: &[u8]) -> Result<u8, Error> {
    let number = i32::try_from(parse_integer(argument)?).map_err(|_| {
        Error::new(format_args!(
            "value is out of range, value must between {} and {}",
            i32::MIN,
            i32::MAX
        ))
    })?;
    let database = u8::try_from(number).ok().filter(|number| *number < DATABASES);
    database.ok_or_else(|| Error::new("DB index is out of range"))
}

fn in_database<T>(db: &mut dyn Keyspace, database: u8, run: impl FnOnce(&mut dyn Keyspace) -> T) -> T {
    let own = db.database();
    db.select(database);
    let result = run(db);
    db.select(own);
    result
}

fn same_key() -> Error {
    Error::new("source and destination objects are the same")
}

pub(super) fn copy(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([from, to], mut options) = split(arguments)?;
    let mut database = db.database();
    let mut replaces = false;
    while let Some(word) = options.split_off_first() {
        match options {
            _ if is(word, "REPLACE") => replaces = true,
            [number, rest @ ..] if is(word, "DB") => {
                database = parse_database(number)?;
                options = rest;
            }
            _ => return Err(Error::syntax()),
        }
    }
    if from == to && database == db.database() {
        return Err(same_key());
    }
    db.require(Access::Read);
    let Some(value) = db.get(from)?.cloned() else {
        return Ok(Reply::Integer(0));
    };
    db.require(Access::Write);
    if in_database(db, database, |db| db.info(to))?.is_some() && !replaces {
        return Ok(Reply::Integer(0));
    }
    let value = detached(db, value)?;
    db.copy(from, database, to, value)?;
    in_database(db, database, |db| db.notify(Class::Generic, "copy_to", to))?;
    Ok(Reply::Integer(1))
}

pub(super) fn move_key(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, database] = exactly(arguments)?;
    let database = parse_database(database)?;
    if database == db.database() {
        return Err(same_key());
    }
    if db.info(key)?.is_none() || in_database(db, database, |db| db.info(key))?.is_some() {
        return Ok(Reply::Integer(0));
    }
    db.rename(key, database, key)?;
    db.notify(Class::Generic, "move_from", key)?;
    in_database(db, database, |db| db.notify(Class::Generic, "move_to", key))?;
    Ok(Reply::Integer(1))
}
