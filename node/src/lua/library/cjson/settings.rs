//! The configuration functions of `cjson`. Each changes the settings whose arguments are not nil, and returns the current values.

use std::{cell::Cell, ops::RangeInclusive, rc::Rc};

use mlua::{Lua, MultiValue, Result, Table, Value};

use crate::lua::library::native::{Arguments, define};

/// Significant digits of a number, both by default and in Lua's `tostring`.
pub(super) const MAX_PRECISION: usize = 14;

/// The settings of one instance of `cjson`.
#[derive(Clone, Copy)]
pub(crate) struct JsonSettings {
    /// Whether a sparse array becomes an object instead of an error.
    pub(super) sparse_convert: bool,
    /// An array is sparse if its highest index exceeds both this multiple of its size and `sparse_safe`. 0 disables the check.
    pub(super) sparse_ratio: usize,
    pub(super) sparse_safe: usize,
    pub(super) encode_max_depth: usize,
    pub(super) decode_max_depth: usize,
    pub(super) precision: usize,
    /// Whether infinity and NaN are allowed. `None` encodes them as null.
    pub(super) encode_invalid_numbers: Option<bool>,
    pub(super) decode_invalid_numbers: bool,
    /// Has no effect.
    keep_buffer: bool,
}

impl Default for JsonSettings {
    fn default() -> Self {
        Self {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_max_depth: 1000,
            decode_max_depth: 1000,
            precision: MAX_PRECISION,
            encode_invalid_numbers: Some(false),
            decode_invalid_numbers: true,
            keep_buffer: true,
        }
    }
}

/// Applies one argument, and returns the value of its setting.
type Parameter = fn(&Arguments, &mut JsonSettings) -> Result<Value>;

const FUNCTIONS: [(&str, &[Parameter]); 7] = [
    (
        "encode_sparse_array",
        &[
            |call, json| switch(call, &mut json.sparse_convert),
            |call, json| integer(call, 2, 0..=i32::MAX, &mut json.sparse_ratio),
            |call, json| integer(call, 3, 0..=i32::MAX, &mut json.sparse_safe),
        ],
    ),
    (
        "encode_max_depth",
        &[|call, json| integer(call, 1, 1..=i32::MAX, &mut json.encode_max_depth)],
    ),
    (
        "decode_max_depth",
        &[|call, json| integer(call, 1, 1..=i32::MAX, &mut json.decode_max_depth)],
    ),
    (
        "encode_number_precision",
        &[|call, json| integer(call, 1, 1..=MAX_PRECISION as i32, &mut json.precision)],
    ),
    ("encode_keep_buffer", &[|call, json| switch(call, &mut json.keep_buffer)]),
    (
        "encode_invalid_numbers",
        &[|call, json| switch_or_null(call, &mut json.encode_invalid_numbers)],
    ),
    (
        "decode_invalid_numbers",
        &[|call, json| switch(call, &mut json.decode_invalid_numbers)],
    ),
];

pub(super) fn install(lua: &Lua, library: &Table, settings: &Rc<Cell<JsonSettings>>) -> Result<()> {
    for (name, parameters) in FUNCTIONS {
        let settings = Rc::clone(settings);
        define(lua, library, name, move |arguments| {
            if arguments.values.len() > parameters.len() {
                return Err(arguments.invalid(parameters.len() + 1, "found too many arguments"));
            }
            let mut changed = settings.get();
            let values: Result<MultiValue> = parameters.iter().map(|apply| apply(arguments, &mut changed)).collect();
            settings.set(changed);
            values
        })?;
    }
    Ok(())
}

fn integer(arguments: &Arguments, position: usize, range: RangeInclusive<i32>, setting: &mut usize) -> Result<Value> {
    let value = arguments.int_or(position, *setting as i32)?;
    if !range.contains(&value) {
        // Redis always names the first argument.
        return Err(arguments.invalid(1, &format!("expected integer between {} and {}", range.start(), range.end())));
    }
    *setting = value as usize;
    Ok(Value::Integer(value.into()))
}

fn switch(arguments: &Arguments, setting: &mut bool) -> Result<Value> {
    *setting = parse_switch(arguments)?.unwrap_or(*setting);
    Ok(Value::Boolean(*setting))
}

fn switch_or_null(arguments: &Arguments, setting: &mut Option<bool>) -> Result<Value> {
    *setting = match arguments.get(1) {
        Value::String(word) if word == "null" => None,
        _ => parse_switch(arguments)?.or(*setting),
    };
    setting.map_or_else(|| arguments.lua.pack("null"), |value| Ok(Value::Boolean(value)))
}

fn parse_switch(arguments: &Arguments) -> Result<Option<bool>> {
    match arguments.get(1) {
        Value::Nil => Ok(None),
        Value::Boolean(value) => Ok(Some(*value)),
        _ => match arguments.string(1)?.to_string_lossy().as_str() {
            "on" => Ok(Some(true)),
            "off" => Ok(Some(false)),
            other => Err(arguments.invalid(1, &format!("invalid option '{other}'"))),
        },
    }
}
