//! Runs one unit on the overlay: a command, a transaction or a script.

use std::time::Instant;

use bytes::Bytes;
use kvfleet_node_core::app::{Keys, admit_blocking};
use kvfleet_redis::{
    collection::STEP_ELEMENTS,
    command::{self, Access, Handler, Server},
    escape::{DATABASES, record_prefix},
    keyspace::Error,
    reply::Reply,
    request,
};

use super::{
    flush::check_mode,
    keyspace::{Context, Continuation, ReadTracking, lookup_key},
    replication::ReplicaWait,
};
use crate::redis::job::{Call, Unit};
use crate::redis::slow_log;
use crate::redis::watches::Watch;

/// Ends a removal whose range other clients refill as fast as it proceeds.
const MAX_REMOVED_IN_STEPS: i64 = 1 << 30;

/// Runs SELECT.
pub(crate) fn select(database: &mut u8, arguments: &[Bytes]) -> Result<Reply, Error> {
    *database = command::parse_database(arguments.first().ok_or_else(Error::syntax)?)?;
    Ok(Reply::OK)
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
    pub(crate) fn call(&mut self, call: &Call) -> Result<Reply, Error> {
        let database = self.database;
        self.tracking = if call.is_tracked { ReadTracking::Paused } else { ReadTracking::Off };
        let result = self.dispatch(call);
        let time = std::mem::take(&mut self.command_time);
        self.client.timing.add_command(time, || call.label(database));

        let reply = result?;
        self.overlay.charge(reply.size() as u64)?;
        Ok(reply)
    }

    /// Like [`Context::call`], outside a transaction. Also returns the unit that must run next in its place: the rest of a long removal,
    /// or a read that has to wait. `removed` is the sum of the earlier steps.
    pub(crate) fn call_alone(&mut self, call: &Call, removed: i64) -> Result<(Reply, Option<Unit>), Error> {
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

    pub(crate) fn exec(&mut self, calls: &[Call], watches: &[Watch]) -> Result<Reply, Error> {
        self.overlay.needs_leader |= !watches.is_empty();
        for watch in watches {
            if !self.overlay.revision(&watch.key)?.is_some_and(|revision| watch.is_intact(revision)) {
                return Ok(Reply::NilArray);
            }
        }
        calls.iter().for_each(|call| self.overlay.counts.add_call(call.command));
        calls.iter().map(|call| self.call(call)).collect::<Result<_, _>>().map(Reply::Array)
    }

    /// The round must not have written the keys.
    pub(crate) fn watch(&mut self, keys: &[Bytes]) -> Result<Vec<Watch>, Error> {
        self.access = Access::Read;
        let watch = |key: &Bytes| {
            let key = self.key(key)?;
            let revision = self.overlay.revision(&key)?;
            let applied = (revision == Some(0)).then(|| self.state.app.views().watch_key(self.overlay.tenant.id, &key));
            Ok(self.state.watches.lock().add(key, revision.unwrap_or(u64::MAX), applied))
        };
        keys.iter().map(watch).collect()
    }

    pub(crate) fn dispatch(&mut self, call: &Call) -> Result<Reply, Error> {
        let arguments = call.arguments();
        self.access = call.command.access(arguments);
        self.overlay.budget.spend(call.words.len())?;
        // The arguments of other writes may stay in the overlay.
        if matches!(self.access, Access::Write | Access::Modify) && !matches!(call.command.name, "DEL" | "UNLINK") {
            self.overlay.charge(request::size(arguments) as u64)?;
        }
        self.begin_command(call);
        self.begin_tracking(call);
        let started = Instant::now();
        let result = match call.command.handler {
            Handler::Data(run) => run(self, arguments),
            Handler::Server(server) => self.run_server_command(server, call),
        };
        self.command_time = started.elapsed();
        self.end_tracking(call, &result);
        self.state.shared.statistics.add_time(call.command, self.command_time);
        if let Ok(reply) = &result {
            self.count_lookups(call, reply);
        }
        self.end_command()?;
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

    fn run_server_command(&mut self, server: Server, call: &Call) -> Result<Reply, Error> {
        let arguments = call.arguments();
        match server {
            Server::Select => select(&mut self.database, arguments),
            Server::Unwatch => Ok(Reply::OK),
            Server::Info => {
                let port = self.client.connection.addresses.map_or(0, |addresses| addresses.local.port());
                let mut info = self.state.info.lock();
                Ok(info.reply(&self.state.app, self.overlay, &self.state.shared, self.principal, port, arguments)?)
            }
            Server::Command => command::describe(self, arguments),
            Server::Config => self.config(call),
            Server::Acl if call.subcommand().0 == "WHOAMI" => Ok(Reply::bulk(self.client.connection.state.lock().user.clone())),
            Server::Acl => Ok(command::help("ACL")),
            Server::SlowLog => {
                let admission = admit_blocking(&self.overlay.view, self.principal, &slow_log::action())?;
                slow_log::run(&self.state.app, &admission, call)
            }
            // A transaction does not wait.
            Server::Wait => Ok(Reply::count(ReplicaWait::parse(&self.state.app, arguments)?.count())),
            Server::FlushDb => self.flush(arguments, self.database..self.database + 1),
            Server::FlushAll => self.flush(arguments, 0..DATABASES),
            Server::Script => self.script(call),
            Server::Eval | Server::EvalSha | Server::EvalRo | Server::EvalShaRo => self.eval(server, arguments),
            _ => Ok(Reply::error("ERR Command not allowed inside a transaction")),
        }
    }

    /// Counts the keys of a finished read as hits or misses.
    fn count_lookups(&mut self, call: &Call, reply: &Reply) {
        match (call.command.name, reply) {
            ("GET" | "GETEX" | "GETDEL" | "GETSET", Reply::Nil) => self.overlay.counts.misses += 1,
            ("GET" | "GETEX" | "GETDEL" | "GETSET", _) => self.overlay.counts.hits += 1,
            // A blocked XREAD runs many times.
            ("MEMORY", _) | ("XREAD", Reply::NilArray) => {}
            _ if call.command.access(call.arguments()) == Access::Read => {
                for key in call.command.find_keys(&call.words).into_iter().flatten() {
                    match self.overlay.has_found(&lookup_key(self.database, key)) {
                        Some(true) => self.overlay.counts.hits += 1,
                        Some(false) => self.overlay.counts.misses += 1,
                        None => {}
                    }
                }
            }
            _ => {}
        }
    }

    /// Flushes inside a transaction or a script, within their limit on changed keys.
    fn flush(&mut self, arguments: &[Bytes], databases: std::ops::Range<u8>) -> Result<Reply, Error> {
        if let Err(error) = check_mode(arguments) {
            return Ok(error);
        }
        for database in databases {
            let prefix = record_prefix(database, b"");
            let mut after = None;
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
