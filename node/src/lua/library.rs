//! The native functions of a script's environment. `environment.lua` assembles it.
//!
//! `redis.call` is native because a tail call to a Lua function would lose the line that an error reply names.

use std::{
    hash::{BuildHasher, RandomState},
    time::Instant,
};

use kvfleet_redis::reply::Reply;
use mlua::{Error, Function, Lua, Result, Table, Value, Variadic};

use super::{cjson, convert, frame::Kind, parent, script::sha1_hex};

pub(super) const CHUNK_NAME: &str = "@user_script";

type Native = fn(&Lua, &[Value]) -> Result<Value>;

/// Returns the globals of all scripts, and the function that runs one.
pub(super) fn install(lua: &Lua) -> Result<(Table, Function)> {
    let functions: [(&str, Native); 7] = [
        ("call", call),
        ("pcall", |lua, arguments| convert::to_lua(lua, &execute(arguments))),
        ("sha1hex", sha1hex),
        ("encode", cjson::encode),
        ("decode", cjson::decode),
        ("line", |lua, _| lua.pack(line(lua))),
        ("seed", |lua, _| lua.pack(RandomState::new().hash_one(Instant::now()) >> 33)),
    ];
    // The first use reads the kernel's random numbers, which the filter denies.
    let _ = RandomState::new();
    let native = lua.create_table()?;
    for (name, function) in functions {
        let positioned = move |lua: &Lua, arguments: Variadic<Value>| match function(lua, &arguments) {
            Err(Error::RuntimeError(message)) => Err(Error::runtime(format!("user_script:{}: {message}", line(lua)))),
            result => result,
        };
        native.raw_set(name, lua.create_function(positioned)?)?;
    }
    native.raw_set("error_value", lua.create_function(error_value)?)?;
    native.raw_set("null", Value::NULL)?;
    lua.load(include_str!("environment.lua")).set_name("@environment").call(native)
}

fn execute(arguments: &[Value]) -> Reply {
    if arguments.is_empty() {
        return Reply::error("ERR Please specify at least one argument for this redis lib call");
    }
    let Some(command) = convert::to_command(arguments).unwrap_or_else(|error| parent::exit(&error)) else {
        return Reply::error("ERR Lua redis lib command arguments must be strings or integers");
    };
    parent::send(Kind::Call, &command);
    parent::receive().1
}

fn call(lua: &Lua, arguments: &[Value]) -> Result<Value> {
    match execute(arguments) {
        Reply::Error(message) => Err(Error::external(String::from_utf8_lossy(&message).into_owned())),
        reply => convert::to_lua(lua, &reply),
    }
}

fn sha1hex(lua: &Lua, arguments: &[Value]) -> Result<Value> {
    let [value] = arguments else {
        return Err(Error::external("ERR wrong number of arguments"));
    };
    let text = lua.coerce_string(value.clone())?;
    lua.pack(text.map_or_else(|| sha1_hex(b""), |text| sha1_hex(&text.as_bytes())))
}

/// Returns the line that the script is running, or 1 if tail calls have replaced all its frames.
fn line(lua: &Lua) -> usize {
    let line_at = |level| {
        lua.inspect_stack(level, |frame| {
            frame
                .current_line()
                .filter(|_| frame.source().source.as_deref() == Some(CHUNK_NAME))
        })
    };
    (1..16).map_while(line_at).flatten().next().unwrap_or(1)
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
        Error::ExternalError(message) => convert::to_lua(lua, &Reply::error(message.to_string())),
        Error::RuntimeError(message) => lua.pack(message.as_str()),
        other => parent::exit(other),
    }
}
