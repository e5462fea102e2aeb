//! MEMORY and OBJECT, which describe a key without reading its value.

use bytes::Bytes;

use super::arguments::{exactly, is};
use super::subcommand::help;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::value::Type;

pub(super) fn memory(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [_, key, options @ ..] = arguments else {
        return Ok(help("MEMORY"));
    };
    // The size is exact, so the number of samples has no effect.
    for option in options.chunks(2) {
        let [name, count] = exactly(option)?;
        if !is(name, "SAMPLES") || parse_integer(count)? < 0 {
            return Err(Error::syntax());
        }
    }
    let bytes = db.footprint(key)?.map(|footprint| footprint.value_bytes + footprint.other_bytes);
    Ok(bytes.map_or(Reply::Nil, |bytes| Reply::Integer(bytes.cast_signed())))
}

pub(super) fn object(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [subcommand, key] = arguments else {
        return Ok(help("OBJECT"));
    };
    let Some(info) = db.info(key)? else {
        return Ok(Reply::Nil);
    };
    match subcommand.to_ascii_uppercase().as_slice() {
        b"ENCODING" => Ok(Reply::bulk(match info.value_type {
            Type::String => "raw",
            Type::List => "quicklist",
            Type::Hash | Type::Set => "hashtable",
            Type::SortedSet => "skiplist",
            Type::Stream => "stream",
        })),
        b"REFCOUNT" => Ok(Reply::Integer(1)),
        b"FREQ" => Err(Error::new(
            "An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at \
             runtime LRU and LFU data will take some time to adjust.",
        )),
        // The time since the last write would make a cleanup script delete keys that are still read. Redis refuses IDLETIME only
        // with an LFU policy, which the tenant does not have.
        _ => Err(Error::new("unknown subcommand 'IDLETIME'. Try OBJECT HELP.")),
    }
}
