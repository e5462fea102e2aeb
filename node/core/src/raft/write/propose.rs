//! Routes a command to the leader's proposal queue, either locally or by forwarding it, with retries until the deadline.

use std::sync::Arc;

use kvfleet_api::error::Outcome;
use tokio::time::Instant;

use super::{
    forward_budget::{ForwardBudget, ForwardCost, payer},
    prepared::PreparedCommand,
    proposer::Proposer,
    queue::{Priority, ProposalQueue},
};
use crate::{
    limits::scheduler::Wait,
    metering::request,
    peer::{CallError, Lane, RpcMethod},
    prefetch::Prefetch,
    raft::{
        core::{
            Core,
            leader::{wait_for_change, wait_until},
            rate_limit::{charge, sync_rate_limit},
        },
        engine::encoding::{ForwardRequest, ForwardResponse, ProposeAttempt, RpcBody},
        error::{MAX_COMMAND_BYTES, ProposeError},
        leadership::leader_health::LeaderHealth,
    },
    state::{Command, Level, Refusal, Response, View},
};

pub(crate) struct WriteRouter {
    core: Arc<Core>,
    health: Arc<LeaderHealth>,
    queue: Arc<ProposalQueue>,
    budget: ForwardBudget,
    /// Held while a long write is driven or ended.
    pub(crate) long_write_turn: tokio::sync::Mutex<()>,
}

impl WriteRouter {
    pub(crate) fn new(core: Arc<Core>, health: Arc<LeaderHealth>) -> Self {
        WriteRouter {
            core,
            health,
            queue: Arc::new(ProposalQueue::new()),
            budget: ForwardBudget::default(),
            long_write_turn: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the task that turns queued commands into entries until the group shuts down.
    pub(crate) fn proposer(&self) -> impl Future<Output = ()> + use<> {
        Proposer::new(Arc::clone(&self.core), Arc::clone(&self.queue)).run()
    }

    #[cfg(test)]
    pub(crate) fn forwarded_bytes(&self) -> u64 {
        self.budget.used_bytes()
    }

    pub(crate) fn propose(
        &self,
        command: Command,
        cost: ForwardCost,
        deadline: Instant,
    ) -> impl Future<Output = Result<Response, ProposeError>> {
        let (mut prepared, command) = PreparedCommand::new(command);
        prepared.admitted_at = cost.admitted_at;
        self.route(prepared, command, cost, deadline)
    }

    /// Proposes a command of the leader's maintenance, which paces itself.
    pub(crate) async fn propose_background(&self, command: Command, deadline: Instant) -> Result<Response, ProposeError> {
        let (prepared, command) = PreparedCommand::new(command);
        self.route(prepared.without_payer(), command, ForwardCost::default(), deadline)
            .await
    }

    async fn route(
        &self,
        prepared: PreparedCommand,
        command: Command,
        mut cost: ForwardCost,
        deadline: Instant,
    ) -> Result<Response, ProposeError> {
        let mut leadership = self.core.leadership.subscribe();
        if let Some(prefetch) = self.prefetch(&command) {
            Box::pin(prefetch.wait(deadline)).await;
        }
        loop {
            if self.core.is_draining() {
                return Err(ProposeError::Draining);
            }
            if let Some(reason) = self.core.failure.borrow().as_ref() {
                return Err(ProposeError::Failed(reason.clone()));
            }
            let current = *leadership.borrow_and_update();
            if cost.only_in_term.is_some_and(|term| current.own_term() != Some(term)) {
                let outcome = Outcome::NotApplied;
                return Err(ProposeError::NoLeader { outcome });
            }
            if current.leader.is_some() {
                // The leader may have changed during the wait.
                if self.wait_for_floor(deadline).await {
                    continue;
                }
                self.require_level(&command)?;
            }
            let started = Instant::now();
            let attempt = match current.leader {
                Some(_) if current.is_leader => self.propose_as_leader(&prepared, &command, deadline).await,
                Some(leader) if leader != self.core.settings.id => Box::pin(self.forward(&prepared, cost, leader, deadline)).await,
                Some(_) | None => ProposeAttempt::NotProposed,
            };
            request::add_commit(started.elapsed());
            if let ProposeAttempt::Done(result) = attempt {
                if result.is_ok() {
                    request::add_write(prepared.cost(), prepared.bytes().len());
                }
                if let (Err(ProposeError::RateLimited(over)), Some(tenant)) = (&result, payer(&command)) {
                    sync_rate_limit(&self.core, tenant, *over);
                }
                if matches!(result, Ok(Response::Refused(Refusal::TenantLocked)))
                    && Box::pin(self.wait_for_unlock(&command, deadline)).await
                {
                    cost.requests = 0;
                    continue;
                }
                return result;
            }
            // A retry is not charged as another request.
            cost.requests = 0;
            if !wait_for_change(&mut leadership, deadline).await {
                let outcome = Outcome::NotApplied;
                return Err(if !leadership.borrow().is_available() {
                    ProposeError::NoLeader { outcome }
                } else {
                    ProposeError::Deadline { outcome }
                });
            }
        }
    }

    /// Waits while the level is below the floor, which a leader of this release is about to reach. Returns `true` only if it has waited, and
    /// the level has reached the floor in time.
    async fn wait_for_floor(&self, deadline: Instant) -> bool {
        let views = &self.core.views;
        let is_at_floor = |view: &View| view.level() >= Level::FLOOR;
        if is_at_floor(&views.peek()) {
            return false;
        }
        Box::pin(views.wait_until(is_at_floor, deadline)).await.is_some()
    }

    /// Checks that the group's feature level is high enough for a command.
    fn require_level(&self, command: &Command) -> Result<(), ProposeError> {
        let needs = command.level();
        let level = self.core.views.peek().level();
        if needs > level {
            return Err(ProposeError::NotYetSupported { needs, level });
        }
        Ok(())
    }

    /// Returns whether the long write that has refused a command has ended in time.
    async fn wait_for_unlock(&self, command: &Command, deadline: Instant) -> bool {
        if matches!(command, Command::LongWrite { .. }) {
            return false;
        }
        match payer(command) {
            Some(tenant) => self.core.views.wait_until(|view| !view.is_locked(tenant), deadline).await.is_some(),
            None => false,
        }
    }

    /// Proposes a forwarded command if this member is the leader and the tenant is within its rate limit and forward budget.
    pub(crate) async fn propose_forwarded(
        &self,
        mut prepared: PreparedCommand,
        command: Command,
        cost: ForwardCost,
        deadline: Instant,
    ) -> ProposeAttempt {
        if self.core.is_draining() || !self.core.leadership.borrow().is_leader {
            return ProposeAttempt::NotProposed;
        }
        // Only the leader raises the level, after it has queried every member.
        if matches!(command, Command::RaiseLevel { .. }) {
            return ProposeAttempt::Done(Err(ProposeError::Failed("only the leader raises the level".to_owned())));
        }
        self.wait_for_floor(deadline).await;
        if let Err(error) = self.require_level(&command) {
            return ProposeAttempt::Done(Err(error));
        }
        if let Some(tenant) = prepared.payer() {
            self.core.scheduler.mark_active(tenant);
        }
        if cost.requests > 0
            && let Some(tenant) = payer(&command)
            && let Err(short) = charge(&self.core, tenant, cost.requests, cost.bytes)
        {
            return ProposeAttempt::Done(Err(ProposeError::RateLimited(short.exceeded)));
        }
        let Some(_permit) = self.budget.try_acquire(&command, cost) else {
            return ProposeAttempt::Done(Err(ProposeError::Overloaded));
        };
        if let Some(prefetch) = self.prefetch(&command) {
            Box::pin(prefetch.wait(deadline)).await;
        }
        prepared.admitted_at = cost.admitted_at;
        self.propose_as_leader(&prepared, &command, deadline).await
    }

    /// The leader reads a command's rows before it is in the log, where all later commands would wait for it.
    fn prefetch(&self, command: &Command) -> Option<Prefetch> {
        let core = Some(&self.core).filter(|core| core.leadership.borrow().is_leader)?;
        let now_ms = || core.transport.clock().timestamp();
        core.prefetcher.before_proposal(command, || core.scheduler.is_contended(), now_ms)
    }

    async fn propose_as_leader(&self, prepared: &PreparedCommand, command: &Command, deadline: Instant) -> ProposeAttempt {
        if let Some(rejection) = self.health.rejection(command, prepared.bytes().len()) {
            return rejection;
        }
        if prepared.bytes().len() > MAX_COMMAND_BYTES {
            return ProposeAttempt::Done(Err(ProposeError::TooLarge));
        }

        let mut prepared = prepared.at_level(self.core.views.peek().level());
        loop {
            match self.enqueue(&prepared, deadline).await {
                ProposeAttempt::Done(Ok(Response::Refused(Refusal::EntryFull))) => prepared.widen(),
                attempt => return attempt,
            }
        }
    }

    /// Queues a command for one entry, and waits for its result.
    async fn enqueue(&self, prepared: &PreparedCommand, deadline: Instant) -> ProposeAttempt {
        let weight = prepared.payer().map_or(1, |tenant| self.core.views.peek().weight(tenant));
        let priority = self.priority(prepared);
        let queued_at = Instant::now();
        let attempt = match self.queue.push(prepared.clone(), priority, weight, deadline).await {
            // The proposer responds to every queued command by its deadline.
            Ok(receiver) => receiver
                .await
                .unwrap_or(ProposeAttempt::Done(Err(ProposeError::NoLeader { outcome: Outcome::Unknown }))),
            Err(attempt) => attempt,
        };
        if priority == Priority::Light {
            self.core.scheduler.record_wait(prepared.payer(), Wait::Commit, queued_at);
        }
        // A revocation or a new limit should take effect on all members at once.
        if prepared.payer().is_none() {
            self.core.commits.expedite();
        }
        attempt
    }

    fn priority(&self, prepared: &PreparedCommand) -> Priority {
        let scheduler = &self.core.scheduler;
        let goes_ahead = match prepared.payer() {
            None if !prepared.is_write() => scheduler.is_contended(),
            None => {
                scheduler.mark_other_activity();
                scheduler.charge_write(None, prepared.cost())
            }
            tenant => scheduler.charge_write(tenant, prepared.cost()),
        };
        if goes_ahead { Priority::Light } else { Priority::Bulk }
    }

    async fn forward(&self, prepared: &PreparedCommand, cost: ForwardCost, leader: u64, deadline: Instant) -> ProposeAttempt {
        let Some(peer) = self.core.address_of(leader) else {
            return ProposeAttempt::NotProposed;
        };
        let timeout = deadline.saturating_duration_since(Instant::now());
        let request = ForwardRequest {
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            proposal: prepared.bytes().clone(),
            cost: cost.bytes,
            requests: cost.requests,
            admitted_at: cost.admitted_at,
        };
        let body = request.encode();
        if body.len() > MAX_COMMAND_BYTES {
            return ProposeAttempt::Done(Err(ProposeError::TooLarge));
        }
        let mut leadership = self.core.leadership.subscribe();
        // The request is handed to a connection atomically. Until then nothing is sent, so a missing connection, a timeout or a leader
        // change while dialing all leave the command unproposed.
        let sent = tokio::select! {
            biased;
            sent = self.core.transport.send(&peer, Lane::Calls, RpcMethod::Forward, body) => sent.ok(),
            () = wait_until(&mut leadership, |latest| latest.leader != Some(leader)) => None,
            () = tokio::time::sleep_until(deadline) => None,
        };
        let Some(mut pending) = sent else {
            return ProposeAttempt::NotProposed;
        };
        let replaced = wait_until(&mut leadership, |latest| latest.leader != Some(leader));
        let grace = self.core.settings.grace();
        let response = tokio::select! {
            biased;
            response = &mut pending => Some(response),
            () = tokio::time::sleep_until(deadline) => None,
            // The old leader may have committed the command before it was replaced, and its response may still arrive.
            () = replaced => tokio::time::timeout_at(deadline.min(Instant::now() + grace), &mut pending).await.ok(),
        };
        let outcome = Outcome::Unknown;
        match response {
            Some(Ok(body)) => match ForwardResponse::decode(body) {
                Ok(ForwardResponse {
                    attempt,
                    contended,
                    throttle_level,
                }) => {
                    if contended {
                        self.core.scheduler.follow_leader(throttle_level);
                    }
                    attempt
                }
                Err(error) => ProposeAttempt::Done(Err(ProposeError::Failed(format!("cannot decode the leader's response: {error}")))),
            },
            Some(Err(CallError::Refused { .. } | CallError::OtherShard { .. } | CallError::Unreachable { .. })) => {
                ProposeAttempt::NotProposed
            }
            None if Instant::now() >= deadline => ProposeAttempt::Done(Err(ProposeError::Deadline { outcome })),
            Some(Err(CallError::Disconnected { .. } | CallError::TimedOut { .. })) | None => {
                ProposeAttempt::Done(Err(ProposeError::NoLeader { outcome }))
            }
        }
    }
}
