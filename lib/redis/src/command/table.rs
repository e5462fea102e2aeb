//! The table that drives dispatch, arity checks, authorisation, COMMAND and the reference page.

use std::sync::LazyLock;

use bytes::Bytes;

use super::arguments::TimeFormat::{Millis, Seconds, UnixMillis, UnixSeconds};
use super::arguments::{is, wrong_arity};
use super::collection::{exists, length, read_member, read_members, remove_members};
use super::combination::Operator::{Difference, Intersection, Union};
use super::geo::Syntax::{Radius, RadiusByMember, Search, SearchStore};
use super::sorted_range::By;
use super::spec::Access::{self, Modify, Read, Write};
use super::spec::QueueRole::{Consumes, Pops, Produces, Records};
use super::spec::{Command, DataHandler, Handler, Server};
use super::subcommand::subcommands;
use super::unsupported::{unknown_command, unknown_subcommand};
use super::{
    bitfield, bitmap, geo, hash, hyperloglog, key, lcs, list, object, pubsub, scan, server, set, sorted_range, sorted_set, stream, string,
};
use super::{copy, multi_pop, sample, sort, sorted_combination};
use crate::collection::End::{Head, Tail};
use crate::value::Type::{Hash, List, Set, SortedSet, Stream};

const NO_KEYS: [i8; 3] = [0, 0, 0];
const ONE_KEY: [i8; 3] = [1, 1, 1];
const TWO_KEYS: [i8; 3] = [1, 2, 1];
const ALL_KEYS: [i8; 3] = [1, -1, 1];
const OPERATOR_AND_KEYS: [i8; 3] = [2, -1, 1];
const KEY_VALUE_PAIRS: [i8; 3] = [1, -1, 2];
const KEYS_AND_TIMEOUT: [i8; 3] = [1, -2, 1];

#[rustfmt::skip]
pub(super) static GROUPS: &[(&str, &[Command])] = &[
    ("Connection", &[
        node("AUTH", -2, Access::None, NO_KEYS, Server::Auth),
        node("HELLO", -1, Access::None, NO_KEYS, Server::Hello),
        node("SELECT", 2, Access::None, NO_KEYS, Server::Select),
        node("QUIT", -1, Access::None, NO_KEYS, Server::Quit),
        node("RESET", 1, Access::None, NO_KEYS, Server::Reset),
        node("CLIENT", -2, Access::None, NO_KEYS, Server::Client),
        data("PING", -1, Access::None, NO_KEYS, server::ping),
        data("ECHO", 2, Access::None, NO_KEYS, server::ping),
    ]),
    ("Server", &[
        node("INFO", -1, Access::None, NO_KEYS, Server::Info),
        data("TIME", 1, Access::None, NO_KEYS, server::time),
        node("COMMAND", -1, Access::None, NO_KEYS, Server::Command),
        node("CONFIG", -2, Access::None, NO_KEYS, Server::Config),
        node("ACL", -2, Access::None, NO_KEYS, Server::Acl),
        node("SLOWLOG", -2, Access::None, NO_KEYS, Server::SlowLog),
        node("WAIT", 3, Access::None, NO_KEYS, Server::Wait),
        data("ROLE", 1, Access::None, NO_KEYS, server::role),
        data("MEMORY", -2, Read, NO_KEYS, object::memory),
    ]),
    ("Keys", &[
        data("DEL", -2, Write, ALL_KEYS, key::del),
        data("UNLINK", -2, Write, ALL_KEYS, key::del),
        data("EXISTS", -2, Read, ALL_KEYS, key::exists),
        data("TOUCH", -2, Read, ALL_KEYS, key::exists),
        data("TYPE", 2, Read, ONE_KEY, key::value_type),
        data("OBJECT", -2, Read, NO_KEYS, object::object),
        data("RENAME", 3, Modify, TWO_KEYS, key::rename),
        data("RENAMENX", 3, Modify, TWO_KEYS, key::renamenx),
        data("COPY", -3, Modify, TWO_KEYS, copy::copy),
        data("MOVE", 3, Modify, ONE_KEY, copy::move_key),
        data("SORT", -2, Modify, ONE_KEY, |db, args| sort::sort(db, args, Modify)),
        data("SORT_RO", -2, Read, ONE_KEY, |db, args| sort::sort(db, args, Read)),
        data("EXPIRE", -3, Modify, ONE_KEY, |db, args| key::expire(db, args, Seconds, "expire")),
        data("PEXPIRE", -3, Modify, ONE_KEY, |db, args| key::expire(db, args, Millis, "pexpire")),
        data("EXPIREAT", -3, Modify, ONE_KEY, |db, args| key::expire(db, args, UnixSeconds, "expireat")),
        data("PEXPIREAT", -3, Modify, ONE_KEY, |db, args| key::expire(db, args, UnixMillis, "pexpireat")),
        data("TTL", 2, Read, ONE_KEY, |db, args| key::ttl(db, args, Seconds)),
        data("PTTL", 2, Read, ONE_KEY, |db, args| key::ttl(db, args, Millis)),
        data("EXPIRETIME", 2, Read, ONE_KEY, |db, args| key::ttl(db, args, UnixSeconds)),
        data("PEXPIRETIME", 2, Read, ONE_KEY, |db, args| key::ttl(db, args, UnixMillis)),
        data("PERSIST", 2, Modify, ONE_KEY, key::persist),
        data("KEYS", 2, Read, NO_KEYS, scan::keys),
        data("SCAN", -2, Read, NO_KEYS, scan::scan),
        data("RANDOMKEY", 1, Read, NO_KEYS, key::randomkey),
        data("DBSIZE", 1, Read, NO_KEYS, server::dbsize),
        node("FLUSHDB", -1, Write, NO_KEYS, Server::FlushDb),
        node("FLUSHALL", -1, Write, NO_KEYS, Server::FlushAll),
    ]),
    ("Strings", &[
        data("GET", 2, Read, ONE_KEY, string::get),
        data("SET", -3, Write, ONE_KEY, string::set),
        data("SETNX", 3, Write, ONE_KEY, string::msetnx),
        data("SETEX", 4, Write, ONE_KEY, |db, args| string::setex(db, args, Seconds, "setex")),
        data("PSETEX", 4, Write, ONE_KEY, |db, args| string::setex(db, args, Millis, "psetex")),
        data("GETSET", 3, Modify, ONE_KEY, string::getset),
        data("GETDEL", 2, Modify, ONE_KEY, string::getdel),
        data("GETEX", -2, Modify, ONE_KEY, string::getex),
        data("MGET", -2, Read, ALL_KEYS, string::mget),
        data("MSET", -3, Write, KEY_VALUE_PAIRS, string::mset),
        data("MSETNX", -3, Write, KEY_VALUE_PAIRS, string::msetnx),
        data("INCR", 2, Modify, ONE_KEY, |db, args| string::increment(db, args, 1)),
        data("INCRBY", 3, Modify, ONE_KEY, |db, args| string::increment(db, args, 1)),
        data("DECR", 2, Modify, ONE_KEY, |db, args| string::increment(db, args, -1)),
        data("DECRBY", 3, Modify, ONE_KEY, |db, args| string::increment(db, args, -1)),
        data("INCRBYFLOAT", 3, Modify, ONE_KEY, string::incrbyfloat),
        data("APPEND", 3, Modify, ONE_KEY, string::append),
        data("STRLEN", 2, Read, ONE_KEY, string::strlen),
        data("GETRANGE", 4, Read, ONE_KEY, string::getrange),
        data("SUBSTR", 4, Read, ONE_KEY, string::getrange),
        data("SETRANGE", 4, Modify, ONE_KEY, string::setrange),
        data("LCS", -3, Read, TWO_KEYS, lcs::lcs),
    ]),
    ("Bitmaps", &[
        data("SETBIT", 4, Modify, ONE_KEY, bitmap::setbit),
        data("GETBIT", 3, Read, ONE_KEY, bitmap::getbit),
        data("BITCOUNT", -2, Read, ONE_KEY, bitmap::bitcount),
        data("BITPOS", -3, Read, ONE_KEY, bitmap::bitpos),
        data("BITOP", -4, Modify, OPERATOR_AND_KEYS, bitmap::bitop),
        data("BITFIELD", -2, Modify, ONE_KEY, |db, args| bitfield::bitfield(db, args, Modify)),
        data("BITFIELD_RO", -2, Read, ONE_KEY, |db, args| bitfield::bitfield(db, args, Read)),
    ]),
    ("HyperLogLog", &[
        data("PFADD", -2, Modify, ONE_KEY, hyperloglog::pfadd),
        data("PFCOUNT", -2, Read, ALL_KEYS, hyperloglog::pfcount),
        data("PFMERGE", -2, Modify, ALL_KEYS, hyperloglog::pfmerge),
    ]),
    ("Hashes", &[
        data("HSET", -4, Modify, ONE_KEY, hash::hset).role(Records),
        data("HMSET", -4, Modify, ONE_KEY, hash::hmset),
        data("HSETNX", 4, Modify, ONE_KEY, hash::hsetnx),
        data("HGET", 3, Read, ONE_KEY, |db, args| read_member(db, args, Hash, hash::value)),
        data("HMGET", -3, Read, ONE_KEY, |db, args| read_members(db, args, Hash, hash::value)),
        data("HGETALL", 2, Read, ONE_KEY, hash::hgetall),
        data("HDEL", -3, Modify, ONE_KEY, |db, args| remove_members(db, args, Hash)),
        data("HEXISTS", 3, Read, ONE_KEY, |db, args| read_member(db, args, Hash, exists)),
        data("HSTRLEN", 3, Read, ONE_KEY, |db, args| read_member(db, args, Hash, hash::value_length)),
        data("HLEN", 2, Read, ONE_KEY, |db, args| length(db, args, Hash)),
        data("HKEYS", 2, Read, ONE_KEY, hash::hkeys),
        data("HVALS", 2, Read, ONE_KEY, hash::hvals),
        data("HINCRBY", 4, Modify, ONE_KEY, hash::hincrby),
        data("HINCRBYFLOAT", 4, Modify, ONE_KEY, hash::hincrbyfloat),
        data("HRANDFIELD", -2, Read, ONE_KEY, |db, args| sample::random(db, args, Hash, Some(("WITHVALUES", hash::value)))),
        data("HSCAN", -3, Read, ONE_KEY, |db, args| scan::scan_collection(db, args, Hash)),
    ]),
    ("Sets", &[
        data("SADD", -3, Modify, ONE_KEY, set::sadd),
        data("SREM", -3, Modify, ONE_KEY, |db, args| remove_members(db, args, Set)),
        data("SMEMBERS", 2, Read, ONE_KEY, set::smembers),
        data("SISMEMBER", 3, Read, ONE_KEY, |db, args| read_member(db, args, Set, exists)),
        data("SMISMEMBER", -3, Read, ONE_KEY, |db, args| read_members(db, args, Set, exists)),
        data("SCARD", 2, Read, ONE_KEY, |db, args| length(db, args, Set)),
        data("SPOP", -2, Modify, ONE_KEY, set::spop).role(Consumes),
        data("SRANDMEMBER", -2, Read, ONE_KEY, |db, args| sample::random(db, args, Set, None)),
        data("SMOVE", 4, Modify, TWO_KEYS, set::smove).role(Consumes),
        data("SUNION", -2, Read, ALL_KEYS, |db, args| set::combine(db, args, Union)),
        data("SINTER", -2, Read, ALL_KEYS, |db, args| set::combine(db, args, Intersection)),
        data("SDIFF", -2, Read, ALL_KEYS, |db, args| set::combine(db, args, Difference)),
        data("SUNIONSTORE", -3, Modify, ALL_KEYS, |db, args| set::store(db, args, Union, "sunionstore")),
        data("SINTERSTORE", -3, Modify, ALL_KEYS, |db, args| set::store(db, args, Intersection, "sinterstore")),
        data("SDIFFSTORE", -3, Modify, ALL_KEYS, |db, args| set::store(db, args, Difference, "sdiffstore")),
        data("SINTERCARD", -3, Read, NO_KEYS, set::sintercard),
        data("SSCAN", -3, Read, ONE_KEY, |db, args| scan::scan_collection(db, args, Set)),
    ]),
    ("Sorted sets", &[
        data("ZADD", -4, Modify, ONE_KEY, sorted_set::zadd).role(Records),
        data("ZINCRBY", 4, Modify, ONE_KEY, sorted_set::zincrby),
        data("ZREM", -3, Modify, ONE_KEY, |db, args| remove_members(db, args, SortedSet)).role(Consumes),
        data("ZSCORE", 3, Read, ONE_KEY, |db, args| read_member(db, args, SortedSet, sorted_set::score)),
        data("ZMSCORE", -3, Read, ONE_KEY, |db, args| read_members(db, args, SortedSet, sorted_set::score)),
        data("ZCARD", 2, Read, ONE_KEY, |db, args| length(db, args, SortedSet)),
        data("ZCOUNT", 4, Read, ONE_KEY, |db, args| sorted_range::count(db, args, By::Score)),
        data("ZLEXCOUNT", 4, Read, ONE_KEY, |db, args| sorted_range::count(db, args, By::Lex)),
        data("ZRANK", -3, Read, ONE_KEY, |db, args| sorted_set::rank(db, args, Head)),
        data("ZREVRANK", -3, Read, ONE_KEY, |db, args| sorted_set::rank(db, args, Tail)),
        data("ZRANGE", -4, Read, ONE_KEY, |db, args| sorted_range::range(db, args, None)),
        data("ZREVRANGE", -4, Read, ONE_KEY, |db, args| sorted_range::range(db, args, Some((By::Rank, Tail)))),
        data("ZRANGEBYSCORE", -4, Read, ONE_KEY, |db, args| sorted_range::range(db, args, Some((By::Score, Head)))),
        data("ZREVRANGEBYSCORE", -4, Read, ONE_KEY, |db, args| sorted_range::range(db, args, Some((By::Score, Tail)))),
        data("ZRANGEBYLEX", -4, Read, ONE_KEY, |db, args| sorted_range::range(db, args, Some((By::Lex, Head)))),
        data("ZREVRANGEBYLEX", -4, Read, ONE_KEY, |db, args| sorted_range::range(db, args, Some((By::Lex, Tail)))),
        data("ZREMRANGEBYRANK", 4, Modify, ONE_KEY, |db, args| sorted_range::remove(db, args, By::Rank)),
        data("ZREMRANGEBYSCORE", 4, Modify, ONE_KEY, |db, args| sorted_range::remove(db, args, By::Score)),
        data("ZREMRANGEBYLEX", 4, Modify, ONE_KEY, |db, args| sorted_range::remove(db, args, By::Lex)),
        data("ZPOPMIN", -2, Modify, ONE_KEY, |db, args| sorted_range::pop(db, args, Head)).role(Consumes),
        data("ZPOPMAX", -2, Modify, ONE_KEY, |db, args| sorted_range::pop(db, args, Tail)).role(Consumes),
        data("BZPOPMIN", -3, Modify, KEYS_AND_TIMEOUT, |db, args| sorted_range::blocking_pop(db, args, Head)).role(Consumes),
        data("BZPOPMAX", -3, Modify, KEYS_AND_TIMEOUT, |db, args| sorted_range::blocking_pop(db, args, Tail)).role(Consumes),
        data("ZMPOP", -4, Modify, NO_KEYS, |db, args| multi_pop::pop(db, args, SortedSet)).role(Consumes),
        data("BZMPOP", -5, Modify, NO_KEYS, |db, args| multi_pop::blocking_pop(db, args, SortedSet)).role(Consumes),
        data("ZRANDMEMBER", -2, Read, ONE_KEY, |db, args| sample::random(db, args, SortedSet, Some(("WITHSCORES", sorted_set::score)))),
        data("ZRANGESTORE", -5, Modify, TWO_KEYS, sorted_range::zrangestore),
        data("ZUNION", -3, Read, NO_KEYS, |db, args| sorted_combination::members(db, args, Union, "zunion")),
        data("ZINTER", -3, Read, NO_KEYS, |db, args| sorted_combination::members(db, args, Intersection, "zinter")),
        data("ZDIFF", -3, Read, NO_KEYS, |db, args| sorted_combination::members(db, args, Difference, "zdiff")),
        data("ZUNIONSTORE", -4, Modify, ONE_KEY, |db, args| sorted_combination::store(db, args, Union, "zunionstore")),
        data("ZINTERSTORE", -4, Modify, ONE_KEY, |db, args| sorted_combination::store(db, args, Intersection, "zinterstore")),
        data("ZDIFFSTORE", -4, Modify, ONE_KEY, |db, args| sorted_combination::store(db, args, Difference, "zdiffstore")),
        data("ZINTERCARD", -3, Read, NO_KEYS, sorted_combination::zintercard),
        data("ZSCAN", -3, Read, ONE_KEY, |db, args| scan::scan_collection(db, args, SortedSet)),
    ]),
    ("Geo", &[
        data("GEOADD", -5, Modify, ONE_KEY, geo::geoadd),
        data("GEOPOS", -2, Read, ONE_KEY, geo::geopos),
        data("GEOHASH", -2, Read, ONE_KEY, geo::geohash),
        data("GEODIST", -4, Read, ONE_KEY, geo::geodist),
        data("GEOSEARCH", -7, Read, ONE_KEY, |db, args| geo::search(db, args, Search)),
        data("GEOSEARCHSTORE", -8, Modify, TWO_KEYS, |db, args| geo::search(db, args, SearchStore)),
        data("GEORADIUS", -6, Modify, ONE_KEY, |db, args| geo::search(db, args, Radius(Modify))),
        data("GEORADIUS_RO", -6, Read, ONE_KEY, |db, args| geo::search(db, args, Radius(Read))),
        data("GEORADIUSBYMEMBER", -5, Modify, ONE_KEY, |db, args| geo::search(db, args, RadiusByMember(Modify))),
        data("GEORADIUSBYMEMBER_RO", -5, Read, ONE_KEY, |db, args| geo::search(db, args, RadiusByMember(Read))),
    ]),
    ("Lists", &[
        data("LPUSH", -3, Write, ONE_KEY, |db, args| list::push(db, args, Head)),
        data("RPUSH", -3, Write, ONE_KEY, |db, args| list::push(db, args, Tail)),
        data("LPUSHX", -3, Write, ONE_KEY, |db, args| list::push_existing(db, args, Head)),
        data("RPUSHX", -3, Write, ONE_KEY, |db, args| list::push_existing(db, args, Tail)),
        data("LPOP", -2, Modify, ONE_KEY, |db, args| list::pop(db, args, Head, "lpop")).role(Pops),
        data("RPOP", -2, Modify, ONE_KEY, |db, args| list::pop(db, args, Tail, "rpop")).role(Pops),
        data("BLPOP", -3, Modify, KEYS_AND_TIMEOUT, |db, args| list::blocking_pop(db, args, Head)).role(Pops),
        data("BRPOP", -3, Modify, KEYS_AND_TIMEOUT, |db, args| list::blocking_pop(db, args, Tail)).role(Pops),
        data("LMPOP", -4, Modify, NO_KEYS, |db, args| multi_pop::pop(db, args, List)).role(Pops),
        data("BLMPOP", -5, Modify, NO_KEYS, |db, args| multi_pop::blocking_pop(db, args, List)).role(Pops),
        data("LMOVE", 5, Modify, TWO_KEYS, list::lmove).role(Consumes),
        data("BLMOVE", 6, Modify, TWO_KEYS, list::lmove).role(Consumes),
        data("RPOPLPUSH", 3, Modify, TWO_KEYS, list::lmove).role(Consumes),
        data("BRPOPLPUSH", 4, Modify, TWO_KEYS, list::lmove).role(Consumes),
        data("LLEN", 2, Read, ONE_KEY, |db, args| length(db, args, List)),
        data("LINDEX", 3, Read, ONE_KEY, list::lindex),
        data("LPOS", -3, Read, ONE_KEY, list::lpos),
        data("LRANGE", 4, Read, ONE_KEY, list::lrange),
        data("LSET", 4, Modify, ONE_KEY, list::lset),
        data("LINSERT", 5, Modify, ONE_KEY, list::linsert),
        data("LREM", 4, Modify, ONE_KEY, list::lrem).role(Consumes),
        data("LTRIM", 4, Modify, ONE_KEY, list::ltrim),
    ]),
    ("Streams", &[
        data("XADD", -5, Write, ONE_KEY, stream::xadd),
        data("XTRIM", -4, Modify, ONE_KEY, stream::xtrim),
        data("XDEL", -3, Modify, ONE_KEY, stream::xdel),
        data("XSETID", -3, Modify, ONE_KEY, stream::xsetid),
        data("XLEN", 2, Read, ONE_KEY, |db, args| length(db, args, Stream)),
        data("XRANGE", -4, Read, ONE_KEY, |db, args| stream::xrange(db, args, Head)),
        data("XREVRANGE", -4, Read, ONE_KEY, |db, args| stream::xrange(db, args, Tail)),
        data("XREAD", -4, Read, NO_KEYS, stream::xread),
        data("XREADGROUP", -7, Modify, NO_KEYS, stream::xreadgroup).role(Consumes),
        data("XGROUP", -2, Modify, NO_KEYS, stream::xgroup).role(Consumes),
        data("XACK", -4, Modify, ONE_KEY, stream::xack).role(Consumes),
        data("XPENDING", -3, Read, ONE_KEY, stream::xpending),
        data("XCLAIM", -6, Modify, ONE_KEY, stream::xclaim).role(Consumes),
        data("XAUTOCLAIM", -6, Modify, ONE_KEY, stream::xautoclaim).role(Consumes),
        data("XINFO", -2, Read, NO_KEYS, stream::xinfo),
    ]),
    ("Transactions", &[
        node("MULTI", 1, Access::None, NO_KEYS, Server::Multi),
        node("EXEC", 1, Access::None, NO_KEYS, Server::Exec),
        node("DISCARD", 1, Access::None, NO_KEYS, Server::Discard),
        node("WATCH", -2, Read, ALL_KEYS, Server::Watch),
        node("UNWATCH", 1, Access::None, NO_KEYS, Server::Unwatch),
    ]),
    ("Scripts", &[
        node("EVAL", -3, Access::None, NO_KEYS, Server::Eval),
        node("EVALSHA", -3, Access::None, NO_KEYS, Server::EvalSha),
        node("EVAL_RO", -3, Access::None, NO_KEYS, Server::EvalRo),
        node("EVALSHA_RO", -3, Access::None, NO_KEYS, Server::EvalShaRo),
        node("SCRIPT", -2, Access::None, NO_KEYS, Server::Script),
    ]),
    ("Pub/sub", &[
        data("PUBLISH", 3, Write, NO_KEYS, pubsub::publish).with_channels(),
        data("SPUBLISH", 3, Write, [1, 1, 1], pubsub::spublish).with_channels(),
        data("PUBSUB", -2, Read, NO_KEYS, pubsub::pubsub).with_channels(),
        node("SUBSCRIBE", -2, Access::None, NO_KEYS, Server::Subscribe),
        node("UNSUBSCRIBE", -1, Access::None, NO_KEYS, Server::Unsubscribe),
        node("PSUBSCRIBE", -2, Access::None, NO_KEYS, Server::PSubscribe),
        node("PUNSUBSCRIBE", -1, Access::None, NO_KEYS, Server::PUnsubscribe),
        node("SSUBSCRIBE", -2, Access::None, [1, -1, 1], Server::SSubscribe),
        node("SUNSUBSCRIBE", -1, Access::None, [1, -1, 1], Server::SUnsubscribe),
    ]),
];

const fn data(name: &'static str, arity: i8, access: Access, keys: [i8; 3], handler: DataHandler) -> Command {
    Command {
        name,
        handler: Handler::Data(handler),
        queue_role: Produces,
        uses_channels: false,
        arity,
        access,
        keys,
    }
}

const fn node(name: &'static str, arity: i8, access: Access, keys: [i8; 3], handler: Server) -> Command {
    Command {
        name,
        handler: Handler::Server(handler),
        queue_role: Produces,
        uses_channels: false,
        arity,
        access,
        keys,
    }
}

/// The commands, sorted by their packed names.
static INDEX: LazyLock<Vec<(u128, &Command)>> = LazyLock::new(|| {
    let mut index: Vec<_> = commands().map(|command| (pack(command.name.as_bytes()), command)).collect();
    index.sort_unstable_by_key(|(name, _)| *name);
    index
});

/// Packs six bits of each byte of a name, in upper case, so that a lookup compares integers. Names may have 21 bytes.
fn pack(name: &[u8]) -> u128 {
    let bytes = name.iter().take(21).map(u8::to_ascii_uppercase);
    bytes.fold(0, |packed, byte| packed << 6 | u128::from(byte & 0x3f))
}

pub(super) fn find(name: &[u8]) -> Option<&'static Command> {
    let (_, command) = INDEX.get(INDEX.binary_search_by_key(&pack(name), |(name, _)| *name).ok()?)?;
    is(name, command.name).then_some(command)
}

/// Finds a command by its first word. Fails with the error reply for an unknown command or a wrong number of arguments.
pub fn lookup(command: &[Bytes]) -> Result<&'static Command, String> {
    let (name, arguments) = command.split_first().ok_or("ERR empty command")?;
    let found = find(name).ok_or_else(|| unknown_command(command))?;
    let subcommand = found.subcommand(arguments);
    if subcommand.is_none() && !arguments.is_empty() && !subcommands(found.name).is_empty() {
        return Err(unknown_subcommand(found.name, command));
    }
    let arity = subcommand.map_or(found.arity, |subcommand| subcommand.arity);
    let words = usize::from(arity.unsigned_abs());
    if command.len() < words || (arity > 0 && command.len() > words) {
        return Err(wrong_arity(&found.full_name(subcommand)));
    }
    Ok(found)
}

/// All commands, in the order of the table.
pub fn commands() -> impl Iterator<Item = &'static Command> {
    GROUPS.iter().flat_map(|(_, commands)| *commands)
}

impl Command {
    /// Its position in [`commands`].
    pub fn position(&self) -> usize {
        let mut start = 0;
        for (_, commands) in GROUPS {
            if let Some(offset) = commands.element_offset(self) {
                return start + offset;
            }
            start += commands.len();
        }
        start
    }
}
