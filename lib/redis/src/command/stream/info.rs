//! XINFO.

use bytes::Bytes;

use super::ids::unlimited_if_zero;
use super::replies::{entry_reply, existing, id_reply, no_group};
use crate::collection::Collection;
use crate::command::arguments::is;
use crate::command::collection::check_reply_bytes;
use crate::command::subcommand::{help, wrong_options};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{Consumer, Group, Pending, Progress, StreamId};
use crate::tree::Item;

const DEFAULT_COUNT: usize = 10;

pub fn xinfo(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [subcommand, key, rest @ ..] = arguments else {
        return Ok(help("XINFO"));
    };
    let now_ms = db.now_ms();
    let stream = existing(db, key)?;
    let mut report = Report {
        stream,
        progress: Progress::load(stream)?,
        bytes: 0,
    };
    match rest {
        [] if is(subcommand, "GROUPS") => report.array(Group::all(stream)?, |report, group| report.group(&group)),
        [name] if is(subcommand, "CONSUMERS") => {
            let group = Group::find(stream, name)?.ok_or_else(|| no_group(key, name))?;
            report.array(group.consumers(stream)?, |report, consumer| report.consumer(&consumer, now_ms))
        }
        [] => report.summary(),
        [full] if is(full, "FULL") => report.full(DEFAULT_COUNT),
        [full, name, count] if is(full, "FULL") && is(name, "COUNT") => {
            report.full(parse_integer(count)?.try_into().map_or(DEFAULT_COUNT, unlimited_if_zero))
        }
        _ => Err(wrong_options("XINFO", subcommand)),
    }
}

struct Report<'a> {
    stream: &'a Collection,
    progress: Progress,
    /// The size of all arrays so far. They are nested, and share one limit.
    bytes: usize,
}

impl Report<'_> {
    fn array<T>(
        &mut self,
        items: impl Iterator<Item = Result<T, Error>>,
        describe: impl Fn(&mut Self, T) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        let mut replies = Vec::new();
        for item in items {
            let before = self.bytes;
            let reply = describe(self, item?)?;
            self.bytes = before + reply.size();
            check_reply_bytes(self.bytes)?;
            replies.push(reply);
        }
        Ok(Reply::Array(replies))
    }

    fn counters(&self) -> impl Iterator<Item = (&'static str, Reply)> + use<> {
        let metadata = self.progress.metadata;
        let fields = [
            ("length", Reply::count(self.stream.len())),
            // There is no radix tree, but clients require these fields.
            ("radix-tree-keys", Reply::Integer(0)),
            ("radix-tree-nodes", Reply::Integer(0)),
            ("last-generated-id", id_reply(metadata.last_id)),
            ("max-deleted-entry-id", id_reply(metadata.max_deleted_id)),
            ("entries-added", Reply::Integer(metadata.entries_added)),
            ("recorded-first-entry-id", id_reply(self.progress.oldest_id)),
        ];
        fields.into_iter()
    }

    fn summary(&self) -> Result<Reply, Error> {
        let describe = |entry: Option<Result<Item, Error>>| entry.map_or(Ok(Reply::Nil), |entry| entry_reply(&entry?));
        Ok(map(self.counters().chain([
            ("groups", Reply::count(Group::all(self.stream)?.len())),
            ("first-entry", describe(self.stream.elements.iter().next())?),
            ("last-entry", describe(self.stream.elements.iter().next_back())?),
        ])))
    }

    fn group(&self, group: &Group) -> Result<Reply, Error> {
        Ok(map([
            ("name", Reply::Bulk(group.name.clone())),
            ("consumers", Reply::count(group.consumers(self.stream)?.len())),
            ("pending", Reply::count(group.pending().count(self.stream)?)),
            ("last-delivered-id", id_reply(group.last_id)),
            ("entries-read", group.entries_read.map_or(Reply::Nil, Reply::Integer)),
            ("lag", self.progress.lag(group).map_or(Reply::Nil, Reply::Integer)),
        ]))
    }

    fn consumer(&self, consumer: &Consumer, now_ms: u64) -> Result<Reply, Error> {
        Ok(map([
            ("name", Reply::Bulk(consumer.name.clone())),
            ("pending", Reply::count(consumer.pending().count(self.stream)?)),
            ("idle", Reply::Integer(now_ms.saturating_sub(consumer.seen_at_ms).cast_signed())),
        ]))
    }

    fn full(&mut self, count: usize) -> Result<Reply, Error> {
        let entries = self.array(self.stream.elements.range(0..count), |_, entry| entry_reply(&entry))?;
        let groups = self.array(Group::all(self.stream)?, |report, group| report.full_group(&group, count))?;
        Ok(map(self.counters().chain([("entries", entries), ("groups", groups)])))
    }

    fn full_group(&mut self, group: &Group, count: usize) -> Result<Reply, Error> {
        let stream = self.stream;
        let pending = group.pending().range(stream, StreamId::ALL)?;
        let describe = |_: &mut Self, pending: Pending| Ok(delivery(&pending, Some(Consumer::name_of(stream, pending.consumer)?)));
        let consumers = self.array(group.consumers(stream)?, |report, consumer| report.full_consumer(&consumer, count))?;
        Ok(map([
            ("name", Reply::Bulk(group.name.clone())),
            ("last-delivered-id", id_reply(group.last_id)),
            ("entries-read", group.entries_read.map_or(Reply::Nil, Reply::Integer)),
            ("lag", self.progress.lag(group).map_or(Reply::Nil, Reply::Integer)),
            ("pel-count", Reply::count(pending.len())),
            ("pending", self.array(pending.take(count), describe)?),
            ("consumers", consumers),
        ]))
    }

    fn full_consumer(&mut self, consumer: &Consumer, count: usize) -> Result<Reply, Error> {
        let pending = consumer.pending().range(self.stream, StreamId::ALL)?;
        Ok(map([
            ("name", Reply::Bulk(consumer.name.clone())),
            ("seen-time", Reply::Integer(consumer.seen_at_ms.cast_signed())),
            ("pel-count", Reply::count(pending.len())),
            (
                "pending",
                self.array(pending.take(count), |_, pending| Ok(delivery(&pending, None)))?,
            ),
        ]))
    }
}

fn delivery(pending: &Pending, consumer: Option<Bytes>) -> Reply {
    let mut fields = vec![id_reply(pending.id)];
    fields.extend(consumer.map(Reply::Bulk));
    fields.extend([pending.delivered_at_ms.cast_signed(), pending.deliveries].map(Reply::Integer));
    Reply::Array(fields)
}

fn map(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    Reply::Map(fields.into_iter().map(|(name, value)| (Reply::bulk(name), value)).collect())
}
