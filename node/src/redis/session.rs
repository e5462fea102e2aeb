//! An authenticated connection on the leader. It collects the commands that have arrived, has the executor run them, and sends the
//! replies in order.

mod commands;
mod subscribe;
mod subscriptions;

use std::{
    collections::VecDeque,
    io,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt,
    future::{BoxFuture, Fuse, FusedFuture},
};
use kvfleet_api::{Code, Problem};
use kvfleet_redis::{reply::Reply, value::Type};
use tokio::{sync::oneshot, time::Instant};

use self::subscriptions::Subscriptions;
use super::{
    blocked::RECHECK_INTERVAL,
    job::{Blocked, Call, Job, Queued, Unit},
    keyspace::checked_key,
    login::{AUTH_TIMEOUT, MAX_LOGIN_BYTES, Password},
    outcome::{Outcome, error_reply, failed, out_of_memory},
    overlay::type_of,
    port::{Origin, RedisPort, TenantHandle},
    watches::Watch,
    wire::Wire,
};
use crate::{
    app::{self, Action, App, Keys, Principal, ReadOptions, SELF_ALIAS, TenantMemory, UNTRACKED_BYTES, Verb},
    ingress::Caller,
    limits::{fair_share::Share, rate::RateScope},
    net::connections::{ConnectionActivity, RefusalThrottle},
    protocol::problem::Failure,
    state::Tenant,
};

/// Limit on a command, and on the commands of a transaction together.
const MAX_COMMAND_BYTES: usize = 16 << 20;
const MAX_PENDING_UNITS: usize = 1_024;
/// An unfinished large command holds the tenant's memory, so its bytes must keep arriving.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A pause after which a pipeline counts as complete.
const PIPELINE_IDLE: Duration = Duration::from_millis(200);
/// Time limit for rejecting the rest of a pipeline after its tenant has left.
const PIPELINE_DRAIN: Duration = Duration::from_secs(2);

/// The parts of a connection that the server provides.
pub(super) struct Peer<'a> {
    pub(super) origin: Origin,
    pub(super) activity: &'a ConnectionActivity,
    pub(super) throttle: RefusalThrottle,
    /// Resolves when the member stops leading or shuts down, or the tenant leaves the shard.
    pub(super) ended: Fuse<BoxFuture<'static, ()>>,
}

/// The state of a connection's credential.
enum Standing {
    Admitted(Arc<Tenant>),
    /// With the start of the denials.
    Denied(Arc<Problem>, Instant),
    /// Since a RESET at this time.
    LoggedOut(Instant),
}

/// The commands between MULTI and EXEC.
#[derive(Default)]
struct Transaction {
    calls: Vec<Call>,
    bytes: usize,
    has_error: bool,
}

pub(super) struct Session<'a> {
    port: &'a RedisPort,
    app: &'a App,
    wire: &'a mut Wire,
    peer: Peer<'a>,
    executor: Arc<TenantHandle>,
    principal: Principal,
    password: Password,
    standing: Standing,
    id: u64,
    name: Bytes,
    database: u8,
    pending: VecDeque<Unit>,
    /// The number of commands in the last input that had any, and in the current one. A pipeline may span several.
    commands: (usize, usize),
    transaction: Option<Transaction>,
    watches: Vec<Watch>,
    /// Set while the connection has any.
    subscriptions: Option<Subscriptions>,
    /// Covers everything that the client has sent and that is still held.
    memory: Option<Share>,
}

impl<'a> Session<'a> {
    pub(super) fn new(port: &'a Arc<RedisPort>, wire: &'a mut Wire, mut peer: Peer<'a>, principal: Principal, password: Password) -> Self {
        let executor = port.tenant(principal.claimed_id());
        peer.ended = futures::future::select(peer.ended, executor.moved().boxed())
            .map(drop)
            .boxed()
            .fuse();
        Session {
            port,
            app: &port.data.app,
            id: executor.connections.fetch_add(1, Relaxed) + 1,
            wire,
            peer,
            executor,
            principal,
            password,
            standing: Standing::LoggedOut(Instant::now()),
            name: Bytes::new(),
            database: 0,
            pending: VecDeque::new(),
            commands: (0, 0),
            transaction: None,
            watches: Vec::new(),
            subscriptions: None,
            memory: None,
        }
    }

    /// Serves the connection, beginning with the command that has authenticated it. Every command that has run gets its reply.
    pub(super) async fn run(mut self, login: Vec<Bytes>) -> io::Result<()> {
        self.app.begin_work(&self.principal).charge_connection();
        self.accept(login).await?;
        let mut checks = tokio::time::interval_at(Instant::now() + RECHECK_INTERVAL, RECHECK_INTERVAL);
        while self.peer.activity.begin_request() && !self.port.lacks_tls(self.peer.origin) {
            let (mut work, held) = (self.app.begin_work(&self.principal), self.wire.input.bytes());
            work.run(pin!(self.serve_received())).await?;
            work.finish_handler(held.saturating_sub(self.wire.input.bytes()) as u64);
            drop(work);
            // A subscriber is not idle.
            if self.subscriptions.is_none() {
                self.peer.activity.response_ready();
            }
            if !self.wait_for_input(&mut checks).await? {
                break;
            }
        }
        Box::pin(self.reject_pipeline()).await
    }

    /// Replies to the rest of a pipeline after the tenant has left. After a close, a client would also repeat the part that has run.
    async fn reject_pipeline(&mut self) -> io::Result<()> {
        let deadline = Instant::now() + PIPELINE_DRAIN;
        while self.is_pipelining() && self.has_moved() && Instant::now() < deadline {
            let read = tokio::time::timeout(PIPELINE_IDLE, self.wire.input.read());
            let Ok(read) = self.wire.output.during(read).await? else { break };
            read?;
            self.serve_received().await?;
        }
        Ok(())
    }

    fn is_pipelining(&self) -> bool {
        self.commands.0 > 1 || self.commands.1 > 1
    }

    /// Sends replies and messages until more bytes arrive. Returns false if the connection must end.
    async fn wait_for_input(&mut self, checks: &mut tokio::time::Interval) -> io::Result<bool> {
        let (since, mut is_flushed) = (Instant::now(), false);
        while !self.peer.ended.is_terminated() {
            let may_send_more = self.wire.output.is_empty();
            tokio::select! {
                biased;
                flushed = self.wire.output.flush(), if !is_flushed => is_flushed = flushed.map(|()| true)?,
                () = &mut self.peer.ended => {}
                _ = checks.tick() => {
                    let is_stalled = self.wire.input.bytes() as u64 > UNTRACKED_BYTES && since.elapsed() >= READ_TIMEOUT;
                    let is_stuck = since.elapsed() >= RECHECK_INTERVAL && self.peer.activity.is_write_timed_out();
                    if is_stalled || is_stuck || !Box::pin(self.may_stay()).await {
                        break;
                    }
                }
                read = self.wire.input.read() => return read.map(|()| true),
                messages = Subscriptions::receive(&mut self.subscriptions), if may_send_more => {
                    Box::pin(self.send(&messages?)).await?;
                    is_flushed = false;
                }
            }
        }
        Ok(false)
    }

    /// Runs the periodic checks. A connection that has lost its credential gets some time for an AUTH, unless it is a subscriber.
    async fn may_stay(&mut self) -> bool {
        self.check_credential().await;
        if self.has_moved() {
            return false;
        }
        if let Some(subscriptions) = &self.subscriptions
            && let Err(Failure(problem)) = subscriptions.check(self.app, &self.principal).await
        {
            self.wire.output.push(&error_reply(&problem));
            return false;
        }
        match self.standing {
            _ if self.port.lacks_tls(self.peer.origin) => false,
            Standing::Admitted(_) => true,
            Standing::Denied(_, since) | Standing::LoggedOut(since) => self.subscriptions.is_none() && since.elapsed() < AUTH_TIMEOUT,
        }
    }

    async fn check_credential(&mut self) {
        let since = match self.standing {
            Standing::LoggedOut(_) => return,
            Standing::Denied(_, since) => Some(since),
            Standing::Admitted(_) => None,
        };
        self.standing = match self.admit().await {
            Ok(tenant) => Standing::Admitted(tenant),
            // Each command fails by itself, and the connection ends.
            Err(Failure(problem)) if app::is_moving(&problem) => return,
            Err(Failure(problem)) => Standing::Denied(problem.into(), since.unwrap_or_else(Instant::now)),
        };
    }

    async fn admit(&mut self) -> Result<Arc<Tenant>, Failure> {
        if self.principal.credential().is_outdated() {
            Box::pin(self.renew(self.password.clone())).await?;
        }
        let action = Action::new(SELF_ALIAS, Verb::Whoami, Keys::None, 0);
        Ok(Arc::clone(
            self.app
                .admit_part(&self.principal, action, self.app.deadline(None)?)
                .await?
                .tenant(),
        ))
    }

    /// Replaces the credential with another of the same tenant.
    async fn renew(&mut self, password: Password) -> Result<(), Failure> {
        match password.authenticate(self.port, self.peer.origin).await? {
            Caller::Local(principal) if principal.claimed_id() == self.principal.claimed_id() => {
                (self.principal, self.password) = (principal, password);
                Ok(())
            }
            _ if self.has_moved() => Err(app::moving()),
            _ => Err(Failure::new(
                Code::TokenInvalid,
                "the token is for another tenant than this connection; open a new connection",
            )),
        }
    }

    async fn serve_received(&mut self) -> io::Result<()> {
        self.check_credential().await;
        if self.commands.1 > 0 {
            self.commands = (self.commands.1, 0);
        }
        self.account_memory().await?;
        loop {
            let limit = if matches!(self.standing, Standing::Admitted(_)) {
                MAX_COMMAND_BYTES
            } else {
                MAX_LOGIN_BYTES
            };
            match self.wire.input.next(limit) {
                Ok(Some(words)) => {
                    self.commands.1 += 1;
                    self.wait_for_rate(&words).await?;
                    self.accept(words).await?;
                    if self.pending.len() >= MAX_PENDING_UNITS {
                        self.run_pending().await?;
                    }
                }
                // More may arrive while a pop waits.
                Ok(None) if !self.pending.is_empty() => self.run_pending().await?,
                Ok(None) => return self.account_memory().await,
                Err(error) => {
                    self.run_pending().await?;
                    return self.close_with(&match &self.standing {
                        Standing::Denied(problem, _) => error_reply(problem),
                        _ => error,
                    });
                }
            }
        }
    }

    fn close_with(&mut self, reply: &Reply) -> io::Result<()> {
        self.wire.output.push(reply);
        Err(io::ErrorKind::ConnectionAborted.into())
    }

    fn tenant_memory(&self) -> TenantMemory<'a> {
        self.app.tenant_memory(self.app.storage_id(&self.principal))
    }

    fn held_bytes(&self) -> u64 {
        let queued = self.transaction.as_ref().map_or(0, |transaction| transaction.bytes);
        let subscribed = self.subscriptions.as_ref().map_or(0, Subscriptions::bytes);
        (self.wire.input.bytes() + queued + subscribed + self.watches.iter().map(Watch::bytes).sum::<usize>()) as u64
    }

    fn release_memory(&mut self) -> u64 {
        let bytes = self.held_bytes();
        self.memory.take_if(|_| bytes <= UNTRACKED_BYTES);
        self.memory.iter_mut().for_each(|share| share.shrink(bytes));
        bytes
    }

    async fn account_memory(&mut self) -> io::Result<()> {
        let bytes = self.release_memory();
        if bytes > UNTRACKED_BYTES {
            let reserve = Box::pin(self.tenant_memory().reserve(&mut self.memory, bytes));
            if self.wire.output.during(reserve).await?.is_err() || bytes > 3 * MAX_COMMAND_BYTES as u64 {
                return self.close_with(&error_reply(&out_of_memory().0));
            }
        }
        Ok(())
    }

    /// Counts a command against the rate limit. Clients do not retry, so a tenant over its rate is read more slowly instead of refused.
    async fn wait_for_rate(&mut self, words: &[Bytes]) -> io::Result<()> {
        while let Standing::Admitted(tenant) = &self.standing {
            let Err(exceeded) = self.app.try_acquire_rate(tenant.id, RateScope::Leader) else {
                if tenant.config.limits.rate_limit.bytes_per_second.is_some() {
                    self.app
                        .charge_bytes(tenant.id, RateScope::Leader, words.iter().map(|word| word.len() as u64).sum(), 0);
                }
                break;
            };
            // Each waiting connection tries again, so a short delay would keep them all busy.
            let retry_at = Instant::now() + exceeded.retry_after.clamp(Duration::from_millis(10), Duration::from_secs(1));
            Box::pin(self.run_pending()).await?;
            let Ok(_slot) = self.wait_slot() else {
                return self.close_with(&Reply::error(format!("TRYAGAIN {exceeded}")));
            };
            self.wire.output.during(tokio::time::sleep_until(retry_at)).await?;
            if self.has_moved() {
                break;
            }
            self.check_serving()?;
        }
        Ok(())
    }

    /// A connection that waits is never shed, so a tenant may have only its share of them.
    fn wait_slot(&self) -> Result<Share, Failure> {
        let detail = "too many connections of the tenant are blocked or subscribed; close some, then try again";
        self.tenant_memory().wait_slot().map_err(|_| Failure::new(Code::Overloaded, detail))
    }

    fn has_moved(&self) -> bool {
        self.app.has_moved(self.principal.claimed_id())
    }

    /// Closes the connection instead of telling a single command that the tenant has left. Most clients reconnect and send it again.
    fn close_if_moved(&self, problem: &Problem) -> io::Result<()> {
        if app::is_moving(problem) && self.has_moved() && !self.is_pipelining() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }

    fn check_serving(&mut self) -> io::Result<()> {
        if self.peer.ended.is_terminated() || (&mut self.peer.ended).now_or_never().is_some() || self.port.lacks_tls(self.peer.origin) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }

    /// Runs the pending units and queues their replies.
    async fn run_pending(&mut self) -> io::Result<()> {
        let mut blocked = None;
        while let Some(first) = self.pending.front() {
            let started = Instant::now();
            if let (Unit::Call(call), Standing::Admitted(tenant), 1) = (first, &self.standing, self.pending.len())
                && let ("GET", [key]) = (call.command.name, call.arguments())
            {
                let found = self
                    .wire
                    .output
                    .during(get(self.app, &self.principal, tenant, self.database, key))
                    .await?;
                self.pending.clear();
                if let Err(Failure(problem)) = &found {
                    self.close_if_moved(problem)?;
                }
                let (outcome, share) = found.map_or_else(|failure| (failed(failure), None), |(reply, share)| (Ok(reply), share));
                let reply = [self
                    .port
                    .observe(Some(self.principal.claimed_name()), "GET", outcome, started.elapsed())];
                self.charge_sent(&reply);
                return self.wire.output.send(&reply, self.tenant_memory(), share).await;
            }
            let job = self.submit(blocked).await?;
            blocked = job.blocked;
            if let Some((_, Err(problem))) = job.finished.last() {
                self.close_if_moved(problem)?;
            }
            if self.pending.is_empty() {
                self.pending.shrink_to(16);
                self.release_memory();
            }
            let (tenant, elapsed) = (Some(self.principal.claimed_name()), job.queued_at.elapsed());
            let replies: Vec<_> = job
                .finished
                .into_iter()
                .map(|(name, outcome)| self.port.observe(tenant, name, outcome, elapsed))
                .collect();
            self.send(&replies).await?;
            if replies.is_empty() {
                self.check_serving()?;
                self.check_credential().await;
            }
        }
        self.account_memory().await
    }

    /// Lets the executor run some of the pending units.
    async fn submit(&mut self, blocked: Option<Blocked>) -> io::Result<Job> {
        let slot = self.pending.front().and_then(Unit::blocking).map(|_| self.wait_slot()).transpose();
        let mut job = Job {
            principal: self.principal.clone(),
            database: self.database,
            units: std::mem::take(&mut self.pending),
            finished: Vec::new(),
            watches: Vec::new(),
            memory: None,
            queued_at: Instant::now(),
            blocked,
        };
        match (slot, &self.standing) {
            (Err(failure), _) => job.finish_unit(|_| failed(failure)),
            (_, Standing::Denied(problem, _)) => job.finish_unit(|_| Err(Arc::clone(problem))),
            _ if job.units.iter().all(|unit| matches!(unit, Unit::Done(..))) => {
                while let Some(Unit::Done(name, outcome)) = job.units.pop_front() {
                    job.finished.push((name, outcome));
                }
            }
            (Ok(slot), _) => {
                let (connection, mut returned) = oneshot::channel();
                let (interest, is_interested) = slot.as_ref().map(|_| oneshot::channel()).unzip();
                self.executor
                    .jobs
                    .send(Queued { job, connection, interest })
                    .map_err(|_| io::ErrorKind::BrokenPipe)?;
                job = tokio::select! {
                    biased;
                    job = self.wire.output.during(&mut returned) => job?.map_err(io::Error::other)?,
                    error = self.wire.input.closed(), if slot.is_some() => {
                        // A member that shuts down still forwards replies, and the pop may have taken its element already.
                        drop(is_interested);
                        returned.await.ok().filter(|job| !job.finished.is_empty()).ok_or(error)?
                    }
                };
            }
        }
        (self.pending, self.database) = (std::mem::take(&mut job.units), job.database);
        self.watches.append(&mut job.watches);
        Ok(job)
    }

    async fn send(&mut self, replies: &[Reply]) -> io::Result<()> {
        self.charge_sent(replies);
        self.wire.output.send(replies, self.tenant_memory(), None).await
    }

    fn charge_sent(&self, replies: &[Reply]) {
        if let Standing::Admitted(tenant) = &self.standing
            && tenant.config.limits.rate_limit.bytes_per_second.is_some()
        {
            self.app.charge_bytes(
                tenant.id,
                RateScope::Leader,
                0,
                replies.iter().map(|reply| reply.size() as u64).sum(),
            );
        }
    }

    /// Queues the outcome of a command that the executor need not run.
    fn reply(&mut self, name: &'static str, outcome: Outcome) {
        self.pending.push_back(Unit::Done(name, outcome));
    }
}

/// Serves a GET with nothing before it as a REST read, so that it waits for no round. Returns the memory of a large reply.
async fn get(app: &App, principal: &Principal, tenant: &Tenant, database: u8, key: &[u8]) -> Result<(Reply, Option<Share>), Failure> {
    let (key, deadline) = (checked_key(&tenant.config.limits, database, key)?, app.deadline(None)?);
    let found = app
        .get(principal, SELF_ALIAS, &key, ReadOptions::default(), deadline, |record, _| {
            record.value.len() as u64
        })
        .await?;
    let reply = match found.record.map(|record| (type_of(&record), record.value)) {
        Some((Some(Type::String), value)) => Reply::Bulk(value),
        Some((Some(_), _)) => Reply::error("WRONGTYPE Operation against a key holding the wrong kind of value"),
        _ => Reply::Nil,
    };
    Ok((reply, found.share))
}
