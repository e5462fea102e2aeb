//! The commands that a connection passes to its tenant's executor.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use kvfleet_redis::command::{Access, Blocking, Command, Handler, Server};
use tokio::{sync::oneshot, time::Instant};

use super::{outcome::Outcome, watches::Watch};
use crate::{app::Principal, limits::fair_share::Share};

/// A known command with a valid number of arguments.
pub(super) struct Call {
    pub(super) command: &'static Command,
    /// The name and the arguments.
    pub(super) words: Vec<Bytes>,
}

/// Work that is atomic and has one reply.
pub(super) enum Unit {
    Call(Call),
    Exec(Vec<Call>, Vec<Watch>),
    /// A command whose outcome is known, and only waits for the replies before it.
    Done(&'static str, Outcome),
}

/// The pending units of one connection. The executor hands the job back after each round that has run some of them, so a connection
/// whose replies have no memory gets no more.
pub(super) struct Job {
    pub(super) principal: Principal,
    pub(super) database: u8,
    pub(super) units: VecDeque<Unit>,
    /// The names and outcomes of the finished units.
    pub(super) finished: Vec<(&'static str, Outcome)>,
    /// The watches that the finished units have created.
    pub(super) watches: Vec<Watch>,
    /// The memory of the round that holds the replies.
    pub(super) memory: Option<Arc<Share>>,
    /// The time at which the job last entered the queue.
    pub(super) queued_at: Instant,
    /// Set while the first unit is a pop that has found nothing.
    pub(super) blocked: Option<Blocked>,
}

#[derive(Clone, Copy)]
pub(super) struct Blocked {
    /// The order of arrival.
    pub(super) ticket: u64,
    pub(super) until: Option<Instant>,
}

pub(super) struct Queued {
    pub(super) job: Job,
    pub(super) connection: oneshot::Sender<Job>,
    /// Closed when the client of a blocking pop stops sending.
    pub(super) interest: Option<oneshot::Sender<()>>,
}

impl Call {
    pub(super) fn arguments(&self) -> &[Bytes] {
        self.words.get(1..).unwrap_or_default()
    }

    pub(super) fn server(&self) -> Option<Server> {
        match self.command.handler {
            Handler::Server(server) => Some(server),
            Handler::Data(_) => None,
        }
    }

    fn may_write(&self) -> bool {
        let is_script = matches!(self.server(), Some(Server::Eval | Server::EvalSha));
        is_script || matches!(self.command.access(self.arguments()), Access::Write | Access::Modify)
    }
}

impl Unit {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Unit::Call(call) => call.command.name,
            Unit::Exec(..) => "EXEC",
            Unit::Done(name, _) => name,
        }
    }

    pub(super) fn may_write(&self) -> bool {
        match self {
            Unit::Call(call) => call.may_write(),
            Unit::Exec(calls, _) => calls.iter().any(Call::may_write),
            Unit::Done(..) => false,
        }
    }

    pub(super) fn blocking(&self) -> Option<Blocking<'_>> {
        match self {
            Unit::Call(call) => call.command.blocking(call.arguments()),
            Unit::Exec(..) | Unit::Done(..) => None,
        }
    }
}

impl Job {
    /// Ends the first unit with `outcome`, unless it has one already.
    pub(super) fn finish_unit(&mut self, outcome: impl FnOnce(&Unit) -> Outcome) {
        self.blocked = None;
        self.finished.extend(self.units.pop_front().map(|unit| match unit {
            Unit::Done(name, known) => (name, known),
            unit => (unit.name(), outcome(&unit)),
        }));
    }
}

impl Queued {
    pub(super) fn is_abandoned(&self) -> bool {
        self.connection.is_closed() || self.interest.as_ref().is_some_and(oneshot::Sender::is_closed)
    }

    pub(super) fn hand_back(self) {
        // A connection that has closed needs no reply.
        let _ = self.connection.send(self.job);
    }
}
