//! An authenticated connection on the leader. It collects the commands that have arrived, has the executor run them, and sends the
//! replies in order.

mod client;
mod commands;
mod invalidations;
mod meter;
mod submit;
mod subscribe;
mod subscriptions;
mod tracking;
mod wait;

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
use kvfleet_node_core::{
    app::{self, Action, App, Keys, Principal, SELF_ALIAS, TenantMemory, UNTRACKED_BYTES, Verb},
    auth::AuthError,
    ingress::Caller,
    limits::{fair_share::Share, rate::RateScope},
    metering::{request as request_meter, tenant::TenantMeter},
    net::connections::{ConnectionActivity, RefusalThrottle},
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{Tenant, TenantId};
use kvfleet_redis::{
    reply::Reply,
    request::{self, MAX_COMMAND_BYTES},
};
use kvfleet_sync::locked::Locked;
use tokio::time::Instant;

use self::subscriptions::Subscriptions;
use super::{
    login::{AUTH_TIMEOUT, MAX_LOGIN_BYTES, Password, RECHECK_INTERVAL},
    port::{Origin, RedisPort, TenantHandle},
    wire::Wire,
};
use crate::redis::clients::{CommandName, Registration};
use crate::redis::executor::reads::ThreadStreak;
use crate::redis::job::{Call, Client, Unit};
use crate::redis::outcome::{Outcome, error_reply, out_of_memory};
use crate::redis::timing::JobTiming;
use crate::redis::tracking::{options::Options, tracker::TrackingGuard};
use crate::redis::watches::Watch;

const MAX_PENDING_UNITS: usize = 1_024;
/// The memory of a parsed command beyond its [`request::size`]: its unit, its outcome and the allocator's rounding.
const CALL_BYTES: usize = 128;
/// The pending commands of a connection may always take this much. Beyond it, they take the tenant's memory.
const FREE_PENDING_BYTES: usize = 4 << 10;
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
    /// The term in which this member leads.
    pub(super) term: u64,
    /// Resolves when the member stops leading or shuts down, the tenant leaves the shard, or CLIENT KILL selects the connection.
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

/// The commands that have arrived together. A pipeline may span several inputs.
#[derive(Default)]
struct Pipeline {
    /// The number of commands in the last input that had any.
    previous_commands: usize,
    commands: usize,
    /// Whether a command of the current input may have changed something.
    has_written: bool,
}

/// The state of a connection that has tracking on.
struct Tracking {
    options: Arc<Options>,
    /// Whether CLIENT CACHING applies to the next command.
    has_exception: bool,
    guard: TrackingGuard,
}

/// The setting of CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplyMode {
    On,
    Off,
    /// Off for this many commands, including the current one.
    Skip(u8),
}

pub(super) struct Session<'a> {
    port: &'a RedisPort,
    app: &'a App,
    wire: &'a mut Wire,
    peer: Peer<'a>,
    executor: Arc<TenantHandle>,
    registration: Registration,
    client: Arc<Client>,
    principal: Principal,
    password: Password,
    standing: Standing,
    name: Bytes,
    database: u8,
    last_command: Option<CommandName>,
    reply_mode: ReplyMode,
    pending: VecDeque<Unit>,
    pending_bytes: usize,
    pending_memory: Option<Share>,
    pipeline: Pipeline,
    thread_streak: ThreadStreak,
    transaction: Option<Transaction>,
    watches: Vec<Watch>,
    /// Set while the connection has any, or has not confirmed the end of the last.
    subscriptions: Option<Subscriptions>,
    tracking: Option<Tracking>,
    /// Covers everything that the client has sent and that is still held.
    memory: Option<Share>,
    meter: Arc<TenantMeter>,
    /// The storage id that `meter` belongs to. A restore changes it.
    metered_id: TenantId,
    /// The bytes of the commands that have arrived since the last job.
    unmetered_bytes: u64,
}

impl<'a> Session<'a> {
    pub(super) fn new(port: &'a Arc<RedisPort>, wire: &'a mut Wire, mut peer: Peer<'a>, principal: Principal, password: Password) -> Self {
        let executor = port.tenant(principal.claimed_id());
        let id = executor.shared.total_connections.fetch_add(1, Relaxed) + 1;
        let registration = executor.shared.clients.register(id, wire.addresses);
        let killed = Arc::clone(&registration.connection).killed().boxed();
        let removed = futures::future::select(executor.moved().boxed(), killed);
        peer.ended = futures::future::select(peer.ended, removed).map(drop).boxed().fuse();
        wire.input.pool = Some((Arc::clone(&port.pipelines), principal.claimed_id()));
        Session {
            port,
            app: &port.data.app,
            client: Arc::new(Client {
                connection: Arc::clone(&registration.connection),
                term: peer.term,
                follower: wire.follower,
                principal: Locked::new(principal.clone()),
                cursors: Locked::default(),
                timing: JobTiming::default(),
            }),
            metered_id: port.data.app.storage_id(&principal),
            meter: port.data.app.tenant_meter(&principal),
            unmetered_bytes: 0,
            registration,
            wire,
            peer,
            executor,
            principal,
            password,
            standing: Standing::LoggedOut(Instant::now()),
            name: Bytes::new(),
            database: 0,
            last_command: None,
            reply_mode: ReplyMode::On,
            pending: VecDeque::new(),
            pending_bytes: 0,
            pending_memory: None,
            pipeline: Pipeline::default(),
            thread_streak: ThreadStreak::default(),
            transaction: None,
            watches: Vec::new(),
            subscriptions: None,
            tracking: None,
            memory: None,
        }
    }

    /// Serves the connection, beginning with the command that has authenticated it. Every command that has run gets its reply.
    pub(super) async fn run(mut self, login: Vec<Bytes>) -> io::Result<()> {
        self.app.begin_work(&self.principal).charge_connection();
        self.accept(login).await?;
        let mut checks = tokio::time::interval_at(Instant::now() + RECHECK_INTERVAL, RECHECK_INTERVAL);
        while self.peer.activity.begin_request() && !self.port.lacks_tls(self.peer.origin) {
            let mut work = self.app.begin_work(&self.principal);
            let held = self.wire.input.bytes();
            work.run(pin!(self.serve_received())).await?;
            work.finish_handler(held.saturating_sub(self.wire.input.bytes()) as u64);
            drop(work);
            self.update_registration();
            // A subscriber is not idle.
            if self.subscriptions.is_none() {
                self.peer.activity.response_ready();
            }
            if !self.wait_for_input(&mut checks).await? {
                break;
            }
        }
        self.send_confirmations().await?;
        // After a change of leader, a subscriber still gets the messages of its term.
        if let Some(subscriptions) = &self.subscriptions
            && self.peer.ended.is_terminated()
            && self.app.leader().own_term().is_none_or(|term| term == self.peer.term)
        {
            subscriptions.mailbox.mark_reply();
            Box::pin(self.send_earlier_messages()).await?;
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
        self.pipeline.previous_commands > 1 || self.pipeline.commands > 1
    }

    /// Sends replies and messages until more bytes arrive. Returns false if the connection must end.
    async fn wait_for_input(&mut self, checks: &mut tokio::time::Interval) -> io::Result<bool> {
        let since = Instant::now();
        let mut is_flushed = false;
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
                read = self.wire.input.read() => {
                    if read.is_err() {
                        self.send_confirmations().await?;
                    }
                    return read.map(|()| true);
                }
                messages = Subscriptions::receive(&mut self.subscriptions), if may_send_more => {
                    Box::pin(self.send(&messages?)).await?;
                    self.release_memory();
                    if self.subscriptions.is_none() {
                        self.peer.activity.response_ready();
                    }
                    is_flushed = false;
                }
                () = self.client.connection.inbox.ready(), if may_send_more => {
                    Box::pin(self.send_invalidations()).await?;
                    is_flushed = false;
                }
            }
        }
        Ok(false)
    }

    /// Runs the periodic checks. A connection that has lost its credential gets some time for an AUTH, unless it gets messages or
    /// invalidations.
    async fn may_stay(&mut self) -> bool {
        self.check_credential().await;
        if self.has_moved() {
            return false;
        }
        if let Some(subscriptions) = &mut self.subscriptions
            && let Err(Failure(problem)) = subscriptions.check(&self.principal).await
        {
            self.wire.output.push(&error_reply(&problem));
            return false;
        }
        match self.standing {
            _ if self.port.lacks_tls(self.peer.origin) => false,
            Standing::Admitted(_) => true,
            Standing::Denied(..) if self.client.connection.inbox.has_opened() => false,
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
            Ok(tenant) => {
                if tenant.id != self.metered_id {
                    self.metered_id = tenant.id;
                    self.meter = self.app.tenant_meter(&self.principal);
                }
                Standing::Admitted(tenant)
            }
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
                *self.client.principal.lock() = principal.clone();
                if let Some(subscriptions) = &self.subscriptions {
                    *subscriptions.mailbox.principal.lock() = principal.clone();
                }
                self.principal = principal;
                self.password = password;
                self.register_credential();
                Ok(())
            }
            _ if self.has_moved() => Err(app::moving()),
            // The reply must not reveal that the other tenant exists.
            Caller::Remote(_) if password.is_unsigned() => Err(app::unauthenticated(AuthError::WrongPassword)),
            _ => Err(Failure::new(
                Code::TokenInvalid,
                "the token is for another tenant than this connection; open a new connection",
            )),
        }
    }

    async fn serve_received(&mut self) -> io::Result<()> {
        self.check_credential().await;
        if self.pipeline.commands > 0 {
            self.pipeline = Pipeline {
                previous_commands: self.pipeline.commands,
                ..Pipeline::default()
            };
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
                    self.pipeline.commands += 1;
                    self.wait_for_rate(&words).await?;
                    self.pending_bytes += request::size(&words) + CALL_BYTES;
                    self.unmetered_bytes += words.iter().map(Bytes::len).sum::<usize>() as u64;
                    self.accept(words).await?;
                    if let ReplyMode::Skip(count) = self.reply_mode {
                        Box::pin(self.skip_reply(count)).await?;
                    }
                    if !self.may_parse_more() {
                        self.run_pending().await?;
                    }
                }
                // More may arrive while a pop waits.
                Ok(None) if !self.pending.is_empty() => self.run_pending().await?,
                Ok(None) => {
                    self.pending_bytes = 0;
                    self.pending_memory = None;
                    return self.account_memory().await;
                }
                Err(error) => {
                    self.run_pending().await?;
                    self.send_confirmations().await?;
                    return self.close_with(&match &self.standing {
                        Standing::Denied(problem, _) => error_reply(problem),
                        _ => error,
                    });
                }
            }
        }
    }

    /// Whether another command may join the pending ones. Without memory they run first, so a tenant with many pipelines gets shorter jobs.
    fn may_parse_more(&mut self) -> bool {
        let needed = self.pending_bytes.next_power_of_two() as u64;
        match &mut self.pending_memory {
            _ if self.pending.len() >= MAX_PENDING_UNITS => false,
            _ if self.pending_bytes <= FREE_PENDING_BYTES => true,
            Some(share) => share.try_grow(needed),
            None => {
                self.pending_memory = self.port.pipelines.try_acquire(self.principal.claimed_id(), needed);
                self.pending_memory.is_some()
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
        let queued = self
            .transaction
            .as_ref()
            .map_or(0, |transaction| transaction.bytes + transaction.calls.len() * CALL_BYTES);
        let subscribed = self.subscriptions.as_ref().map_or(0, Subscriptions::bytes);
        let prefixes = self.tracking.as_ref().map_or(0, |tracking| tracking.options.bytes());
        (self.wire.input.bytes() + queued + subscribed + prefixes + self.watches.iter().map(Watch::bytes).sum::<usize>()) as u64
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
            let delay = retry_at.saturating_duration_since(Instant::now());
            self.wire.output.during(tokio::time::sleep_until(retry_at)).await?;
            request_meter::add_rate_limited(delay);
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

    fn check_serving(&mut self) -> io::Result<()> {
        if self.peer.ended.is_terminated() || (&mut self.peer.ended).now_or_never().is_some() || self.port.lacks_tls(self.peer.origin) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }

    /// Sends replies or messages that belong to no job.
    async fn send(&mut self, replies: &[Reply]) -> io::Result<()> {
        self.meter_messages(replies);
        self.write(replies).await
    }

    async fn write(&mut self, replies: &[Reply]) -> io::Result<()> {
        self.charge_sent(replies);
        self.wire.output.send(replies, self.tenant_memory()).await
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
        self.pending.push_back(match outcome {
            Ok(reply) if self.subscribed() > 0 => Unit::Confirm(name, reply),
            outcome => Unit::Done(name, outcome),
        });
    }
}
