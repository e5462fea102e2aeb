//! The `cmsgpack` library: MessagePack without the binary and extension types.

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use rmp::{Marker, encode};

use super::native::{Arguments, INVALID_KEY, MAX_NESTING, MAX_RESULTS, append, define, truncate};
use crate::lua::convert::number;

/// A table at this depth is packed as nil, which also ends a cycle.
const MAX_PACKED_DEPTH: usize = 16;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table_from([("_NAME", "cmsgpack"), ("_VERSION", "lua-cmsgpack 0.4.0")])?;
    define(lua, &library, "pack", pack)?;
    define(lua, &library, "unpack", |arguments| unpack(arguments, 0, 0))?;
    define(lua, &library, "unpack_one", |arguments| {
        unpack(arguments, 1, arguments.int_or(2, 0)?)
    })?;
    define(lua, &library, "unpack_limit", |arguments| {
        unpack(arguments, arguments.int(2)?, arguments.int_or(3, 0)?)
    })?;
    Ok(library)
}

fn pack(arguments: &Arguments) -> Result<LuaString> {
    if arguments.values.is_empty() {
        return Err(arguments.invalid(0, "MessagePack pack needs input."));
    }
    let mut out = Vec::new();
    arguments.values.iter().try_for_each(|value| pack_value(value, 0, &mut out))?;
    arguments.lua.create_string(out)
}

fn pack_value(value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    match value {
        Value::Boolean(value) => append(out, &[if *value { Marker::True } else { Marker::False }.to_u8()]),
        Value::String(text) => {
            let text = text.as_bytes();
            pack_header(out, |header| encode::write_str_len(header, text.len() as u32))?;
            append(out, &text)
        }
        Value::Table(table) if depth < MAX_PACKED_DEPTH => pack_table(table, depth + 1, out),
        other => match number(other) {
            Some(number) if truncate(number) as f64 == number => pack_header(out, |header| encode::write_sint(header, truncate(number))),
            Some(number) if f64::from(number as f32) == number => pack_header(out, |header| encode::write_f32(header, number as f32)),
            Some(number) => pack_header(out, |header| encode::write_f64(header, number)),
            None => append(out, &[Marker::Null.to_u8()]),
        },
    }
}

/// Packs an array if the keys are 1 to n, and otherwise a map.
fn pack_table(table: &Table, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    let mut count = 0;
    let mut highest_index = 0;
    for pair in table.pairs::<Value, Value>() {
        count += 1;
        highest_index = highest_index.max(pair?.0.as_integer().filter(|index| *index > 0).unwrap_or(i64::MAX));
    }
    if highest_index == i64::from(count) {
        pack_header(out, |header| encode::write_array_len(header, count))?;
        return (1..=count).try_for_each(|index| pack_value(&table.raw_get(index)?, depth, out));
    }
    pack_header(out, |header| encode::write_map_len(header, count))?;
    table.pairs().try_for_each(|pair| {
        let (key, value) = pair?;
        pack_value(&key, depth, out)?;
        pack_value(&value, depth, out)
    })
}

/// Appends a marker with its number or length.
fn pack_header<T>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> std::result::Result<T, encode::ValueWriteError>) -> Result<()> {
    let mut header = Vec::with_capacity(9);
    write(&mut header).map_err(Error::runtime)?;
    append(out, &header)
}

/// Returns all values if `limit` and `offset` are 0. Otherwise returns the next offset, or -1 at the end, and up to `limit` values.
fn unpack(arguments: &Arguments, limit: i32, offset: i32) -> Result<MultiValue> {
    let data = arguments.string(1)?.as_bytes();
    let length = data.len();
    if limit < 0 || offset < 0 {
        // Redis prints the length in place of the limit.
        return Err(Error::runtime(format!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        )));
    }
    let rest = data
        .get(offset as usize..)
        .ok_or_else(|| Error::runtime(format!("Start offset {offset} greater than input length {length}.")))?;
    let mut decoder = Decoder { lua: arguments.lua, rest };
    let wants_all = limit == 0 && offset == 0;
    let mut results = MultiValue::new();
    while !decoder.rest.is_empty() && (wants_all || results.len() < limit as usize) {
        if results.len() == MAX_RESULTS {
            return Err(Error::runtime(
                "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
            ));
        }
        results.push_back(decoder.value(0)?);
    }
    if !wants_all {
        let next = if decoder.rest.is_empty() {
            -1
        } else {
            (length - decoder.rest.len()) as i64
        };
        results.push_front(Value::Integer(next));
    }
    Ok(results)
}

/// A scalar, or the length of the content that follows.
enum Header {
    Scalar(Value),
    String(u64),
    Array(u64),
    Map(u64),
}

struct Decoder<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        if depth > MAX_NESTING {
            return Err(Error::runtime("stack overflow (in function mp_decode_to_lua_array)"));
        }
        match self.header()? {
            Header::Scalar(value) => Ok(value),
            Header::String(length) => self.lua.create_string(self.take(length)?).map(Value::String),
            Header::Array(length) => self.table(length, depth + 1, |_, index| Ok(Value::Number(index as f64))),
            Header::Map(length) => self.table(length, depth + 1, |decoder, _| decoder.value(depth + 1)),
        }
    }

    /// Each entry consumes input, which bounds the loop whatever the declared length is.
    fn table(&mut self, length: u64, depth: usize, key: impl Fn(&mut Self, u64) -> Result<Value>) -> Result<Value> {
        let table = self.lua.create_table()?;
        for index in 1..=length {
            match (key(self, index)?, self.value(depth)?) {
                (Value::Nil, _) => return Err(Error::runtime(format!("{INVALID_KEY} nil"))),
                (Value::Number(key), _) if key.is_nan() => return Err(Error::runtime(format!("{INVALID_KEY} NaN"))),
                (key, value) => table.raw_set(key, value)?,
            }
        }
        Ok(Value::Table(table))
    }

    fn header(&mut self) -> Result<Header> {
        let number = |number: f64| Header::Scalar(Value::Number(number));
        Ok(match Marker::from_u8(self.word(1)? as u8) {
            Marker::Null => Header::Scalar(Value::Nil),
            Marker::True => Header::Scalar(Value::Boolean(true)),
            Marker::False => Header::Scalar(Value::Boolean(false)),
            Marker::FixPos(value) => number(value.into()),
            Marker::FixNeg(value) => number(value.into()),
            Marker::U8 => number(self.word(1)? as f64),
            Marker::U16 => number(self.word(2)? as f64),
            Marker::U32 => number(self.word(4)? as f64),
            Marker::I8 => number((self.word(1)? as i8).into()),
            Marker::I16 => number((self.word(2)? as i16).into()),
            Marker::I32 => number((self.word(4)? as i32).into()),
            // Redis reads both as signed.
            Marker::U64 | Marker::I64 => number(self.word(8)?.cast_signed() as f64),
            Marker::F32 => number(f32::from_bits(self.word(4)? as u32).into()),
            Marker::F64 => number(f64::from_bits(self.word(8)?)),
            Marker::FixStr(length) => Header::String(length.into()),
            Marker::Str8 => Header::String(self.word(1)?),
            Marker::Str16 => Header::String(self.word(2)?),
            Marker::Str32 => Header::String(self.word(4)?),
            Marker::FixArray(length) => Header::Array(length.into()),
            Marker::Array16 => Header::Array(self.word(2)?),
            Marker::Array32 => Header::Array(self.word(4)?),
            Marker::FixMap(length) => Header::Map(length.into()),
            Marker::Map16 => Header::Map(self.word(2)?),
            Marker::Map32 => Header::Map(self.word(4)?),
            _ => return Err(Error::runtime("Bad data format in input.")),
        })
    }

    fn word(&mut self, length: u64) -> Result<u64> {
        Ok(self.take(length)?.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)))
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        self.rest
            .split_off(..length as usize)
            .ok_or_else(|| Error::runtime("Missing bytes in input."))
    }
}
