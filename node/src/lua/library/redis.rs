//! The functions of `redis` that can fail. They are native, because a tail call to a Lua function loses the line that an error names.

use std::rc::Rc;

use kvfleet_redis::reply::{Protocol, Reply};
use mlua::{Error, Lua, Result, Table, Value};

use super::{
    native::{Arguments, define, truncate},
    state::ScriptState,
};
use crate::{lua::convert, lua::frame::Kind, lua::parent, lua::script::sha1_hex};

/// Returns the library. Adds `pcall_list` to `internal`: `redis.pcall` for a table of arguments and their count. A function that
/// raises the error reply also passes the stack level of its caller.
pub(super) fn library(lua: &Lua, internal: &Table, state: &Rc<ScriptState>) -> Result<Table> {
    let library = lua.create_table()?;
    let shared = Rc::clone(state);
    define(lua, &library, "call", move |arguments| {
        match execute(arguments.values.iter().cloned().map(Ok), statement_line(arguments.lua, &shared, 1)) {
            Reply::Error(message) => Err(Error::external(String::from_utf8_lossy(&message).into_owned())),
            reply => convert::to_lua(arguments.lua, &reply, shared.protocol.get()),
        }
    })?;
    let shared = Rc::clone(state);
    define(lua, &library, "pcall", move |arguments| {
        convert::to_lua(
            arguments.lua,
            &execute(arguments.values.iter().cloned().map(Ok), None),
            shared.protocol.get(),
        )
    })?;
    let shared = Rc::clone(state);
    let pcall_list = move |lua: &Lua, (list, count, caller): (Table, usize, Option<usize>)| {
        let line = caller.and_then(|level| statement_line(lua, &shared, level));
        let reply = execute((0..count).map(|index| list.raw_get(index + 1)), line);
        convert::to_lua(lua, &reply, shared.protocol.get())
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

/// Returns the line that the function at a level of the stack is running, if that line discards the results of its calls.
fn statement_line(lua: &Lua, state: &ScriptState, level: usize) -> Option<usize> {
    let line = lua.inspect_stack(level, |frame| frame.current_line())??;
    (!state.result_lines.borrow().as_ref()?.contains(&line)).then_some(line)
}

/// Returns nil for a statement without waiting. If its command fails, the member ends the script there.
fn execute(arguments: impl ExactSizeIterator<Item = Result<Value>>, statement_line: Option<usize>) -> Reply {
    if arguments.len() == 0 {
        return Reply::error("ERR Please specify at least one argument for this redis lib call");
    }
    let Some(mut words) = convert::to_command(arguments).unwrap_or_else(|error| parent::exit(&error)) else {
        return Reply::error("ERR Lua redis lib command arguments must be strings or integers");
    };
    if let Some(line) = statement_line {
        words.push(Reply::count(line));
        parent::send(Kind::Statement, &Reply::Array(words));
        return Reply::Nil;
    }
    parent::send(Kind::Call, &Reply::Array(words));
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
