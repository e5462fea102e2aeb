//! Commands that take no key.

use bytes::Bytes;

use super::arguments::{exactly, wrong_arity};
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;

/// PING and ECHO.
pub(super) fn ping(_: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    match arguments {
        [] => Ok(Reply::status("PONG")),
        [message] => Ok(Reply::Bulk(message.clone())),
        _ => Err(Error::Reply(wrong_arity("ping"))),
    }
}

pub(super) fn time(db: &mut dyn Keyspace, _: &[Bytes]) -> Result<Reply, Error> {
    let now_us = db.read_clock_us();
    let parts = [now_us / 1_000_000, now_us % 1_000_000];
    Ok(Reply::Array(parts.map(|part| Reply::bulk(part.to_string())).into()))
}

pub(super) fn dbsize(db: &mut dyn Keyspace, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Integer(db.size()?.cast_signed()))
}

pub(super) fn publish(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [channel, message] = exactly(arguments)?;
    Ok(Reply::Integer(db.publish(channel, message)?.cast_signed()))
}
