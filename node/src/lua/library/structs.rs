//! The `struct` library: binary records, with the sizes and the default byte order of C on amd64.

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use super::native::{Arguments, MAX_RESULTS, append, define, truncate};

const MAX_INTEGER_BYTES: usize = 32;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    define(lua, &library, "pack", pack)?;
    define(lua, &library, "unpack", unpack)?;
    define(lua, &library, "size", size)?;
    Ok(library)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Double,
    Padding,
    /// A string of the field's size. With size 0, its length is variable.
    Characters,
    ZeroTerminated,
    /// An option that only changes later fields.
    Setting,
    Unknown(u8),
}

struct Field {
    kind: Kind,
    size: usize,
    /// The bytes before the field that align it.
    gap: usize,
}

struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    max_alignment: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Self {
        Self {
            rest: text,
            is_big_endian: false,
            max_alignment: 1,
        }
    }

    /// Parses the field that follows `offset` bytes of data.
    fn next_field(&mut self, offset: usize) -> Result<Option<Field>> {
        let Some(&option @ 1..) = self.rest.split_off_first() else {
            return Ok(None);
        };
        let integer = if option.is_ascii_lowercase() {
            Kind::Signed
        } else {
            Kind::Unsigned
        };
        let (kind, size) = match option {
            b'b' | b'B' => (integer, 1),
            b'h' | b'H' => (integer, 2),
            b'l' | b'L' | b'T' => (integer, 8),
            b'i' | b'I' => match self.count_or(4)? {
                size @ ..=MAX_INTEGER_BYTES => (integer, size),
                size => {
                    return Err(Error::runtime(format!(
                        "integral size {size} is larger than limit of {MAX_INTEGER_BYTES}"
                    )));
                }
            },
            b'f' => (Kind::Float, 4),
            b'd' => (Kind::Double, 8),
            b'x' => (Kind::Padding, 1),
            b'c' => (Kind::Characters, self.count_or(1)?),
            b's' => (Kind::ZeroTerminated, 0),
            _ => (self.apply_setting(option)?, 0),
        };
        let alignment = if kind == Kind::Characters {
            1
        } else {
            size.clamp(1, self.max_alignment)
        };
        // A remainder would differ from Redis for sizes that are not a power of two.
        let mask = alignment - 1;
        Ok(Some(Field {
            kind,
            size,
            gap: (alignment - (offset & mask)) & mask,
        }))
    }

    fn apply_setting(&mut self, option: u8) -> Result<Kind> {
        match option {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => match self.count_or(8)? {
                alignment if alignment.is_power_of_two() => self.max_alignment = alignment,
                alignment => return Err(Error::runtime(format!("alignment {alignment} is not a power of 2"))),
            },
            _ => return Ok(Kind::Unknown(option)),
        }
        Ok(Kind::Setting)
    }

    fn count_or(&mut self, default: usize) -> Result<usize> {
        let length = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let Some(digits @ [_, ..]) = self.rest.split_off(..length) else {
            return Ok(default);
        };
        let count = String::from_utf8_lossy(digits).parse::<i32>();
        count
            .map(|count| count as usize)
            .map_err(|_| Error::runtime("integral size overflow"))
    }

    fn write_word(&self, word: u64, size: usize, out: &mut Vec<u8>) -> Result<()> {
        let mut bytes = word.to_le_bytes().to_vec();
        bytes.resize(size, 0);
        if self.is_big_endian {
            bytes.reverse();
        }
        append(out, &bytes)
    }

    fn read_word(&self, bytes: &[u8]) -> u64 {
        let shift_in = |word: u64, byte: &u8| word << 8 | u64::from(*byte);
        if self.is_big_endian {
            bytes.iter().fold(0, shift_in)
        } else {
            bytes.iter().rfold(0, shift_in)
        }
    }
}

fn pack(arguments: &Arguments) -> Result<LuaString> {
    let text = arguments.string(1)?.as_bytes();
    let mut format = Format::new(&text);
    let mut out = Vec::new();
    let mut position = 1;
    while let Some(Field { kind, size, gap }) = format.next_field(out.len())? {
        append(&mut out, &vec![0; gap])?;
        position += usize::from(!matches!(kind, Kind::Padding | Kind::Setting));
        match kind {
            Kind::Padding | Kind::Setting => {}
            Kind::Unknown(option) => return Err(unknown_option(arguments, option)),
            // Redis reports a missing value as nil.
            Kind::Characters | Kind::ZeroTerminated if arguments.get(position).is_nil() => {
                return Err(arguments.invalid(position, "string expected, got nil"));
            }
            _ if arguments.get(position).is_nil() => return Err(arguments.invalid(position, "number expected, got nil")),
            Kind::Signed | Kind::Unsigned => format.write_word(to_word(arguments.number(position)?), size, &mut out)?,
            Kind::Float => format.write_word((arguments.number(position)? as f32).to_bits().into(), size, &mut out)?,
            Kind::Double => format.write_word(arguments.number(position)?.to_bits(), size, &mut out)?,
            Kind::Characters | Kind::ZeroTerminated => {
                let string = arguments.string(position)?.as_bytes();
                let bytes = string.get(..if size == 0 { string.len() } else { size });
                // Redis names the next argument.
                append(&mut out, bytes.ok_or_else(|| arguments.invalid(position + 1, "string too short"))?)?;
            }
        }
        if matches!(kind, Kind::Padding | Kind::ZeroTerminated) {
            append(&mut out, &[0])?;
        }
    }
    arguments.lua.create_string(out)
}

fn unpack(arguments: &Arguments) -> Result<MultiValue> {
    let lua = arguments.lua;
    let text = arguments.string(1)?.as_bytes();
    let data = arguments.string(2)?.as_bytes();
    let start = if arguments.get(3).is_nil() {
        1
    } else {
        truncate(arguments.number(3)?) as usize
    };
    let mut offset = start
        .checked_sub(1)
        .ok_or_else(|| arguments.invalid(3, "offset must be 1 or greater"))?;

    let too_short = || arguments.invalid(2, "data string too short");
    let mut format = Format::new(&text);
    let mut results = MultiValue::new();
    while let Some(Field { kind, mut size, gap }) = format.next_field(offset)? {
        offset = offset.saturating_add(gap);
        let rest = data.get(offset..).ok_or_else(too_short)?;
        // The format `c0` removes the previous result, and uses it as its length.
        if kind == Kind::Characters && size == 0 {
            let previous = lua.coerce_number(results.pop_back().unwrap_or_default())?;
            size = to_word(previous.ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))?) as usize;
        }
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        offset += size;

        results.push_back(match kind {
            Kind::Signed => Value::Number(extend_sign(format.read_word(bytes), size) as f64),
            Kind::Unsigned => Value::Number(format.read_word(bytes) as f64),
            Kind::Float => Value::Number(f32::from_bits(format.read_word(bytes) as u32).into()),
            Kind::Double => Value::Number(f64::from_bits(format.read_word(bytes))),
            Kind::Characters => Value::String(lua.create_string(bytes)?),
            Kind::ZeroTerminated => {
                let string = std::ffi::CStr::from_bytes_until_nul(rest).map_err(|_| Error::runtime("unfinished string in data"))?;
                offset += string.count_bytes() + 1;
                Value::String(lua.create_string(string.to_bytes())?)
            }
            Kind::Padding | Kind::Setting => continue,
            Kind::Unknown(option) => return Err(unknown_option(arguments, option)),
        });
        if results.len() > MAX_RESULTS {
            return Err(Error::runtime("stack overflow (too many results)"));
        }
    }

    results.push_back(Value::Integer((offset + 1) as i64));
    Ok(results)
}

fn size(arguments: &Arguments) -> Result<usize> {
    let text = arguments.string(1)?.as_bytes();
    let mut format = Format::new(&text);
    let mut total = 0;
    while let Some(Field { kind, size, gap }) = format.next_field(total)? {
        match kind {
            Kind::ZeroTerminated => return Err(arguments.invalid(1, "option 's' has no fixed size")),
            Kind::Characters if size == 0 => return Err(arguments.invalid(1, "option 'c0' has no fixed size")),
            Kind::Unknown(option) if !option.is_ascii_alphanumeric() => return Err(unknown_option(arguments, option)),
            _ => total += gap + size,
        }
    }
    Ok(total)
}

/// Converts a signed or an unsigned number as C does on amd64.
fn to_word(number: f64) -> u64 {
    if number >= u64::MAX as f64 {
        0
    } else if number >= 0.0 {
        number as u64
    } else {
        truncate(number).cast_unsigned()
    }
}

/// As in Redis, the position of the sign wraps around for more than eight bytes.
fn extend_sign(word: u64, size: usize) -> i64 {
    let high_bits = u64::MAX << ((8 * size + 63) % 64);
    (if word & high_bits == 0 { word } else { word | high_bits }).cast_signed()
}

fn unknown_option(arguments: &Arguments, option: u8) -> Error {
    arguments.invalid(1, &format!("invalid format option '{}'", char::from(option)))
}
