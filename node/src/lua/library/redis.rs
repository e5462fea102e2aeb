//! The functions of `redis` that can fail. They are native, because a tail call to a Lua function loses the line that an error names.

use std::rc::Rc;

use kvfleet_redis::reply::{Protocol, Reply};
use mlua::{Error, Lua, Result, Table, Value};

use super::{
    native::{Arguments, define, truncate},
    state::ScriptState,
};
use crate::{lua::convert, lua::frame::Kind, lua::parent, lua::script::sha1_hex};

/// Returns the library. Adds `pcall_list` to `internal`: `redis.pcall` for a table of arguments and their count.
pub(super) fn library(lua: &Lua, internal: &Table, state: &Rc<ScriptState>) -> Result<Table> {
    let library = lua.create_table()?;
    let shared = Rc::clone(state);
    define(lua, &library, "call", move |arguments| {
        match execute(arguments.values.iter().cloned().map(Ok)) {
            Reply::Error(message) => Err(Error::external(String::from_utf8_lossy(&message).into_owned())),
            reply => convert::to_lua(arguments.lua, &reply, shared.protocol.get()),
        }
    })?;
    let shared = Rc::clone(state);
    define(lua, &library, "pcall", move |arguments| {
        convert::to_lua(
            arguments.lua,
            &execute(arguments.values.iter().cloned().map(Ok)),
            shared.protocol.get(),
        )
    })?;
    let shared = Rc::clone(state);
    let pcall_list = move |lua: &Lua, (list, count): (Table, usize)| {
        convert::to_lua(
            lua,
            &execute((0..count).map(|index| list.raw_get(index + 1))),
            shared.protocol.get(),
        )
    };
    internal.raw_set("pcall_list", lua.create_function(pcall_list)?)?;
    let shared = Rc::clone(state);
    define(lua, &library, "setresp", move |arguments| {
        protocol(arguments).map(|protocol| shared.protocol.set(protocol))
    })?;
    define(lua, &library, "set_repl", set_repl)?;
    define(lua, &library, "sha1hex", sha1hex)?;
    define(lua, &library, "log", log)?;
    Ok(library)
}

fn execute(arguments: impl ExactSizeIterator<Item = Result<Value>>) -> Reply {
    if arguments.len() == 0 {
        return Reply::error("ERR Please specify at least one argument for this redis lib call");
    }
    let Some(command) = convert::to_command(arguments).unwrap_or_else(|error| parent::exit(&error)) else {
        return Reply::error("ERR Lua redis lib command arguments must be strings or integers");
    };
    parent::send(Kind::Call, &command);
    parent::receive().1
}

fn protocol(arguments: &Arguments) -> Result<Protocol> {
    match arguments.as_number(1)?.map(truncate) {
        _ if arguments.values.len() != 1 => Err(Error::external("ERR redis.setresp() requires one argument.")),
        Some(2) => Ok(Protocol::Resp2),
        Some(3) => Ok(Protocol::Resp3),
        _ => Err(Error::external("ERR RESP version must be 2 or 3.")),
    }
}

/// Only checks its argument: every write is replicated.
fn set_repl(arguments: &Arguments) -> Result<()> {
    match arguments.as_number(1)?.map(truncate) {
        // The text is that of Redis, although the function takes one argument.
        _ if arguments.values.len() != 1 => Err(Error::external("ERR redis.set_repl() requires two arguments.")),
        None | Some(0..=3) => Ok(()),
        _ => Err(Error::external(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
    }
}

fn sha1hex(arguments: &Arguments) -> Result<String> {
    let [value] = arguments.values else {
        return Err(Error::external("ERR wrong number of arguments"));
    };
    let text = arguments.lua.coerce_string(value.clone())?;
    Ok(text.map_or_else(|| sha1_hex(b""), |text| sha1_hex(&text.as_bytes())))
}

/// Discards the message: tenants cannot read the member's log, and must not fill it.
fn log(arguments: &Arguments) -> Result<()> {
    match arguments.as_number(1)?.map(truncate) {
        _ if arguments.values.len() < 2 => Err(Error::external("ERR redis.log() requires two arguments or more.")),
        None => Err(Error::external("ERR First argument must be a number (log level).")),
        Some(0..=3) => Ok(()),
        Some(_) => Err(Error::external("ERR Invalid debug level.")),
    }
}
