//! Rate limiting for long request streams such as imports.
//!
//! Where a short request would be rejected, a stream waits, because it is expensive to send a half-finished stream again. The body is not
//! read in the meantime, which applies backpressure to the client.

use kvfleet_api::Code;
use tokio::time::{Duration, Instant};

use super::{
    action::{Action, Keys},
    failure,
    principal::Principal,
    service::App,
    sliced::{SlicedOutcome, Slicing},
};
use crate::{
    limits::rate::RateScope,
    metering::request,
    protocol::problem::Failure,
    state::{TenantId, Write},
};

/// Maximum delay before the limit is checked again, since it may have been raised.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Throttles a stream that has already been admitted and counted as one request.
#[derive(Clone)]
pub struct StreamThrottle<'a> {
    app: &'a App,
    principal: &'a Principal,
    action: Action<'a>,
    tenant: TenantId,
    /// The throttle stops waiting at this time.
    deadline: Instant,
    /// Number of parts so far. The first is the request itself, which is counted and rejected like any other, so a client that sends short
    /// streams never waits here.
    parts: u64,
}

impl<'a> StreamThrottle<'a> {
    pub fn new(app: &'a App, principal: &'a Principal, action: Action<'a>, deadline: Instant) -> Self {
        StreamThrottle {
            app,
            principal,
            action,
            tenant: app.storage_id(principal),
            deadline,
            parts: 0,
        }
    }

    /// Charges received bytes to the tenant. The next `acquire` waits for any excess.
    pub fn charge_bytes(&self, bytes: u64) {
        if bytes > 0 {
            self.app.charge_bytes(self.tenant, RateScope::Leader, bytes, 0);
        }
    }

    /// Waits until the rate limit allows the next part, and counts it as one request. Fails with `rate-limited` at the stream's deadline.
    pub async fn acquire(&mut self) -> Result<(), Failure> {
        self.parts += 1;
        if self.parts == 1 {
            return Ok(());
        }
        while let Err(exceeded) = self.app.try_acquire_rate(self.tenant, RateScope::Leader) {
            if Instant::now() >= self.deadline {
                return Err(failure::rate_limited(exceeded));
            }
            let delay = exceeded.retry_after.min(MAX_RETRY_DELAY);
            tokio::time::sleep(delay).await;
            request::add_rate_limited(delay);
        }
        Ok(())
    }

    /// Checks that the caller may write `key`, before it is added to a part. Fails like [`App::admit`].
    pub async fn check_key(&self, key: &str) -> Result<(), Failure> {
        let action = Action {
            keys: Keys::One(key),
            ..self.action
        };
        self.app
            .admit_part(self.principal, action, self.app.deadline(None)?)
            .await
            .map(drop)
    }

    /// Checks access again and executes the write of the current part. Fails like [`App::admit`].
    pub async fn write(&mut self, write: Write, slicing: Slicing) -> Result<SlicedOutcome, Failure> {
        loop {
            let deadline = self.app.deadline(None)?;
            let admission = self.app.admit_part(self.principal, self.action, deadline).await?;
            let outcome = self.app.write(&admission, write.clone(), slicing, deadline).await;
            match &outcome.rest {
                // The leader also counts requests from other members. It rejects before applying anything, so a retry is safe.
                Err(Failure(problem)) if problem.code == Code::RateLimited && self.parts > 1 => self.acquire().await?,
                _ => return Ok(outcome),
            }
        }
    }
}
