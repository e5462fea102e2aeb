//! Runs one unit on the overlay: a command, a transaction or a script.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_redis::{
    collection::STEP_ELEMENTS,
    command::{self, Access, Handler, Server},
    escape::{DATABASES, record_prefix},
    keyspace::Error,
    number::parse_integer,
    reply::Reply,
    request,
};

use super::{
    flush::check_mode,
    job::{Call, Unit},
    keyspace::{Context, Continuation, Effect},
    outcome::{unknown_subcommand, wrong_arity},
    watches::Watch,
};
use crate::{
    app::Keys,
    limits::scheduler,
    lua::{Sandboxes, Script, ScriptError, sha1_hex},
    protocol::problem::Failure,
};

const MAX_SCRIPT_BYTES: usize = 256 << 10;
/// Ends a removal whose range other clients refill as fast as it proceeds.
const MAX_REMOVED_IN_STEPS: i64 = 1 << 30;

/// Parses the argument of SELECT.
pub(super) fn database(arguments: &[Bytes]) -> Result<u8, Reply> {
    let number = arguments.first().and_then(|number| parse_integer(number).ok());
    let number = number.ok_or_else(|| Reply::error("ERR value is not an integer or out of range"))?;
    u8::try_from(number)
        .ok()
        .filter(|number| *number < DATABASES)
        .ok_or_else(|| Reply::error("ERR DB index is out of range"))
}

/// Returns an upper bound of the bytes that escaping adds when an element is stored.
fn json_overhead(element: &[u8]) -> u64 {
    let overhead = |byte: &u8| match byte {
        ..b' ' => 5,
        b'"' | b'\\' | 0x80.. => 2,
        _ => 0,
    };
    element.iter().map(overhead).sum()
}

impl Context<'_> {
    /// Runs a command whose reply goes to the client. Fails only with [`Error::Aborted`].
    pub(super) fn call(&mut self, call: &Call) -> Result<Reply, Error> {
        let reply = self.dispatch(call)?;
        self.overlay.charge(reply.size() as u64)?;
        Ok(reply)
    }

    /// Like [`Context::call`], outside a transaction. Also returns the unit that must run next in its place: the rest of a long removal,
    /// or a read that has to wait. `removed` is the sum of the earlier steps.
    pub(super) fn call_alone(&mut self, call: &Call, removed: i64) -> Result<(Reply, Option<Unit>), Error> {
        if call.server().is_none() && removed < MAX_REMOVED_IN_STEPS {
            self.continuation = Continuation::Allowed;
        }
        let reply = self.call(call)?;
        let next = match reply {
            Reply::Integer(count) if self.continuation == Continuation::Requested => Some(Unit::Rest(call.clone(), removed + count)),
            _ if self.continuation == Continuation::Requested => Some(Unit::Rest(call.clone(), removed + STEP_ELEMENTS as i64)),
            Reply::NilArray if call.command.blocking(call.arguments()).is_some() => {
                let pinned = call.command.pinned(self, call.arguments())?;
                pinned.map(|arguments| Unit::Call(call.with_arguments(arguments)))
            }
            _ => None,
        };
        Ok((reply, next))
    }

    pub(super) fn exec(&mut self, calls: &[Call], watches: &[Watch]) -> Result<Reply, Error> {
        self.overlay.needs_leader |= !watches.is_empty();
        for watch in watches {
            if !self.overlay.revision(&watch.key)?.is_some_and(|revision| watch.is_intact(revision)) {
                return Ok(Reply::NilArray);
            }
        }
        calls.iter().map(|call| self.call(call)).collect::<Result<_, _>>().map(Reply::Array)
    }

    /// The round must not have written the keys.
    pub(super) fn watch(&mut self, keys: &[Bytes]) -> Result<Vec<Watch>, Error> {
        self.access = Access::Read;
        let watch = |key: &Bytes| {
            let key = self.key(key)?;
            let revision = self.overlay.revision(&key)?;
            let applied = (revision == Some(0)).then(|| self.state.app.watch_key(self.overlay.tenant.id, &key));
            Ok(self.state.watches.add(key, revision.unwrap_or(u64::MAX), applied))
        };
        keys.iter().map(watch).collect()
    }

    fn dispatch(&mut self, call: &Call) -> Result<Reply, Error> {
        let arguments = call.arguments();
        self.access = call.command.access(arguments);
        self.overlay.checkpoint()?;
        if matches!(self.access, Access::Write | Access::Modify) {
            self.overlay.charge(request::size(arguments) as u64)?;
        }
        let result = match call.command.handler {
            Handler::Data(run) => run(self, arguments),
            Handler::Server(Server::Select) => Ok(database(arguments).map(|number| self.database = number).err().unwrap_or(Reply::OK)),
            Handler::Server(Server::Unwatch) => Ok(Reply::OK),
            Handler::Server(Server::Info) => Ok(self.state.info.reply(self.overlay, &self.state.shared, arguments)?),
            Handler::Server(Server::FlushDb) => self.flush(arguments, self.database..self.database + 1),
            Handler::Server(Server::FlushAll) => self.flush(arguments, 0..DATABASES),
            Handler::Server(Server::Script) => self.script(arguments),
            Handler::Server(server @ (Server::Eval | Server::EvalSha)) => self.eval(server, arguments),
            Handler::Server(_) => Ok(Reply::error("ERR Command not allowed inside a transaction")),
        };
        if std::mem::take(&mut self.overlay.has_new_write) {
            self.draining.add_command(call);
        }
        if std::mem::take(&mut self.has_changed_collection) {
            self.draining.has_changed_collection = true;
            self.overlay
                .charge(arguments.iter().map(|argument| json_overhead(argument)).sum())?;
        }
        match result {
            Err(Error::Reply(text)) => Ok(Reply::error(text)),
            other => other,
        }
    }

    /// Flushes inside a transaction or a script, within their limit on changed keys.
    fn flush(&mut self, arguments: &[Bytes], databases: std::ops::Range<u8>) -> Result<Reply, Error> {
        if let Err(error) = check_mode(arguments) {
            return Ok(error);
        }
        for database in databases {
            let (prefix, mut after) = (record_prefix(database, b""), None);
            self.admit(Keys::Prefix(&prefix))?;
            loop {
                let page = self.overlay.scan(database, &prefix, after.as_deref(), usize::MAX)?;
                page.keys.keys().try_for_each(|key| self.overlay.delete(key).map(drop))?;
                let Some(last) = page.next else { break };
                after = Some(last);
            }
        }
        Ok(Reply::OK)
    }
}

/// Scripts.
impl Context<'_> {
    fn script(&mut self, arguments: &[Bytes]) -> Result<Reply, Error> {
        let Some((name, rest)) = arguments.split_first() else {
            return Ok(wrong_arity("script"));
        };
        Ok(match (name.to_ascii_lowercase().as_slice(), rest) {
            (b"load", [source]) => self.load_script(source)?,
            (b"exists", [_, ..]) => {
                let exists = |sha: &Bytes| Ok(Reply::Integer(self.find_script(sha)?.is_some().into()));
                Reply::Array(rest.iter().map(exists).collect::<Result<_, Error>>()?)
            }
            (b"flush", _) if check_mode(rest).is_err() => Reply::error("ERR SCRIPT FLUSH only support SYNC|ASYNC option"),
            (b"flush", _) => {
                self.access = Access::Write;
                self.admit(Keys::None)?;
                self.effects.push(Effect::FlushScripts);
                Reply::OK
            }
            (b"load", _) => wrong_arity("script|load"),
            (b"exists", _) => wrong_arity("script|exists"),
            _ => unknown_subcommand(name, "LOAD, EXISTS and FLUSH"),
        })
    }

    fn find_script(&mut self, sha: &[u8]) -> Result<Option<Arc<Script>>, Error> {
        self.overlay.checkpoint()?;
        let sha = String::from_utf8_lossy(sha).to_ascii_lowercase();
        let pending = self.effects.iter().rev().find_map(|effect| match effect {
            Effect::LoadScript(script, _) if script.sha == sha => Some(Some(Arc::clone(script))),
            Effect::FlushScripts => Some(None),
            _ => None,
        });
        Ok(pending.unwrap_or_else(|| self.state.scripts.get(&sha)))
    }

    fn load_script(&mut self, source: &Bytes) -> Result<Reply, Error> {
        let effects = self.effects.len();
        let script = self.compile_script(source)?;
        self.effects.truncate(effects);
        // Many connections load the same script when they start, and it needs its memory only once.
        let pending = self.effects.iter().rev().find_map(|effect| match effect {
            Effect::LoadScript(loaded, Some(_)) if loaded.sha == script.sha => Some(true),
            Effect::FlushScripts => Some(false),
            _ => None,
        });
        if !pending.unwrap_or_else(|| self.state.scripts.is_loaded(&script.sha)) {
            // Limits the scripts of one round, which cannot be evicted yet.
            self.overlay.charge(source.len() as u64)?;
            let Some(reservation) = self.state.scripts.reserve(&script, self.client) else {
                return Ok(Reply::error(
                    "OOM the tenant's share of the memory for scripts is too small for this one; use EVAL",
                ));
            };
            self.effects.push(Effect::LoadScript(Arc::clone(&script), Some(reservation)));
        }
        Ok(Reply::bulk(script.sha.clone()))
    }

    fn compile_script(&mut self, source: &Bytes) -> Result<Arc<Script>, Error> {
        if source.len() > MAX_SCRIPT_BYTES {
            return Err(Error::Reply(format!(
                "ERR the script may have at most {MAX_SCRIPT_BYTES} bytes; pass data as arguments"
            )));
        }
        let sha = sha1_hex(source);
        if let Some(known) = self.find_script(sha.as_bytes())?.filter(|known| known.source == source) {
            return Ok(known);
        }
        let script = Arc::new(Script {
            sha,
            source: source.clone(),
        });
        self.in_sandbox(|this, sandboxes, tenant| sandboxes.compile(tenant, &script, this.overlay.budget.deadline))?;
        self.effects.push(Effect::LoadScript(Arc::clone(&script), None));
        Ok(script)
    }

    fn eval(&mut self, command: Server, arguments: &[Bytes]) -> Result<Reply, Error> {
        let [script, count, rest @ ..] = arguments else {
            return Ok(wrong_arity("eval"));
        };
        let Ok(count) = usize::try_from(parse_integer(count)?) else {
            return Ok(Reply::error("ERR Number of keys can't be negative"));
        };
        let Some((keys, arguments)) = rest.split_at_checked(count) else {
            return Ok(Reply::error("ERR Number of keys can't be greater than number of args"));
        };
        let script = if command == Server::Eval {
            Some(self.compile_script(script)?)
        } else {
            self.find_script(script)?
        };
        let Some(script) = script else {
            return Ok(Reply::error("NOSCRIPT No matching script. Please use EVAL."));
        };
        let (database, deadline) = (self.database, self.overlay.budget.deadline);
        let access = if script.is_read_only() { Access::Read } else { Access::Modify };
        let mut abort = None;
        let reply = self.in_sandbox(|this, sandboxes, tenant| {
            sandboxes.run(tenant, &script, keys, arguments, deadline, &mut |words| {
                let reply = scheduler::back_in_process(|| this.call_from_script(words, access));
                reply.map_err(|error| abort = Some(error)).ok()
            })
        });
        self.database = database;
        abort.map_or(reply, Err)
    }

    fn call_from_script(&mut self, words: Vec<Bytes>, allowed: Access) -> Result<Reply, Error> {
        let call = match command::lookup(&words) {
            Ok(command) => Call { command, words },
            Err(text) if text.starts_with("ERR unknown") => return Ok(Reply::error("ERR Unknown Redis command called from script")),
            Err(_) => return Ok(Reply::error("ERR Wrong number of args calling Redis command from script")),
        };
        match call.server() {
            _ if allowed == Access::Read && matches!(call.command.access(call.arguments()), Access::Write | Access::Modify) => {
                Ok(Reply::error("ERR Write commands are not allowed from read-only scripts."))
            }
            None if matches!(call.command.name, "XREAD" | "XREADGROUP") && call.command.blocking(call.arguments()).is_some() => {
                let name = String::from_utf8_lossy(call.words.first().map_or(&[], Bytes::as_ref));
                Ok(Reply::error(format!(
                    "ERR {name} command is not allowed with BLOCK option from scripts"
                )))
            }
            None | Some(Server::Select | Server::Info | Server::FlushDb | Server::FlushAll) => self.dispatch(&call),
            Some(_) => Ok(Reply::error("ERR This Redis command is not allowed from script")),
        }
    }

    fn in_sandbox<T>(&mut self, run: impl FnOnce(&mut Self, &Sandboxes, u64) -> Result<T, ScriptError>) -> Result<T, Error> {
        let Some(sandboxes) = self.state.sandboxes.clone() else {
            return Err(Error::Reply(
                "ERR scripts are disabled; set spec.redis.scripts of the KvCluster, or --redis-scripts".to_owned(),
            ));
        };
        let tenant = self.overlay.tenant.permanent_id().0.into();
        let failure = match scheduler::in_other_process(|| run(self, &sandboxes, tenant)) {
            Ok(result) => return Ok(result),
            Err(ScriptError::Compile(Reply::Error(text))) => return Err(Error::Reply(String::from_utf8_lossy(&text).into_owned())),
            Err(ScriptError::Compile(_)) => return Err(Error::Reply("ERR Error compiling script".to_owned())),
            // The caller has the failure of the command.
            Err(ScriptError::Aborted) => return Err(Error::new("a command of the script has failed")),
            Err(ScriptError::Busy) => Failure::new(Code::Overloaded, "the member is running too many scripts; try again"),
            Err(ScriptError::Failed(reason)) => Failure::new(Code::InvalidBody, reason),
        };
        Err(failure.into())
    }
}
