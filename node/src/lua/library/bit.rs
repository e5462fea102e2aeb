//! The `bit` library: operations on signed 32-bit integers, as in Lua BitOp.

use mlua::{Lua, Result, Table};

use super::native::{Arguments, define};

type Unary = fn(i32) -> i32;
type Binary = fn(i32, i32) -> i32;
type Shift = fn(i32, u32) -> i32;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    let unary: [(_, Unary); 3] = [("tobit", |word| word), ("bnot", |word| !word), ("bswap", i32::swap_bytes)];
    for (name, operation) in unary {
        define(lua, &library, name, move |arguments| word(arguments, 1).map(operation))?;
    }
    let binary: [(_, Binary); 3] = [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    for (name, operation) in binary {
        define(lua, &library, name, move |arguments| {
            // The order decides which of several invalid arguments the error names.
            let mut others = (2..=arguments.values.len()).rev();
            others.try_fold(word(arguments, 1)?, |result, position| {
                Ok(operation(result, word(arguments, position)?))
            })
        })?;
    }
    let shifts: [(_, Shift); 5] = [
        ("lshift", i32::wrapping_shl),
        ("rshift", |word, count| word.cast_unsigned().wrapping_shr(count).cast_signed()),
        ("arshift", i32::wrapping_shr),
        ("rol", i32::rotate_left),
        ("ror", i32::rotate_right),
    ];
    for (name, operation) in shifts {
        define(lua, &library, name, move |arguments| {
            Ok(operation(word(arguments, 1)?, word(arguments, 2)?.cast_unsigned()))
        })?;
    }
    define(lua, &library, "tohex", to_hex)?;
    Ok(library)
}

/// Rounds to the nearest integer, modulo 2³². Adding 1.5 × 2⁵² moves that integer to the low bits of the double.
fn word(arguments: &Arguments, position: usize) -> Result<i32> {
    Ok((arguments.number(position)? + (3_u64 << 51) as f64).to_bits() as i32)
}

fn to_hex(arguments: &Arguments) -> Result<String> {
    let mut digits = format!("{:08x}", word(arguments, 1)?);
    let width = if arguments.values.len() < 2 { 8 } else { word(arguments, 2)? };
    if width < 0 {
        digits.make_ascii_uppercase();
    }
    Ok(digits.split_off(8_usize.saturating_sub(width.unsigned_abs() as usize)))
}
