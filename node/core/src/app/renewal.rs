//! The allowance for renewals, which keeps a tenant's locks alive while its other requests exceed the rate limit.

use kvfleet_api::tenant::RateLimit;
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    failure,
    principal::Principal,
    read::CountAs,
    service::App,
};
use crate::{
    limits::rate::RateScope,
    protocol::problem::Failure,
    state::{Condition, OpResponse, Operation, Ttl, Update},
};

/// For each tenant on each member.
const ALLOWANCE: RateLimit = RateLimit {
    requests_per_second: 100,
    burst: 200,
    bytes_per_second: None,
};

/// A new TTL for one revision of a record. It changes nothing else.
pub struct Renewal {
    pub key: String,
    pub revision: u64,
    pub ttl_ms: u64,
}

impl App {
    /// Executes a renewal that the tenant's rate limit has rejected, here or on the leader. Neither counts it again.
    ///
    /// # Errors
    /// Those of [`App::admit`] and [`App::put`]. `rate-limited` if the allowance is used up too.
    pub async fn renew(&self, principal: &Principal, tenant: &str, renewal: Renewal, deadline: Instant) -> Result<OpResponse, Failure> {
        let action = Action::new(tenant, Verb::Modify, Keys::One(&renewal.key), 0);
        let admission = self.admit_part(principal, action, deadline).await?;
        let counted = self
            .group
            .rates()
            .try_acquire(admission.tenant().id, &ALLOWANCE, RateScope::Renewal);
        counted.map_err(failure::rate_limited)?;

        let update = Operation::Update(Update {
            key: renewal.key,
            value: None,
            metadata: Vec::new(),
            ttl: Ttl::For(renewal.ttl_ms),
            condition: Condition::Revision(renewal.revision),
        });
        let outcome = self.write_one_as(CountAs::Part, &admission, update, None, deadline).await?;
        outcome.map_err(failure::refusal)
    }
}
