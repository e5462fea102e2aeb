//! A long stream's way through its tenant's rate. In: the bytes that it brings, and its writes. Out: the same answers as for short requests, later:
//! what is refused to a request is waited for here, because a stream that is half done cannot be sent again for nothing. Absent: the stream
//! (`http`). Its client meanwhile finds that nothing is read, and waits too.

use kvfleet_api::Code;
use tokio::time::{Duration, Instant};

use super::{
    admission::{Action, Principal},
    failure,
    operations::WriteOutcome,
    service::App,
};
use crate::{
    limits::rate::RateScope,
    protocol::problem::Failure,
    state::{TenantId, Write},
};

/// The limit is looked at as often as this: it may have been raised.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A stream under way, for which a request has been counted.
pub struct StreamThrottle<'a> {
    app: &'a App,
    principal: &'a Principal,
    action: Action<'a>,
    tenant: TenantId,
    /// Nothing is waited for beyond this.
    deadline: Instant,
    /// The first is the request itself: it is counted, and refused, as any other, so a client that sends little at a time never waits longer.
    parts: u64,
}

impl<'a> StreamThrottle<'a> {
    /// Of a stream that was let in, and counted, for this action.
    pub fn new(app: &'a App, principal: &'a Principal, action: Action<'a>, deadline: Instant) -> Self {
        StreamThrottle {
            app,
            principal,
            action,
            tenant: principal.claimed_id(),
            deadline,
            parts: 0,
        }
    }

    /// Counts bytes that have come. They are waited for with the next turn.
    pub fn charge_bytes(&self, bytes: u64) {
        if bytes > 0 {
            self.app.charge_bytes(self.tenant, RateScope::Leader, bytes, 0);
        }
    }

    /// Counts one request for the next part, once there is room for it.
    ///
    /// # Errors
    /// `rate-limited` at the stream's end.
    pub async fn acquire(&mut self) -> Result<(), Failure> {
        self.parts += 1;
        if self.parts == 1 {
            return Ok(());
        }
        while let Err(exceeded) = self.app.try_acquire_rate(self.tenant, RateScope::Leader) {
            if Instant::now() >= self.deadline {
                return Err(failure::rate_limited(exceeded));
            }
            tokio::time::sleep(exceeded.retry_after.min(MAX_RETRY_DELAY)).await;
        }
        Ok(())
    }

    /// Does a write whose turn it is, if the caller may still make it.
    ///
    /// # Errors
    /// As [`App::admit`] and [`App::write`].
    pub async fn write(&mut self, write: Write) -> Result<WriteOutcome, Failure> {
        loop {
            let deadline = self.app.deadline(None)?;
            let admission = self.app.admit_part(self.principal, self.action, deadline).await?;
            match self.app.write(&admission, write.clone(), deadline).await {
                // The leader has counted what other members brought, too. It refuses before anything is done.
                Err(Failure(problem)) if problem.code == Code::RateLimited && self.parts > 1 => self.acquire().await?,
                outcome => return outcome,
            }
        }
    }
}
