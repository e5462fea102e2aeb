//! A command's way to the leader, and into its queue. In: a command and a deadline, on any member, or from another one. Out: its answer.
//! Absent: entries (`proposer`).

use std::sync::Arc;

use kvfleet_api::error::Outcome;
use tokio::time::Instant;

use super::{
    inflow::{Cost, Inflow, payer},
    prepared::Prepared,
    proposer::Proposer,
    queue::Queue,
};
use crate::{
    peer::{CallError, Lane, Method},
    raft::{
        core::{
            Core,
            charge::{charge, take_over},
            leader::{until, wait_for_change},
        },
        engine::encoding::{Attempt, Body, ForwardCall},
        error::{COMMAND_BYTES, ProposeError},
        leadership::leader_health::LeaderHealth,
    },
    state::{Command, Level, Response},
};

/// Commands on their way to the leader, and into its log.
pub(crate) struct Writes {
    core: Arc<Core>,
    health: Arc<LeaderHealth>,
    queue: Arc<Queue>,
    inflow: Inflow,
}

impl Writes {
    pub(crate) fn new(core: Arc<Core>, health: Arc<LeaderHealth>) -> Self {
        Writes {
            core,
            health,
            queue: Arc::new(Queue::new()),
            inflow: Inflow::default(),
        }
    }

    /// Makes entries of what waits here, until the group closes.
    pub(crate) fn proposer(&self) -> impl Future<Output = ()> + use<> {
        Proposer::new(Arc::clone(&self.core), Arc::clone(&self.queue)).run()
    }

    /// Bytes of forwarded commands that wait.
    #[cfg(test)]
    pub(crate) fn inflow(&self) -> u64 {
        self.inflow.waiting()
    }

    pub(crate) async fn propose(&self, command: Command, mut cost: Cost, deadline: Instant) -> Result<Response, ProposeError> {
        let mut leadership = self.core.leadership.subscribe();
        admit(command.level(), self.core.views.peek().level())?;
        let (prepared, command) = Prepared::new(command);
        loop {
            if self.core.is_draining() {
                return Err(ProposeError::Draining);
            }
            if let Some(reason) = self.core.failure.borrow().as_ref() {
                return Err(ProposeError::Failed(reason.clone()));
            }
            let known = *leadership.borrow_and_update();
            let attempt = match known.leader {
                Some(_) if known.own => self.propose_here(&prepared, &command, deadline).await,
                Some(leader) if leader != self.core.settings.id => self.forward(&prepared, cost, leader, deadline).await,
                Some(_) | None => Attempt::Untouched,
            };
            if let Attempt::Over(answer) = attempt {
                if let (Err(ProposeError::RateLimited(over)), Some(tenant)) = (&answer, payer(&command)) {
                    take_over(&self.core, tenant, *over);
                }
                return answer;
            }
            // The same request, asked again.
            cost.requests = 0;
            if !wait_for_change(&mut leadership, deadline).await {
                let outcome = Outcome::NotApplied;
                return Err(if !leadership.borrow().is_useful() {
                    ProposeError::NoLeader { outcome }
                } else {
                    ProposeError::Deadline { outcome }
                });
            }
        }
    }

    /// For another member: proposes if this one leads, if the tenant's rate allows it, and if it may have more waiting here.
    pub(crate) async fn propose_forwarded(&self, (prepared, command): (Prepared, Command), cost: Cost, deadline: Instant) -> Attempt {
        if self.core.is_draining() || !self.core.leadership.borrow().own {
            return Attempt::Untouched;
        }
        // Only the leader raises it, after it has asked every member.
        if matches!(command, Command::RaiseLevel { .. }) {
            return Attempt::Over(Err(ProposeError::Failed("only the leader raises the level".to_owned())));
        }
        if cost.requests > 0
            && let Some(tenant) = payer(&command)
            && let Err(short) = charge(&self.core, tenant, cost.requests, cost.bytes)
        {
            return Attempt::Over(Err(ProposeError::RateLimited(short.over)));
        }
        let Some(_held) = self.inflow.take(&command, cost) else {
            return Attempt::Over(Err(ProposeError::Overloaded));
        };
        self.propose_here(&prepared, &command, deadline).await
    }

    async fn propose_here(&self, prepared: &Prepared, command: &Command, deadline: Instant) -> Attempt {
        if let Err(error) = admit(command.level(), self.core.views.peek().level()) {
            return Attempt::Over(Err(error));
        }
        if let Some(refused) = self.health.refuses(command, prepared.bytes().len()) {
            return refused;
        }
        if prepared.bytes().len() > COMMAND_BYTES {
            return Attempt::Over(Err(ProposeError::TooLarge));
        }
        match self.queue.push(prepared.clone(), deadline).await {
            // The proposer answers everything that it has taken, in time.
            Ok(answer) => answer
                .await
                .unwrap_or(Attempt::Over(Err(ProposeError::NoLeader { outcome: Outcome::Unknown }))),
            Err(attempt) => attempt,
        }
    }

    async fn forward(&self, prepared: &Prepared, cost: Cost, leader: u64, deadline: Instant) -> Attempt {
        let Some(peer) = self.core.address_of(leader) else {
            return Attempt::Untouched;
        };
        let patience = deadline.saturating_duration_since(Instant::now());
        let call = ForwardCall {
            patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
            proposal: prepared.bytes().clone(),
            cost: cost.bytes,
            requests: cost.requests,
        };
        let body = call.encode();
        if body.len() > COMMAND_BYTES {
            return Attempt::Over(Err(ProposeError::TooLarge));
        }
        let mut leadership = self.core.leadership.subscribe();
        // Until the request is handed to a connection, in one step, nothing is sent: whether for want of a connection or of time, or
        // because the leader was replaced while its host was dialed.
        let begun = tokio::select! {
            biased;
            begun = self.core.transport.begin(&peer, Lane::Calls, Method::Forward, body) => begun.ok(),
            () = until(&mut leadership, |now| now.leader != Some(leader)) => None,
            () = tokio::time::sleep_until(deadline) => None,
        };
        let Some(mut pending) = begun else {
            return Attempt::Untouched;
        };
        let replaced = until(&mut leadership, |now| now.leader != Some(leader));
        let grace = self.core.settings.grace();
        let answered = tokio::select! {
            biased;
            answered = &mut pending => Some(answered),
            () = tokio::time::sleep_until(deadline) => None,
            // The old leader may have committed it before it was replaced, and its answer may still come.
            () = replaced => tokio::time::timeout_at(deadline.min(Instant::now() + grace), &mut pending).await.ok(),
        };
        let outcome = Outcome::Unknown;
        match answered {
            Some(Ok(body)) => Attempt::decode(body)
                .unwrap_or_else(|error| Attempt::Over(Err(ProposeError::Failed(format!("the leader's answer cannot be read: {error}"))))),
            Some(Err(CallError::Refused { .. } | CallError::OtherShard { .. } | CallError::Unreachable { .. })) => Attempt::Untouched,
            None if Instant::now() >= deadline => Attempt::Over(Err(ProposeError::Deadline { outcome })),
            Some(Err(CallError::Broken { .. } | CallError::Late { .. })) | None => Attempt::Over(Err(ProposeError::NoLeader { outcome })),
        }
    }
}

/// Whether a command that needs a level may be proposed at the level of the group.
pub(super) fn admit(needs: Level, level: Level) -> Result<(), ProposeError> {
    if needs > level {
        return Err(ProposeError::NotYetSupported { needs, level });
    }
    Ok(())
}
