//! Commands that take no key.

use bytes::Bytes;

use super::arguments::wrong_arity;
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

/// Lists no replicas, because clients would connect to them. The position of the log would reveal the writes of other tenants.
pub(super) fn role(_: &mut dyn Keyspace, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Array(vec![
        Reply::bulk("master"),
        Reply::Integer(0),
        Reply::Array(Vec::new()),
    ]))
}

pub(super) fn dbsize(db: &mut dyn Keyspace, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Integer(db.size()?.cast_signed()))
}
