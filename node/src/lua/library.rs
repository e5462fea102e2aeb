//! The native functions of a script's environment. `environment.lua` assembles it.

mod bit;
pub(super) mod bytecode;
mod cjson;
mod cmsgpack;
mod fenv;
mod native;
mod random;
mod redis;
pub(super) mod state;
mod structs;

use std::rc::Rc;

use kvfleet_redis::reply::{Protocol, Reply};
use mlua::{Error, Function, Lua, Result, Table, Value};

use self::state::ScriptState;
use super::{convert, parent, script::CHUNK_NAME};

const ENVIRONMENT_CHUNK_NAME: &str = "@environment";

/// Returns the globals of all scripts, and the function that runs one.
pub(super) fn install(lua: &Lua, state: &Rc<ScriptState>) -> Result<(Table, Function)> {
    let internal = lua.create_table()?;
    internal.raw_set("error_value", lua.create_function(error_value)?)?;
    internal.raw_set("location", lua.create_function(|lua, ()| Ok(location(lua)))?)?;
    let shared = Rc::clone(state);
    let wait_for_replies = move |_: &Lua, ()| {
        shared.result_lines.replace(None);
        Ok(())
    };
    internal.raw_set("wait_for_replies", lua.create_function(wait_for_replies)?)?;
    random::install(lua, &lua.globals().raw_get("math")?, state)?;
    let globals = lua.create_table_from([
        ("bit", bit::library(lua)?),
        ("cjson", cjson::library(lua, &state.json)?),
        ("cmsgpack", cmsgpack::library(lua)?),
        ("redis", redis::library(lua, &internal, state)?),
        ("struct", structs::library(lua)?),
    ])?;
    let chunk = lua.load(include_str!("environment.lua")).set_name(ENVIRONMENT_CHUNK_NAME);
    let (environment, run): (Table, Function) = chunk.call((&globals, internal))?;
    fenv::install(lua, &globals, environment.clone())?;
    Ok((environment, run))
}

/// Returns the line and the chunk name of the script's innermost frame, and whether a tail call has replaced a frame inside it.
/// Without such a frame, the line is 1.
fn location(lua: &Lua) -> (usize, String, bool) {
    let mut after_tail_call = false;
    let location_at = |level| {
        lua.inspect_stack(level, |frame| {
            let source = frame.source();
            after_tail_call |= source.what == "tail";
            Some((
                frame.current_line()?,
                source.source.filter(|name| name != ENVIRONMENT_CHUNK_NAME)?.into_owned(),
            ))
        })
    };
    let (line, chunk) = (1..16)
        .map_while(location_at)
        .flatten()
        .next()
        .unwrap_or_else(|| (1, CHUNK_NAME.to_owned()));
    (line, chunk, after_tail_call)
}

/// Converts a caught error to what Redis raises: a table for an error reply, and a string for another error of a native function.
/// Exits if the heap is exhausted.
fn error_value(lua: &Lua, caught: Value) -> Result<Value> {
    let mut error = match &caught {
        Value::Error(error) => error.as_ref(),
        Value::String(message) if message == "not enough memory" => parent::exit(&Error::MemoryError(String::new())),
        _ => return Ok(caught),
    };
    while let Error::CallbackError { cause, .. } = error {
        error = cause;
    }
    match error {
        Error::ExternalError(message) => convert::to_lua(lua, &Reply::error(message.to_string()), Protocol::Resp2),
        Error::RuntimeError(message) => lua.pack(message.as_str()),
        Error::StackError => lua.pack("stack overflow"),
        other => parent::exit(other),
    }
}
