//! Converts between replies and Lua values, by the rules of Redis 7.0.

use bytes::Bytes;
use kvfleet_redis::{
    number::{format_double, parse_float},
    reply::{Protocol, Reply},
};
use mlua::{Error, Lua, LuaString, Result, Table, Value};

use super::{
    collector,
    frame::{Budget, MAX_DEPTH},
    size,
};

/// Converts a reply for a script that has selected `protocol`.
pub(super) fn to_lua(lua: &Lua, reply: &Reply, protocol: Protocol) -> Result<Value> {
    let value = match protocol {
        Protocol::Resp2 => from_resp2(lua, reply)?,
        Protocol::Resp3 => from_resp3(lua, reply)?,
    };
    collector::adapt(lua)?;
    Ok(value)
}

fn from_resp3(lua: &Lua, reply: &Reply) -> Result<Value> {
    let item = |reply| from_resp3(lua, reply);
    let table = |entries: &mut dyn Iterator<Item = Result<(Value, Value)>>| {
        let table = lua.create_table()?;
        for entry in entries {
            let (key, value) = entry?;
            table.raw_set(key, value)?;
            collector::adapt(lua)?;
        }
        Ok(Value::Table(table))
    };
    let list =
        |items: &mut dyn Iterator<Item = Result<Value>>| table(&mut items.zip(1..).map(|(item, index)| Ok((Value::Integer(index), item?))));
    let field = |name, value| lua.create_table_from([(name, value)]).map(Value::Table);
    match reply {
        Reply::Nil | Reply::NilArray => Ok(Value::Nil),
        Reply::Double(number) => field("double", Value::Number(*number)),
        Reply::Decimal(text) => field("double", parse_float(text).map_or(Value::Nil, Value::Number)),
        Reply::Verbatim(text) => {
            let fields = [("string", lua.create_string(text)?), ("format", lua.create_string("txt")?)];
            field("verbatim_string", Value::Table(lua.create_table_from(fields)?))
        }
        Reply::Array(items) | Reply::Push(items) => list(&mut items.iter().map(item)),
        Reply::Pairs(pairs) => list(&mut pairs.iter().map(|(first, second)| list(&mut [first, second].into_iter().map(item)))),
        Reply::Set(items) => field("set", table(&mut items.iter().map(|key| Ok((item(key)?, Value::Boolean(true)))))?),
        Reply::Map(pairs) | Reply::PairMap(pairs) => {
            field("map", table(&mut pairs.iter().map(|(key, value)| Ok((item(key)?, item(value)?))))?)
        }
        other => from_resp2(lua, other),
    }
}

fn from_resp2(lua: &Lua, reply: &Reply) -> Result<Value> {
    let list = |length, items: &mut dyn Iterator<Item = &Reply>| {
        let table = lua.create_table_with_capacity(length, 0)?;
        for (index, item) in items.enumerate() {
            table.raw_set(index + 1, to_lua(lua, item, Protocol::Resp2)?)?;
        }
        Ok(Value::Table(table))
    };
    let field = |name, text| lua.create_table_from([(name, lua.create_string(text)?)]).map(Value::Table);
    match reply {
        Reply::Nil | Reply::NilArray => Ok(Value::Boolean(false)),
        Reply::Integer(number) => Ok(Value::Number(*number as f64)),
        Reply::Double(number) => lua.create_string(format_double(*number)).map(Value::String),
        Reply::Bulk(text) | Reply::Decimal(text) | Reply::Verbatim(text) => lua.create_string(text).map(Value::String),
        Reply::Boolean(_) | Reply::BigNumber(_) | Reply::Formatted(_) => Err(Error::runtime("only a script can return this type")),
        Reply::Status(text) => field("ok", text),
        Reply::Error(text) => field("err", text),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => list(items.len(), &mut items.iter()),
        Reply::Map(pairs) | Reply::Pairs(pairs) => list(2 * pairs.len(), &mut pairs.iter().flat_map(|(key, value)| [key, value])),
        Reply::PairMap(pairs) => {
            let table = lua.create_table_with_capacity(pairs.len(), 0)?;
            for (key, value) in pairs {
                table.raw_push(list(2, &mut [key, value].into_iter())?)?;
            }
            Ok(Value::Table(table))
        }
    }
}

/// Converts the arguments of `redis.call`. Returns `None` if one is neither a string nor a number.
pub(super) fn to_command(arguments: impl Iterator<Item = Result<Value>>) -> Result<Option<Vec<Reply>>> {
    let mut budget = Budget::new();
    let words = arguments.map(|argument| match &argument? {
        Value::String(text) => Ok(Some(Reply::Bulk(copy(text, &mut budget)?))),
        other => Ok(number(other).map(|number| Reply::bulk(format_double(number)))),
    });
    words.collect()
}

/// Converts the result of a script. Runs no metamethod.
pub(super) fn to_reply(value: &Value, protocol: Protocol) -> Result<Reply> {
    value_reply(value, protocol, 0, &mut Budget::new())
}

pub(super) fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

fn value_reply(value: &Value, protocol: Protocol, depth: usize, budget: &mut Budget) -> Result<Reply> {
    charge(budget, size_of::<Reply>())?;
    Ok(match value {
        Value::Boolean(value) if protocol == Protocol::Resp3 => Reply::Boolean(*value),
        Value::Boolean(true) => Reply::Integer(1),
        Value::String(text) => Reply::Bulk(copy(text, budget)?),
        Value::Table(_) if depth == MAX_DEPTH => Reply::error("ERR reached lua stack limit"),
        Value::Table(table) => table_reply(table, protocol, depth + 1, budget)?,
        other => number(other).map_or(Reply::Nil, |number| Reply::Integer(number as i64)),
    })
}

fn table_reply(table: &Table, protocol: Protocol, depth: usize, budget: &mut Budget) -> Result<Reply> {
    // The first of these fields that the table has selects the type of the reply. Any other table is an array.
    if let Value::String(text) = table.raw_get("err")? {
        return copy(&text, budget).map(Reply::Error);
    }
    if let Value::String(text) = table.raw_get("ok")? {
        return copy(&text, budget).map(Reply::Status);
    }
    if let Some(number) = number(&table.raw_get("double")?) {
        return Ok(Reply::Double(number));
    }
    if let Value::String(text) = table.raw_get("big_number")? {
        let digits = copy(&text, budget)?.into_iter();
        return Ok(Reply::BigNumber(
            digits.map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }).collect(),
        ));
    }

    if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
        && let Value::String(text) = verbatim.raw_get("string")?
        && let Value::String(format) = verbatim.raw_get("format")?
    {
        let format: Vec<u8> = format
            .as_bytes()
            .iter()
            .copied()
            .take_while(|byte| *byte != 0)
            .chain(*b"   ")
            .take(3)
            .collect();
        return Ok(Reply::Formatted([format.as_slice(), b":", &copy(&text, budget)?].concat().into()));
    }

    let mut item = |value: Value| value_reply(&value, protocol, depth, budget);
    if let Value::Table(map) = table.raw_get("map")? {
        let pairs = map.pairs().map(|pair| pair.and_then(|(key, value)| Ok((item(key)?, item(value)?))));
        return pairs.collect::<Result<_>>().map(Reply::Map);
    }
    if let Value::Table(set) = table.raw_get("set")? {
        return set
            .pairs::<Value, Value>()
            .map(|pair| item(pair?.0))
            .collect::<Result<_>>()
            .map(Reply::Set);
    }

    table
        .sequence_values()
        .map(|value| item(value?))
        .collect::<Result<_>>()
        .map(Reply::Array)
}

fn copy(text: &LuaString, budget: &mut Budget) -> Result<Bytes> {
    let text = text.as_bytes();
    charge(budget, text.len())?;
    Ok(Bytes::copy_from_slice(&text))
}

/// A table can refer to one value many times, so the limit of Lua's heap does not bound its conversion.
fn charge(budget: &mut Budget, bytes: usize) -> Result<()> {
    budget.charge(bytes).ok_or_else(|| Error::runtime(size::frame_exceeded()))
}
