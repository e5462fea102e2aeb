//! Sorts a connection's commands into units for the executor, and runs those that concern the connection itself.

use std::io;

use bytes::Bytes;
use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_redis::{
    command::{self, Server},
    keyspace::Error,
    reply::{Protocol, Reply},
    request,
};
use tokio::time::Instant;

use super::{MAX_COMMAND_BYTES, ReplyMode, Session, Standing, Transaction};
use crate::redis::advice;
use crate::redis::clients::CommandName;
use crate::redis::connection::login::{AUTH_TIMEOUT, Greeting, NO_AUTH, NO_AUTH_HELLO, delay_refusal};
use crate::redis::executor::{flush::check_mode, unit::select};
use crate::redis::job::{Call, Unit};
use crate::redis::outcome::{Outcome, error_reply, failed, rejected};
use crate::redis::slow_log;
use crate::redis::watches::Watch;

fn needs_executor(server: Server, call: &Call) -> bool {
    use Server::{Acl, Command, Config, Eval, EvalRo, EvalSha, EvalShaRo, Info, Script};
    match server {
        Script => call.subcommand().0 != "KILL",
        _ => matches!(server, Eval | EvalSha | EvalRo | EvalShaRo | Info | Command | Config | Acl),
    }
}

impl Session<'_> {
    pub(super) async fn accept(&mut self, words: Vec<Bytes>) -> io::Result<()> {
        let is_exec = words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"exec"));
        let is_tracked = self.next_is_tracked(&words);
        let call = match command::lookup(&words) {
            Ok(command) => Call {
                command,
                words,
                is_tracked,
            },
            Err(text) if is_exec => {
                let text = format!("EXECABORT Transaction discarded because of: {}", text.trim_start_matches("ERR "));
                return Box::pin(self.refuse("EXEC", Ok(Reply::error(text)))).await;
            }
            Err(text) => {
                advice::log_omission(self.principal.claimed_name(), &words);
                return Box::pin(self.refuse("OTHER", Ok(Reply::error(text)))).await;
            }
        };

        let name = call.command.name;
        let server = call.server();
        if let Some(refusal) = self.refusal(&call) {
            return Box::pin(self.refuse(name, refusal)).await;
        }
        self.count_call(&call);
        self.meter_key(&call);

        // An arm either yields the reply at once, or passes the command on and returns.
        let reply = match (server, &mut self.transaction) {
            (Some(Server::Multi), Some(_)) => Reply::error("ERR MULTI calls can not be nested"),
            (Some(Server::Watch), Some(_)) => Reply::error("ERR WATCH inside MULTI is not allowed"),
            (Some(Server::Exec | Server::Discard), None) => Reply::error(format!("ERR {name} without MULTI")),
            (Some(Server::Multi), None) => {
                self.transaction = Some(Transaction::default());
                Reply::OK
            }
            (
                Some(Server::Exec),
                Some(Transaction {
                    calls, has_error: false, ..
                }),
            ) => {
                self.pending
                    .push_back(Unit::Exec(std::mem::take(calls), std::mem::take(&mut self.watches)));
                self.transaction = None;
                return Ok(());
            }
            (Some(Server::Exec | Server::Discard), Some(_)) | (Some(Server::Unwatch), None) => {
                self.transaction = None;
                self.watches = Vec::new();
                if is_exec {
                    Reply::error("EXECABORT Transaction discarded because of previous errors.")
                } else {
                    Reply::OK
                }
            }
            (_, Some(transaction)) if !matches!(server, Some(Server::Quit | Server::Reset)) => {
                transaction.bytes += request::size(&call.words);
                transaction.calls.push(call);
                Reply::status("QUEUED")
            }

            (None, _) if name == "PING" && call.arguments().len() < 2 => {
                let pong = match (self.is_only_subscribed(), call.arguments().first().cloned()) {
                    (true, text) => Reply::Array(vec![Reply::bulk("pong"), Reply::Bulk(text.unwrap_or_default())]),
                    (false, text) => text.map_or(Reply::status("PONG"), Reply::Bulk),
                };
                if self.client.connection.inbox.has_opened() {
                    return Box::pin(self.pong_after_invalidations(pong)).await;
                }
                if self.subscriptions.is_some() && self.pending.is_empty() {
                    return Box::pin(self.pong(pong)).await;
                }
                pong
            }

            // It affects only the commands after it, so a pipeline of cached reads stays one job.
            (Some(Server::Client), _) if call.subcommand().0 == "CACHING" => {
                let outcome = self.set_caching(call.subcommand().1).or_else(rejected);
                self.reply(name, outcome);
                return Ok(());
            }

            // A deletion with more keys than one write may have runs like a flush.
            (None, _)
                if matches!(name, "DEL" | "UNLINK")
                    && let Standing::Admitted(tenant) = &self.standing
                    && call.arguments().len() as u64 > tenant.config.limits.max_batch_operations =>
            {
                self.pending.push_back(Unit::Flush(call));
                return Ok(());
            }
            (Some(Server::FlushDb | Server::FlushAll), _) if let Err(error) = check_mode(call.arguments()) => error,
            (Some(Server::FlushDb | Server::FlushAll), _) => {
                self.pending.push_back(Unit::Flush(call));
                return Ok(());
            }

            (Some(server), _) if !needs_executor(server, &call) => return Box::pin(self.control(server, call)).await,
            _ => {
                self.pending.push_back(Unit::Call(call));
                return Ok(());
            }
        };

        self.reply(name, Ok(reply));
        Ok(())
    }

    /// Has the executor confirm the leader, and pass on every change that was acknowledged before the PING. It is a job of its own,
    /// because the invalidations of a job's reads follow all of its replies.
    async fn pong_after_invalidations(&mut self, pong: Reply) -> io::Result<()> {
        self.run_pending().await?;
        self.pending.push_back(Unit::Confirm("PING", pong));
        self.run_pending().await
    }

    /// The executor counts a queued command when it runs.
    fn count_call(&mut self, call: &Call) {
        self.last_command = Some(CommandName {
            command: call.command,
            subcommand: call.command.subcommand(call.arguments()),
        });
        if self.transaction.is_none() || matches!(call.server(), Some(Server::Exec | Server::Discard)) {
            self.executor.shared.statistics.add_call(call.command);
        }
    }

    /// In RESP2, a client could not tell other replies from messages.
    fn is_only_subscribed(&self) -> bool {
        self.subscribed() > 0 && self.wire.output.protocol == Protocol::Resp2
    }

    /// Returns the reason why the state of the connection does not allow a command.
    fn refusal(&self, call: &Call) -> Option<Outcome> {
        use Server::{
            Auth, Client, Discard, Exec, Hello, PSubscribe, PUnsubscribe, Quit, Reset, SSubscribe, SUnsubscribe, Subscribe, Unsubscribe,
        };
        let name = call.command.name;
        let server = call.server();
        let is_login = matches!(server, Some(Auth | Hello));
        let is_subscription = matches!(
            server,
            Some(Subscribe | Unsubscribe | PSubscribe | PUnsubscribe | SSubscribe | SUnsubscribe)
        );
        let text = match (&self.standing, &self.transaction) {
            _ if matches!(server, Some(Quit | Reset)) => return None,
            (Standing::Denied(problem, _), _) if !is_login => return Some(Err(problem.clone())),
            (Standing::LoggedOut(_), _) if !is_login => NO_AUTH.to_owned(),
            (_, Some(_)) if is_login || is_subscription || server == Some(Client) => {
                "ERR Command not allowed inside a transaction".to_owned()
            }
            (_, Some(queued))
                if !matches!(server, Some(Exec | Discard)) && queued.bytes + request::size(&call.words) > MAX_COMMAND_BYTES =>
            {
                format!("ERR a transaction may have at most {MAX_COMMAND_BYTES} bytes; split it into several")
            }
            _ if self.is_only_subscribed() && !is_subscription && name != "PING" => format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
                call.command.full_name(call.command.subcommand(call.arguments()))
            ),
            _ => return None,
        };
        Some(Ok(Reply::error(text)))
    }

    /// Refuses a command, and with it the transaction that it belongs to.
    async fn refuse(&mut self, name: &'static str, outcome: Outcome) -> io::Result<()> {
        match name {
            "EXEC" => {
                self.transaction = None;
                self.watches = Vec::new();
            }
            // If the credential is accepted again, the commands that follow must not run on their own.
            "MULTI" if let Err(problem) = &outcome => {
                self.run_pending().await?;
                return self.close_with(&error_reply(problem));
            }
            _ => {}
        }
        self.transaction.iter_mut().for_each(|transaction| transaction.has_error = true);
        self.reply(name, outcome);
        if let Standing::Denied(_, since) | Standing::LoggedOut(since) = self.standing {
            self.peer.activity.refusal_waits();
            delay_refusal(&self.peer.throttle).await;
            self.run_pending().await?;
            if since.elapsed() >= AUTH_TIMEOUT || !self.peer.activity.begin_request() {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
        }
        Ok(())
    }

    /// Runs a command that changes the connection, after those before it.
    async fn control(&mut self, server: Server, call: Call) -> io::Result<()> {
        self.run_pending().await?;
        let name = call.command.name;
        let arguments = call.arguments();
        if server == Server::Hello {
            // It may change the protocol.
            self.send_confirmations().await?;
        }
        let outcome = match server {
            Server::Quit => {
                self.end_subscriptions().await?;
                return self.close_with(&Reply::OK);
            }
            Server::Subscribe | Server::PSubscribe | Server::SSubscribe => return self.subscribe(&call).await,
            Server::Unsubscribe | Server::PUnsubscribe | Server::SUnsubscribe => return self.unsubscribe(&call).await,
            Server::Auth | Server::Hello => match self.greet(&call).await {
                Err(failure) => {
                    delay_refusal(&self.peer.throttle).await;
                    return self.refuse(name, failed(failure)).await;
                }
                Ok(reply) => Ok(reply),
            },
            Server::Select => select(&mut self.database, arguments).or_else(rejected),
            Server::Client => self.client(&call).await.or_else(rejected),
            Server::SlowLog => self.slow_log(&call).await.or_else(rejected),
            Server::Script => self.kill_script().await.or_else(failed),
            Server::Wait => self.wait_for_replicas(arguments).await?,
            Server::Reset => {
                self.end_subscriptions().await?;
                self.transaction = None;
                self.watches = Vec::new();
                self.disable_tracking();
                self.database = 0;
                self.name = Bytes::new();
                self.wire.output.protocol = Protocol::Resp2;
                self.reply_mode = ReplyMode::On;
                self.standing = Standing::LoggedOut(match self.standing {
                    Standing::Admitted(_) => Instant::now(),
                    Standing::Denied(_, since) | Standing::LoggedOut(since) => since,
                });
                Ok(Reply::status("RESET"))
            }
            _ => return self.watch(call).await,
        };
        self.update_registration();
        self.reply(name, outcome);
        Ok(())
    }

    /// Runs beside the executor, which slow commands may occupy.
    async fn slow_log(&mut self, call: &Call) -> Result<Reply, Error> {
        let admission = self
            .app
            .admit_part(&self.principal, slow_log::action(), self.app.deadline(None)?)
            .await?;
        slow_log::run(self.app, &admission, call)
    }

    async fn watch(&mut self, call: Call) -> io::Result<()> {
        let before = self.watches.len();
        self.pending.push_back(Unit::Call(call));
        self.run_pending().await?;
        // A client that has pipelined its transaction has not seen the error yet.
        if self.watches.len() == before {
            self.watches.push(Watch::failed());
        }
        Ok(())
    }

    async fn greet(&mut self, call: &Call) -> Result<Reply, Failure> {
        let greeting = match Greeting::parse(call) {
            Ok(greeting) => greeting,
            Err(error) => return Ok(error),
        };
        match greeting.password {
            Some(password) => self.renew(password).await?,
            None if matches!(self.standing, Standing::LoggedOut(_)) => return Ok(Reply::error(NO_AUTH_HELLO)),
            None => {}
        }
        self.standing = Standing::Admitted(self.admit().await?);
        self.peer.throttle.on_served();
        if call.server() == Some(Server::Auth) {
            return Ok(Reply::OK);
        }
        let protocol = greeting.protocol.unwrap_or(self.wire.output.protocol);
        self.wire.output.protocol = protocol;
        self.name = greeting.name.unwrap_or_else(|| self.name.clone());
        let fields = [
            ("server", Reply::bulk("redis")),
            // redis-py and Jedis cache only from this version on. INFO reports 7.0 (docs/internals/adr/0074).
            ("version", Reply::bulk("7.4.0")),
            ("proto", Reply::Integer(if protocol == Protocol::Resp3 { 3 } else { 2 })),
            ("id", Reply::Integer(self.client.connection.id.cast_signed())),
            ("mode", Reply::bulk("standalone")),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ];
        Ok(Reply::Map(fields.map(|(name, value)| (Reply::bulk(name), value)).into()))
    }
}
