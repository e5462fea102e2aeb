//! XGROUP.

use bytes::Bytes;

use super::ids::{parse_bound, parse_id};
use super::replies::{PENDING_STEP, no_group};
use crate::command::arguments::is;
use crate::command::collection::{read, update};
use crate::command::subcommand::{help, wrong_options};
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{Group, Metadata};
use crate::value::Type;

#[derive(Default)]
struct Options {
    creates_stream: bool,
    entries_read: Option<i64>,
}

impl Options {
    fn parse(subcommand: &[u8], words: &[Bytes]) -> Result<Options, Error> {
        let mut options = Options::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if is(word, "MKSTREAM") && is(subcommand, "CREATE") {
                options.creates_stream = true;
                continue;
            }
            let count = match words.next() {
                Some(count) if is(word, "ENTRIESREAD") => count,
                _ => return Err(wrong_options("XGROUP", subcommand)),
            };
            options.entries_read = match parse_integer(count)? {
                ..-1 => return Err(Error::new("value for ENTRIESREAD must be positive or -1")),
                -1 => None,
                count => Some(count),
            };
        }
        Ok(options)
    }
}

pub fn xgroup(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [subcommand, key, name, rest @ ..] = arguments else {
        return Ok(help("XGROUP"));
    };
    let options = Options::parse(subcommand, rest.get(1..).unwrap_or_default())?;
    if !options.creates_stream && db.info(key)?.is_none() {
        return Err(Error::new(
            "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an \
             empty stream automatically.",
        ));
    }
    let group = Group::find(read(db, key, Type::Stream)?, name)?;
    match (subcommand.to_ascii_uppercase().as_slice(), group, rest) {
        (b"CREATE", _, [id, ..]) if rest.len() <= 4 => create(db, key, name, id, &options),
        (b"DESTROY", None, _) => Ok(Reply::Integer(0)),
        (b"DESTROY", Some(group), _) => destroy(db, key, &group),
        (b"SETID" | b"CREATECONSUMER" | b"DELCONSUMER", None, _) => Err(no_group(key, name)),
        (b"SETID", Some(group), [id] | [id, _, _]) => set_id(db, key, group, id, &options),
        (b"CREATECONSUMER", Some(group), [consumer]) => create_consumer(db, key, &group, consumer),
        (b"DELCONSUMER", Some(group), [consumer]) => delete_consumer(db, key, &group, consumer),
        _ => Err(wrong_options("XGROUP", subcommand)),
    }
}

fn create(db: &mut dyn Keyspace, key: &[u8], name: &Bytes, id: &[u8], options: &Options) -> Result<Reply, Error> {
    let stream = read(db, key, Type::Stream)?;
    let mut metadata = Metadata::load(stream)?;
    let group = Group {
        name: name.clone(),
        number: metadata.allocate(),
        last_id: if id == b"$" { metadata.last_id } else { parse_id(id)? },
        entries_read: options.entries_read,
    };
    if Group::find(stream, name)?.is_some() {
        return Err(Error::Reply("BUSYGROUP Consumer Group name already exists".to_owned()));
    }
    db.check_element(name.len())?;
    update(db, key, Type::Stream, |stream| {
        metadata.save(stream)?;
        group.save(stream)
    })?;
    db.notify(Class::Stream, "xgroup-create", key).map(|()| Reply::OK)
}

fn set_id(db: &mut dyn Keyspace, key: &[u8], mut group: Group, id: &[u8], options: &Options) -> Result<Reply, Error> {
    group.last_id = match id {
        b"$" => Metadata::load(read(db, key, Type::Stream)?)?.last_id,
        _ => parse_bound(id, 0)?,
    };
    group.entries_read = options.entries_read;
    update(db, key, Type::Stream, |stream| group.save(stream))?;
    db.notify(Class::Stream, "xgroup-setid", key).map(|()| Reply::OK)
}

fn destroy(db: &mut dyn Keyspace, key: &[u8], group: &Group) -> Result<Reply, Error> {
    while !update(db, key, Type::Stream, |stream| group.remove_part(stream, PENDING_STEP))? {
        if db.continue_later() {
            return Ok(Reply::Integer(0));
        }
        db.spend(PENDING_STEP)?;
    }
    db.notify(Class::Stream, "xgroup-destroy", key)?;
    Ok(Reply::Integer(1))
}

fn create_consumer(db: &mut dyn Keyspace, key: &[u8], group: &Group, name: &Bytes) -> Result<Reply, Error> {
    if group.consumer(read(db, key, Type::Stream)?, name)?.is_some() {
        return Ok(Reply::Integer(0));
    }
    db.check_element(name.len())?;
    touch_consumer(db, key, group, name).map(|_| Reply::Integer(1))
}

/// Records the activity of a consumer, which is created if necessary. Returns its number.
pub(super) fn touch_consumer(db: &mut dyn Keyspace, key: &[u8], group: &Group, name: &Bytes) -> Result<u64, Error> {
    let now_ms = db.now_ms();
    let (number, is_new) = update(db, key, Type::Stream, |stream| group.touch_consumer(stream, name, now_ms))?;
    if is_new {
        db.notify(Class::Stream, "xgroup-createconsumer", key)?;
    }
    Ok(number)
}

fn delete_consumer(db: &mut dyn Keyspace, key: &[u8], group: &Group, name: &[u8]) -> Result<Reply, Error> {
    let Some(consumer) = group.consumer(read(db, key, Type::Stream)?, name)? else {
        return Ok(Reply::Integer(0));
    };
    let mut total = 0;
    loop {
        let removed = update(db, key, Type::Stream, |stream| {
            consumer.pending().remove_oldest(stream, PENDING_STEP)
        })?;
        total += removed;
        if removed < PENDING_STEP {
            update(db, key, Type::Stream, |stream| consumer.remove(stream))?;
            return db.notify(Class::Stream, "xgroup-delconsumer", key).map(|()| Reply::count(total));
        }
        if db.continue_later() {
            return Ok(Reply::count(total));
        }
        db.spend(PENDING_STEP)?;
    }
}
