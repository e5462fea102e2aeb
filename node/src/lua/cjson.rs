//! `cjson.encode` and `cjson.decode`, with the default settings of Redis. Strings are bytes, and need not be UTF-8.

use mlua::{Error, Lua, Result, Table, Value};

use super::{convert::number, frame::MAX_BYTES};

const MAX_DEPTH: usize = 1000;
/// Bytes with a short escape, and its letter.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (8, b'b'),
    (9, b't'),
    (10, b'n'),
    (12, b'f'),
    (13, b'r'),
];

pub(super) fn encode(lua: &Lua, arguments: &[Value]) -> Result<Value> {
    let [value] = arguments else {
        return Err(Error::runtime("bad argument #1 to 'encode' (expected 1 argument)"));
    };
    let mut encoder = Encoder { lua, out: Vec::new() };
    encoder.value(value, 1)?;
    lua.create_string(encoder.out).map(Value::String)
}

pub(super) fn decode(lua: &Lua, arguments: &[Value]) -> Result<Value> {
    let [value] = arguments else {
        return Err(Error::runtime("bad argument #1 to 'decode' (expected 1 argument)"));
    };
    let wrong_type = || Error::runtime(format!("bad argument #1 to 'decode' (string expected, got {})", value.type_name()));
    let text = lua.coerce_string(value.clone())?.ok_or_else(wrong_type)?.as_bytes();
    let mut decoder = Decoder {
        lua,
        rest: &text,
        length: text.len(),
    };
    let value = decoder.value(1)?;
    if decoder.peek().is_none() {
        Ok(value)
    } else {
        Err(decoder.expected("the end"))
    }
}

struct Encoder<'a> {
    lua: &'a Lua,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn push(&mut self, bytes: &[u8]) -> Result<()> {
        if self.out.len() + bytes.len() > MAX_BYTES {
            return Err(Error::MemoryError(String::new()));
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match value {
            Value::Nil | Value::LightUserData(_) => self.push(b"null"),
            Value::Boolean(value) => self.push(if *value { b"true" } else { b"false" }),
            Value::Number(number) if !number.is_finite() => Err(cannot_encode(value, "must not be NaN or Inf")),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Table(_) if depth > MAX_DEPTH => Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})"))),
            Value::Table(table) => self.table(table, depth + 1),
            // Lua and cjson both print 14 significant digits of a number.
            _ => self.push(
                &self
                    .lua
                    .coerce_string(value.clone())?
                    .ok_or_else(|| cannot_encode(value, "type not supported"))?
                    .as_bytes(),
            ),
        }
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
        if let Some(length) = array_length(table)? {
            for index in 1..=length {
                self.push(if index == 1 { b"[" } else { b"," })?;
                self.value(&table.raw_get(index)?, depth)?;
            }
            return self.push(b"]");
        }
        self.push(b"{")?;
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            let name = self.lua.coerce_string(key.clone())?;
            self.push(if index == 0 { b"" } else { b"," })?;
            self.string(
                &name
                    .ok_or_else(|| cannot_encode(&key, "table key must be a number or string"))?
                    .as_bytes(),
            )?;
            self.push(b":")?;
            self.value(&value, depth)?;
        }
        self.push(b"}")
    }
}

/// Returns the highest key if the table is not empty and all its keys are positive integers.
fn array_length(table: &Table) -> Result<Option<usize>> {
    let (mut length, mut count) = (0, 0);
    for pair in table.pairs::<Value, Value>() {
        let Some(index) = number(&pair?.0).filter(|index| *index >= 1.0 && index.fract() == 0.0) else {
            return Ok(None);
        };
        (length, count) = (length.max(index as usize), count + 1);
    }
    if length > 10 && length > 2 * count {
        return Err(Error::runtime("Cannot serialise table: excessively sparse array"));
    }
    Ok((length > 0).then_some(length))
}

fn cannot_encode(value: &Value, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {}: {reason}", value.type_name()))
}

struct Decoder<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    length: usize,
}

/// The error names what was found instead.
type Scanned<T> = std::result::Result<T, &'static str>;

enum Scalar {
    Null,
    Boolean(bool),
    Number(f64),
    String(Vec<u8>),
}

impl Decoder<'_> {
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    fn skip(&mut self, token: &[u8]) -> bool {
        self.peek();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn position(&self) -> usize {
        self.length - self.rest.len() + 1
    }

    fn expected(&mut self, what: &str) -> Error {
        self.peek();
        let start = self.position();
        let (found, position) = match self.scalar() {
            Ok(Scalar::Null) => ("T_NULL", start),
            Ok(Scalar::Boolean(_)) => ("T_BOOLEAN", start),
            Ok(Scalar::Number(_)) => ("T_NUMBER", start),
            Ok(Scalar::String(_)) => ("T_STRING", start),
            Err(found) => (found, self.position()),
        };
        mismatch(what, found, position)
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        if depth > MAX_DEPTH && matches!(self.peek(), Some(b'[' | b'{')) {
            return Err(Error::runtime(format!(
                "Found too many nested data structures ({depth}) at character {}",
                self.position()
            )));
        }
        if self.skip(b"[") {
            return self.table(b"]", "comma or array end", |decoder, table| {
                table.raw_push(decoder.value(depth + 1)?)
            });
        }
        if self.skip(b"{") {
            return self.table(b"}", "comma or object end", |decoder, table| {
                table.raw_set(decoder.key()?, decoder.value(depth + 1)?)
            });
        }
        match self.scalar().map_err(|found| mismatch("value", found, self.position()))? {
            Scalar::Null => Ok(Value::NULL),
            Scalar::Boolean(value) => Ok(Value::Boolean(value)),
            Scalar::Number(number) => Ok(Value::Number(number)),
            Scalar::String(text) => self.lua.create_string(text).map(Value::String),
        }
    }

    fn table(&mut self, end: &[u8], after_entry: &str, entry: impl Fn(&mut Self, &Table) -> Result<()>) -> Result<Value> {
        let table = self.lua.create_table()?;
        let mut ended = self.skip(end);
        while !ended {
            entry(self, &table)?;
            ended = self.skip(end);
            if !ended && !self.skip(b",") {
                return Err(self.expected(after_entry));
            }
        }
        Ok(Value::Table(table))
    }

    fn key(&mut self) -> Result<mlua::LuaString> {
        if !self.skip(b"\"") {
            return Err(self.expected("object key string"));
        }
        let key = self
            .string()
            .map_err(|found| mismatch("object key string", found, self.position()))?;
        if self.skip(b":") {
            self.lua.create_string(key)
        } else {
            Err(self.expected("colon"))
        }
    }

    fn scalar(&mut self) -> Scanned<Scalar> {
        match self.peek().ok_or("T_END")? {
            b'{' => Err("T_OBJ_BEGIN"),
            b'}' => Err("T_OBJ_END"),
            b'[' => Err("T_ARR_BEGIN"),
            b']' => Err("T_ARR_END"),
            b':' => Err("T_COLON"),
            b',' => Err("T_COMMA"),
            _ if self.skip(b"\"") => self.string().map(Scalar::String),
            _ if self.skip(b"null") => Ok(Scalar::Null),
            _ if self.skip(b"true") => Ok(Scalar::Boolean(true)),
            _ if self.skip(b"false") => Ok(Scalar::Boolean(false)),
            b'0'..=b'9' | b'-' | b'+' => self.number().ok_or("invalid number"),
            b'i' | b'I' | b'n' | b'N' => self.number().ok_or("invalid token"),
            _ => Err("invalid token"),
        }
    }

    fn number(&mut self) -> Option<Scalar> {
        let text = self
            .rest
            .split(|byte| !byte.is_ascii_alphanumeric() && !b"+-.".contains(byte))
            .next()?;
        let number = str::from_utf8(text).ok()?.parse().ok()?;
        self.rest = self.rest.get(text.len()..)?;
        Some(Scalar::Number(number))
    }

    /// Reads a string from after its opening quote.
    fn string(&mut self) -> Scanned<Vec<u8>> {
        let mut text = Vec::new();
        loop {
            self.rest = match self.rest {
                [] | [0, ..] => return Err("unexpected end of string"),
                [b'"', rest @ ..] => {
                    self.rest = rest;
                    return Ok(text);
                }
                [b'\\', b'u', ..] => {
                    let (character, rest) = unicode_escape(self.rest).ok_or("invalid unicode escape code")?;
                    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                    rest
                }
                [b'\\', letter, rest @ ..] => {
                    text.push(ESCAPES.iter().find(|(_, known)| known == letter).ok_or("invalid escape code")?.0);
                    rest
                }
                [byte, rest @ ..] => {
                    text.push(*byte);
                    rest
                }
            };
        }
    }
}

/// Decodes one `\uXXXX`, or two for a surrogate pair, and returns the remaining text.
fn unicode_escape(text: &[u8]) -> Option<(char, &[u8])> {
    let units = text.chunks_exact(6).map_while(|escape| {
        let mut digits = escape.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |unit: u16, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    });
    let character = char::decode_utf16(units).next()?.ok()?;
    Some((character, text.get(6 * character.len_utf16()..)?))
}

fn mismatch(expected: &str, found: &str, position: usize) -> Error {
    Error::runtime(format!("Expected {expected} but found {found} at character {position}"))
}
