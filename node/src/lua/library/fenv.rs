//! `getfenv` and `setfenv` for a script's own functions. The interpreter's globals and the functions that use them are out of reach.

use mlua::{Error, Function, Lua, Result, Table, Value};

use super::native::{Arguments, define};

/// `environment` is what scripts see as `_G`.
pub(super) fn install(lua: &Lua, globals: &Table, environment: Table) -> Result<()> {
    define(lua, globals, "getfenv", move |arguments| {
        Ok(script_environment(arguments.lua, &target(arguments)?).unwrap_or_else(|| environment.clone()))
    })?;
    define(lua, globals, "setfenv", |arguments| {
        let table = arguments.get(2).as_table().ok_or_else(|| arguments.wrong_type(2, "table"))?;
        if arguments.get(1).is_nil() {
            return Err(arguments.wrong_type(1, "number"));
        }
        let function = target(arguments)?;
        if script_environment(arguments.lua, &function).is_none() {
            return Err(Error::runtime("'setfenv' cannot change environment of given object"));
        }
        function.set_environment(table.clone())?;
        Ok(function)
    })
}

/// Returns `None` unless a script created the function.
fn script_environment(lua: &Lua, function: &Function) -> Option<Table> {
    function.environment().filter(|environment| *environment != lua.globals())
}

/// Resolves the first argument: a function, or a level of the call stack.
fn target(arguments: &Arguments) -> Result<Function> {
    if let Value::Function(function) = arguments.get(1) {
        return Ok(function.clone());
    }
    let level = usize::try_from(arguments.int_or(1, 1)?).map_err(|_| arguments.invalid(1, "level must be non-negative"))?;
    let function = arguments
        .lua
        .inspect_stack(level, |frame| (frame.source().what != "tail").then(|| frame.function()));
    function
        .ok_or_else(|| arguments.invalid(1, "invalid level"))?
        .ok_or_else(|| Error::runtime(format!("no function environment for tail call at level {level}")))
}
