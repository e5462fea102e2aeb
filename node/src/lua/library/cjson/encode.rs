//! `cjson.encode`.

use mlua::{Error, Lua, LuaString, ObjectLike, Result, Table, Value};

use super::settings::{JsonSettings, MAX_PRECISION};
use crate::{
    lua::convert::number,
    lua::library::native::{Arguments, MAX_NESTING, append, type_name},
};

/// Bytes with a short escape, and its letter.
pub(super) const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (8, b'b'),
    (9, b't'),
    (10, b'n'),
    (12, b'f'),
    (13, b'r'),
];

pub(super) fn encode(arguments: &Arguments, settings: JsonSettings) -> Result<Value> {
    let mut encoder = Encoder {
        lua: arguments.lua,
        settings,
        out: Vec::new(),
    };
    encoder.value(arguments.get(1), 1)?;
    arguments.lua.create_string(encoder.out).map(Value::String)
}

struct Encoder<'a> {
    lua: &'a Lua,
    settings: JsonSettings,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn push(&mut self, bytes: &[u8]) -> Result<()> {
        append(&mut self.out, bytes)
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match value {
            Value::Nil | Value::LightUserData(_) => self.push(b"null"),
            Value::Boolean(value) => self.push(if *value { b"true" } else { b"false" }),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Table(_) if depth > self.settings.encode_max_depth.min(MAX_NESTING) => {
                Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")))
            }
            Value::Table(table) => self.table(table, depth + 1),
            _ => self.number(number(value).ok_or_else(|| cannot_encode(value, "type not supported"))?),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        match self.settings.encode_invalid_numbers {
            Some(false) if !number.is_finite() => return Err(cannot_encode(&Value::Number(number), "must not be NaN or Inf")),
            None if !number.is_finite() => return self.push(b"null"),
            _ if number.is_nan() => return self.push(b"nan"),
            _ => {}
        }
        let text: LuaString = match self.settings.precision {
            MAX_PRECISION => self.lua.convert(number)?,
            digits => self
                .lua
                .globals()
                .raw_get::<Table>("string")?
                .call_function("format", (format!("%.{digits}g"), number))?,
        };
        self.push(&text.as_bytes())
    }

    fn key(&mut self, key: &Value) -> Result<()> {
        if let Value::String(name) = key {
            return self.string(&name.as_bytes());
        }
        self.push(b"\"")?;
        self.number(number(key).ok_or_else(|| cannot_encode(key, "table key must be a number or string"))?)?;
        self.push(b"\"")
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.push(b"\"")?;
        for &byte in text {
            match ESCAPES.iter().find(|(escaped, _)| *escaped == byte) {
                Some(&(_, letter)) => self.push(&[b'\\', letter])?,
                None if byte.is_ascii_control() => self.push(format!("\\u{byte:04x}").as_bytes())?,
                None => self.push(&[byte])?,
            }
        }
        self.push(b"\"")
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if let Some(length) = array_length(table, &self.settings)? {
            for index in 1..=length {
                self.push(if index == 1 { b"[" } else { b"," })?;
                self.value(&table.raw_get(index)?, depth)?;
            }
            return self.push(b"]");
        }
        self.push(b"{")?;
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.push(if index == 0 { b"" } else { b"," })?;
            self.key(&key)?;
            self.push(b":")?;
            self.value(&value, depth)?;
        }
        self.push(b"}")
    }
}

/// Returns the highest key if the table is not empty and all its keys are positive 32-bit integers.
fn array_length(table: &Table, settings: &JsonSettings) -> Result<Option<usize>> {
    let mut length = 0;
    let mut count = 0;
    for pair in table.pairs::<Value, Value>() {
        let Some(index) = number(&pair?.0).filter(|index| (1.0..=f64::from(i32::MAX)).contains(index) && index.fract() == 0.0) else {
            return Ok(None);
        };
        length = length.max(index as usize);
        count += 1;
    }
    if settings.sparse_ratio > 0 && length > settings.sparse_safe && length > settings.sparse_ratio * count {
        if settings.sparse_convert {
            return Ok(None);
        }
        return Err(Error::runtime("Cannot serialise table: excessively sparse array"));
    }
    Ok((length > 0).then_some(length))
}

fn cannot_encode(value: &Value, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {}: {reason}", type_name(value)))
}
