//! `cjson.decode`.

use mlua::{Error, Lua, Result, Table, Value};

use super::{encode::ESCAPES, settings::JsonSettings};
use crate::lua::library::native::{Arguments, MAX_NESTING};

pub(super) fn decode(arguments: &Arguments, settings: JsonSettings) -> Result<Value> {
    let text = arguments.string(1)?.as_bytes();
    if matches!(*text, [0, _, ..] | [_, 0, ..]) {
        return Err(Error::runtime("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder {
        lua: arguments.lua,
        settings,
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

struct Decoder<'a> {
    lua: &'a Lua,
    settings: JsonSettings,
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
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
        self.rest.first().copied().filter(|byte| *byte != 0)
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
        if depth > self.settings.decode_max_depth.min(MAX_NESTING) && matches!(self.peek(), Some(b'[' | b'{')) {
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
            b'0'..=b'9' | b'-' => self.number().ok_or("invalid number"),
            b'+' if self.settings.decode_invalid_numbers => self.number().ok_or("invalid number"),
            b'i' | b'I' | b'n' | b'N' => self.number().ok_or("invalid token"),
            _ => Err("invalid token"),
        }
    }

    /// Reads the longest prefix that C's `strtod` accepts.
    fn number(&mut self) -> Option<Scalar> {
        let unsigned = skip_sign(self.rest);
        let is_invalid = matches!(unsigned, [b'0', b'x' | b'X' | b'0'..=b'9', ..] | [b'i' | b'I' | b'n' | b'N', ..]);
        if is_invalid && !self.settings.decode_invalid_numbers {
            return None;
        }
        let rest = skip_numeral(unsigned, "e", u8::is_ascii_digit);
        let rest = skip_word(unsigned, "0x")
            .and_then(|digits| skip_numeral(digits, "p", u8::is_ascii_hexdigit))
            .or(rest);
        let rest = rest.or_else(|| ["infinity", "inf", "nan"].into_iter().find_map(|word| skip_word(unsigned, word)))?;
        let text = str::from_utf8(self.rest.get(..self.rest.len() - rest.len())?).ok()?;
        // Only Lua parses hexadecimal numbers.
        let number = text.parse().ok().or_else(|| self.lua.convert(text).ok())?;
        self.rest = rest;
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
                [b'\\'] => return Err("invalid escape code"),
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

fn skip_sign(text: &[u8]) -> &[u8] {
    if let [b'+' | b'-', rest @ ..] = text { rest } else { text }
}

fn skip_word<'a>(text: &'a [u8], word: &str) -> Option<&'a [u8]> {
    let (start, rest) = text.split_at_checked(word.len())?;
    start.eq_ignore_ascii_case(word.as_bytes()).then_some(rest)
}

/// Skips one digit or more.
fn skip_digits(text: &[u8], is_digit: fn(&u8) -> bool) -> Option<&[u8]> {
    let count = text.iter().take_while(|byte| is_digit(byte)).count();
    if count > 0 { text.get(count..) } else { None }
}

/// Skips digits with an optional point and exponent.
fn skip_numeral<'a>(text: &'a [u8], exponent: &str, is_digit: fn(&u8) -> bool) -> Option<&'a [u8]> {
    let rest = match skip_digits(text, is_digit) {
        Some([b'.', fraction @ ..]) => skip_digits(fraction, is_digit).unwrap_or(fraction),
        Some(rest) => rest,
        None => skip_digits(text.strip_prefix(b".")?, is_digit)?,
    };
    skip_word(rest, exponent)
        .and_then(|power| skip_digits(skip_sign(power), u8::is_ascii_digit))
        .or(Some(rest))
}

/// Decodes one `\uXXXX`, or two for a surrogate pair, and returns the remaining text.
fn unicode_escape(text: &[u8]) -> Option<(char, &[u8])> {
    let units = text.as_chunks::<6>().0.iter().map_while(|escape| {
        let mut digits = escape.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |unit: u16, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    });
    let character = char::decode_utf16(units).next()?.ok()?;
    Some((character, text.get(6 * character.len_utf16()..)?))
}

fn mismatch(expected: &str, found: &str, position: usize) -> Error {
    Error::runtime(format!("Expected {expected} but found {found} at character {position}"))
}
