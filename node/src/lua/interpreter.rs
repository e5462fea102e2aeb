//! The child's main loop: compiles, caches and runs scripts.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    process::ExitCode,
    rc::Rc,
};

use bytes::Bytes;
use kvfleet_redis::reply::{Protocol, Reply};
use mlua::{Error, Function, Lua, LuaOptions, RegistryKey, Result, StdLib, Table, Value, chunk::ChunkMode};

use super::{
    collector, confinement, convert,
    frame::Kind,
    library::{self, bytecode, state::ScriptState},
    parent,
    script::{CHUNK_NAME, error_reply},
    shebang, size,
};

/// The part of the heap that compiled scripts may keep. Garbage of earlier scripts may take as much again.
const CACHE_BYTES: usize = 1 << 20;
const CACHE_SCRIPTS: usize = 256;

/// Serves the member on standard input and output until it closes them. Call it before any thread starts.
pub fn run_child() -> ExitCode {
    size::inherit();
    let Err(error) = Interpreter::new().and_then(Interpreter::serve);
    parent::exit(&error)
}

struct Interpreter {
    lua: Lua,
    environment: Table,
    run: Function,
    state: Rc<ScriptState>,
    compiled: BTreeMap<Bytes, CompiledScript>,
}

struct CompiledScript {
    /// A `Function` would take one of the 8,000 references that Rust can hold, which native functions need for their arguments.
    function: RegistryKey,
    /// Whether the script may pass more arguments to a command than a native function can take.
    uses_unpack: bool,
    result_lines: Option<Rc<BTreeSet<usize>>>,
}

impl Interpreter {
    fn new() -> Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let state = Rc::new(ScriptState::new());
        let (environment, run) = library::install(&lua, &state)?;
        collector::reset(&lua)?;
        // Lua's parser does not protect the chunk's name from the garbage collector.
        lua.set_named_registry_value(CHUNK_NAME, true)?;
        lua.set_memory_limit(size::max_bytes())?;
        Ok(Self {
            lua,
            environment,
            run,
            state,
            compiled: BTreeMap::new(),
        })
    }

    fn serve(mut self) -> Result<Infallible> {
        confinement::confine()
            .map_err(|error| Error::runtime(format!("scripts need a seccomp filter, which this member cannot install: {error}")))?;
        loop {
            let (kind, Reply::Array(fields)) = parent::receive() else { break };
            match (kind, fields.as_slice()) {
                (Kind::Ping, []) => parent::send(Kind::Result, &Reply::Nil),
                (Kind::Compile, [Reply::Bulk(sha), Reply::Bulk(source)]) => parent::send(Kind::Result, &self.compile(sha, source)?),
                (Kind::Run, [Reply::Bulk(sha), keys, arguments]) => match self.compiled.get(sha) {
                    Some(script) => {
                        let reply = self.run(script, sha, keys, arguments)?;
                        self.trim()?;
                        parent::send(Kind::Result, &reply);
                    }
                    None => parent::send(Kind::NotCompiled, &Reply::Nil),
                },
                _ => break,
            }
        }
        Err(Error::runtime("the script's process received an unexpected message"))
    }

    fn compile(&mut self, sha: &Bytes, source: &[u8]) -> Result<Reply> {
        let source = match shebang::parse(source) {
            Ok(parsed) => parsed.code,
            Err(error) => return Ok(error),
        };
        self.trim()?;
        let chunk = self.lua.load(source).set_name(CHUNK_NAME).set_mode(ChunkMode::Text);
        match chunk.set_environment(self.environment.clone()).into_function() {
            Ok(function) => {
                let script = CompiledScript {
                    result_lines: bytecode::result_lines(&function).map(Rc::new),
                    function: self.lua.create_registry_value(function)?,
                    uses_unpack: source.windows(6).any(|word| word == b"unpack"),
                };
                self.compiled.insert(sha.clone(), script);
                Ok(Reply::Nil)
            }
            Err(Error::SyntaxError { message, .. }) => Ok(Reply::error(format!("ERR Error compiling script (new function): {message}"))),
            Err(error) => Err(error),
        }
    }

    fn run(&self, script: &CompiledScript, sha: &[u8], keys: &Reply, arguments: &Reply) -> Result<Reply> {
        let lua = &self.lua;
        self.state.reset();
        self.state.result_lines.replace(script.result_lines.clone());
        let keys = convert::to_lua(lua, keys, Protocol::Resp2)?;
        let arguments = convert::to_lua(lua, arguments, Protocol::Resp2)?;
        match self.run.call((&script.function, keys, arguments, script.uses_unpack))? {
            (true, value) => convert::to_reply(&value, self.state.protocol.get()),
            (false, Value::Table(error)) => {
                let message: mlua::BString = error.raw_get(1)?;
                let location: mlua::BString = error.raw_get(2)?;
                Ok(error_reply(&message, sha, &location))
            }
            // Lua bypasses the error handler when it has no heap or stack left.
            (false, _) => Err(Error::MemoryError(String::new())),
        }
    }

    fn clear_cache(&mut self) {
        self.compiled.clear();
        self.lua.expire_registry_values();
    }

    /// Frees the heap for the next script. Lua 5.1 does not collect garbage when an allocation fails.
    fn trim(&mut self) -> Result<()> {
        collector::reset(&self.lua)?;
        if self.compiled.len() > CACHE_SCRIPTS {
            self.clear_cache();
        }
        if self.lua.used_memory() > 2 * CACHE_BYTES {
            self.lua.gc_collect()?;
            if self.lua.used_memory() > CACHE_BYTES {
                self.clear_cache();
                // Each cycle halves Lua's string table and its concatenation buffer.
                (0..5).try_for_each(|_| self.lua.gc_collect())?;
            }
        }
        Ok(())
    }
}
