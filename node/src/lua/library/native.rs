//! Native functions that check their arguments and report errors as Lua's C functions do.

use mlua::{Error, IntoLuaMulti, Lua, LuaString, Result, Table, Value, Variadic};

use crate::{lua::convert, lua::size::max_bytes};

/// Limit of the results of one call. Rust can hold 8,000 references in all.
pub(super) const MAX_RESULTS: usize = 7900;
/// Limit of the nesting that a codec follows. Each level takes stack and up to four references.
pub(super) const MAX_NESTING: usize = 1500;
/// Starts the errors for an invalid table key, which have no position.
pub(super) const INVALID_KEY: &str = "table index is";

/// Adds a function to a library. A `RuntimeError` gets the caller's position, and an `ExternalError` is an error reply.
pub(super) fn define<R: IntoLuaMulti>(
    lua: &Lua,
    library: &Table,
    name: &str,
    body: impl Fn(&Arguments) -> Result<R> + 'static,
) -> Result<()> {
    let function = lua.create_function(move |lua, values: Variadic<Value>| {
        body(&Arguments { lua, values: &values }).map_err(|error| positioned(lua, error))
    })?;
    library.raw_set(name, function)
}

fn positioned(lua: &Lua, error: Error) -> Error {
    let caller = lua.inspect_stack(1, |frame| Some(format!("{}:{}", frame.source().short_src?, frame.current_line()?)));
    match (error, caller.flatten()) {
        (Error::RuntimeError(message), Some(caller)) if !message.starts_with(INVALID_KEY) => Error::runtime(format!("{caller}: {message}")),
        (error, _) => error,
    }
}

/// The arguments of a call. Positions start at 1.
pub(super) struct Arguments<'a> {
    pub(super) lua: &'a Lua,
    pub(super) values: &'a [Value],
}

impl Arguments<'_> {
    pub(super) fn get(&self, position: usize) -> &Value {
        self.values.get(position.wrapping_sub(1)).unwrap_or(&Value::Nil)
    }

    pub(super) fn as_number(&self, position: usize) -> Result<Option<f64>> {
        let value = self.get(position);
        convert::number(value).map_or_else(|| self.lua.coerce_number(value.clone()), |number| Ok(Some(number)))
    }

    pub(super) fn number(&self, position: usize) -> Result<f64> {
        self.as_number(position)?.ok_or_else(|| self.wrong_type(position, "number"))
    }

    /// Reads a C `int`: the low 32 bits of the whole part.
    pub(super) fn int(&self, position: usize) -> Result<i32> {
        Ok(truncate(self.number(position)?) as i32)
    }

    pub(super) fn int_or(&self, position: usize, default: i32) -> Result<i32> {
        if self.get(position).is_nil() {
            Ok(default)
        } else {
            self.int(position)
        }
    }

    pub(super) fn string(&self, position: usize) -> Result<LuaString> {
        self.lua
            .coerce_string(self.get(position).clone())?
            .ok_or_else(|| self.wrong_type(position, "string"))
    }

    pub(super) fn wrong_type(&self, position: usize, expected: &str) -> Error {
        let found = if position > self.values.len() {
            "no value"
        } else {
            type_name(self.get(position))
        };
        self.invalid(position, &format!("{expected} expected, got {found}"))
    }

    pub(super) fn invalid(&self, position: usize, reason: &str) -> Error {
        let message = self.lua.inspect_stack(0, |frame| {
            let names = frame.names();
            let name = names.name.as_deref().unwrap_or("?");
            match (names.name_what, position) {
                (Some("method"), 1) => format!("calling '{name}' on bad self ({reason})"),
                (Some("method"), 2..) => format!("bad argument #{} to '{name}' ({reason})", position - 1),
                _ => format!("bad argument #{position} to '{name}' ({reason})"),
            }
        });
        Error::runtime(message.as_deref().unwrap_or(reason))
    }
}

/// Returns the result of Lua's `type`.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// Converts to an integer as C does on amd64, where a number out of range becomes the lowest integer.
pub(super) fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// Appends to the output of an encoder, which the limit of Lua's heap does not cover.
pub(super) fn append(out: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
    if out.len() + bytes.len() > max_bytes() {
        return Err(Error::MemoryError(String::new()));
    }
    out.extend_from_slice(bytes);
    Ok(())
}
