//! PUBLISH, SPUBLISH and PUBSUB. Subscriptions belong to a connection, so the node implements them.

use bytes::Bytes;

use super::arguments::{exactly, split};
use super::collection::bounded_array;
use super::subcommand::{help, wrong_options};
use crate::keyspace::{Error, Keyspace};
use crate::pubsub::TopicKind;
use crate::reply::Reply;

pub(super) fn publish(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [channel, message] = exactly(arguments)?;
    db.publish(TopicKind::Channel, channel, message).map(Reply::count)
}

pub(super) fn spublish(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [channel, message] = exactly(arguments)?;
    db.publish(TopicKind::Shard, channel, message).map(Reply::count)
}

pub(super) fn pubsub(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([subcommand], rest) = split(arguments)?;
    match (subcommand.to_ascii_uppercase().as_slice(), rest) {
        (b"CHANNELS", [] | [_]) => channels(db, TopicKind::Channel, rest.first()),
        (b"SHARDCHANNELS", [] | [_]) => channels(db, TopicKind::Shard, rest.first()),
        (b"NUMSUB", _) => subscribers(db, TopicKind::Channel, rest),
        (b"SHARDNUMSUB", _) => subscribers(db, TopicKind::Shard, rest),
        (b"NUMPAT", []) => Ok(Reply::count(db.topics(TopicKind::Pattern, b"*")?.len())),
        (b"HELP", []) => Ok(help("PUBSUB")),
        _ => Err(wrong_options("PUBSUB", subcommand)),
    }
}

fn channels(db: &mut dyn Keyspace, kind: TopicKind, pattern: Option<&Bytes>) -> Result<Reply, Error> {
    let names = db.topics(kind, pattern.map_or(b"*", Bytes::as_ref))?;
    bounded_array(names.into_iter().map(|name| Ok(Reply::Bulk(name))))
}

fn subscribers(db: &mut dyn Keyspace, kind: TopicKind, channels: &[Bytes]) -> Result<Reply, Error> {
    let pair = |name: &Bytes| [Ok(Reply::Bulk(name.clone())), db.subscribers(kind, name).map(Reply::count)];
    bounded_array(channels.iter().flat_map(pair))
}
