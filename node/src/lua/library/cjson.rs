//! The `cjson` library. Strings are bytes, and need not be UTF-8.

mod decode;
mod encode;
pub(super) mod settings;

use std::{cell::Cell, rc::Rc};

use mlua::{Lua, Result, Table, Value};

use self::settings::JsonSettings;
use super::native::{Arguments, define};

type Codec = fn(&Arguments, JsonSettings) -> Result<Value>;

pub(super) fn library(lua: &Lua, settings: &Rc<Cell<JsonSettings>>) -> Result<Table> {
    let library = lua.create_table_from([("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    library.raw_set("null", Value::NULL)?;
    let codecs: [(_, Codec); 2] = [("encode", encode::encode), ("decode", decode::decode)];
    for (name, codec) in codecs {
        let settings = Rc::clone(settings);
        define(lua, &library, name, move |arguments| match arguments.values {
            [_] => codec(arguments, settings.get()),
            _ => Err(arguments.invalid(1, "expected 1 argument")),
        })?;
    }
    settings::install(lua, &library, settings)?;
    define(lua, &library, "new", |arguments| self::library(arguments.lua, &Rc::default()))?;
    Ok(library)
}
