//! The child's main loop: compiles, caches and runs scripts.

use std::{collections::BTreeMap, convert::Infallible, process::ExitCode};

use bytes::Bytes;
use kvfleet_redis::reply::Reply;
use mlua::{Error, Function, Lua, LuaOptions, Result, StdLib, Table, Value, chunk::ChunkMode};

use super::{
    confinement, convert,
    frame::Kind,
    library::{self, CHUNK_NAME},
    parent, shebang,
};

const HEAP_BYTES: usize = 16 << 20;
/// The part of the heap that compiled scripts may keep. Garbage of earlier scripts may take as much again.
const CACHE_BYTES: usize = 1 << 20;
/// Each cached script takes one of the 8,000 references that Rust can hold.
const CACHE_SCRIPTS: usize = 256;

/// Serves the member on standard input and output until it closes them. Call it before any thread starts.
pub fn run_child() -> ExitCode {
    let Err(error) = Interpreter::new().and_then(Interpreter::serve);
    parent::exit(&error)
}

struct Interpreter {
    lua: Lua,
    environment: Table,
    run: Function,
    compiled: BTreeMap<Bytes, Function>,
}

impl Interpreter {
    fn new() -> Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let (environment, run) = library::install(&lua)?;
        // Lua's parser does not protect the chunk's name from the garbage collector.
        lua.set_named_registry_value(CHUNK_NAME, true)?;
        lua.set_memory_limit(HEAP_BYTES)?;
        Ok(Self {
            lua,
            environment,
            run,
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
            Ok(script) => {
                self.compiled.insert(sha.clone(), script);
                Ok(Reply::Nil)
            }
            Err(Error::SyntaxError { message, .. }) => Ok(Reply::error(format!("ERR Error compiling script (new function): {message}"))),
            Err(error) => Err(error),
        }
    }

    fn run(&self, script: &Function, sha: &[u8], keys: &Reply, arguments: &Reply) -> Result<Reply> {
        let lua = &self.lua;
        match self
            .run
            .call((script, convert::to_lua(lua, keys)?, convert::to_lua(lua, arguments)?))?
        {
            (true, value) => convert::to_reply(&value),
            (false, Value::Table(error)) => {
                let (message, line): (mlua::BString, usize) = (error.raw_get(1)?, error.raw_get(2)?);
                Ok(Reply::Error(
                    [
                        &message,
                        b" script: ".as_slice(),
                        sha,
                        format!(", on {CHUNK_NAME}:{line}.").as_bytes(),
                    ]
                    .concat()
                    .into(),
                ))
            }
            // Lua bypasses the error handler when it has no heap or stack left.
            (false, _) => Err(Error::MemoryError(String::new())),
        }
    }

    /// Frees the heap for the next script. Lua 5.1 does not collect garbage when an allocation fails.
    fn trim(&mut self) -> Result<()> {
        if self.compiled.len() > CACHE_SCRIPTS {
            self.compiled.clear();
        }
        if self.lua.used_memory() > 2 * CACHE_BYTES {
            self.lua.gc_collect()?;
            if self.lua.used_memory() > CACHE_BYTES {
                self.compiled.clear();
                // Each cycle halves Lua's string table and its concatenation buffer.
                (0..5).try_for_each(|_| self.lua.gc_collect())?;
            }
        }
        Ok(())
    }
}
