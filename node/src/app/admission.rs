//! Authorisation and cost estimation. Every request on the data port needs an `Admission` before it touches a tenant's records or uses the
//! tenant's share of the member.
//!
//! A member may lag behind the group, so a denial based on its latest view is checked again behind a read barrier. A slow member therefore
//! never rejects a tenant that was just created or got new credentials. Only tokens with a valid signature get this far, so unauthenticated
//! clients cannot cause work for the group.

use std::sync::Arc;

use kvfleet_api::{
    Code,
    tenant::{Access, TenantState},
    token::Claims,
};
use tokio::time::Instant;

use super::{failure, service::App};
use crate::{
    limits::rate::RateScope,
    protocol::problem::Failure,
    state::{Level, Refusal, ScanRange, Tenant, TenantId, View},
};

/// Path segment that stands for the token's own tenant.
const SELF_ALIAS: &str = "@me";

/// Maximum rows examined for one page. Expired records that have not been swept count too: they are skipped, but there may be millions.
const MAX_SCAN_ROWS: usize = 10_000;

/// An authenticated caller.
#[derive(Clone, Debug)]
pub enum Principal {
    /// The bearer of a tenant token with a valid signature. The token's scopes apply to the whole tenant.
    Bearer(Arc<Claims>),
}

/// The kind of access that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Read one record.
    Get,
    /// Read several records.
    List,
    /// Read the tenant's usage.
    Usage,
    /// Read the token's identity and scopes.
    Whoami,
    /// Write one record.
    Put,
    /// Delete one record.
    Delete,
}

/// The records that a request accesses.
#[derive(Clone, Copy, Debug)]
pub enum Keys<'a> {
    None,
    One(&'a str),
    Many(&'a [String]),
    /// One page of a range.
    Range(&'a ScanRange),
}

/// A request to authorise.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    /// The tenant in the path, or `@me`.
    pub tenant: &'a str,
    pub verb: Verb,
    pub keys: Keys<'a>,
    /// Upper bound of the bytes transferred, if known in advance: the declared body length, or the memory for a page.
    pub bytes: u64,
}

/// Upper bound of a request's cost, as far as it is known in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CostEstimate {
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Rows examined.
    pub rows: usize,
}

/// Proof that a request is authorised, with the tenant that it applies to.
#[derive(Clone, Debug)]
pub struct Admission {
    tenant: Arc<Tenant>,
    estimate: CostEstimate,
    /// Whether the feature level guarantees that all members enforce rate limits.
    is_rate_limited: bool,
}

impl Verb {
    fn is_write(self) -> bool {
        matches!(self, Verb::Put | Verb::Delete)
    }

    fn scope(self) -> &'static str {
        if self.is_write() { "write" } else { "read" }
    }
}

impl Principal {
    /// Returns the tenant id in the credential, which may have been revoked.
    pub fn claimed_id(&self) -> TenantId {
        let Principal::Bearer(claims) = self;
        TenantId(claims.tid)
    }

    /// Returns the tenant name in the credential.
    pub fn claimed_name(&self) -> &str {
        let Principal::Bearer(claims) = self;
        &claims.sub
    }

    fn has_scope(&self, required: &str) -> bool {
        let Principal::Bearer(claims) = self;
        claims.scope.split(' ').any(|scope| scope == required)
    }

    /// Returns the tenant if `view` accepts the credential.
    fn resolve_tenant(&self, view: &View) -> Option<Arc<Tenant>> {
        let Principal::Bearer(claims) = self;
        let tenant = view.tenant(&claims.sub)?;
        // Compare the id too: a recreated tenant of the same name is a different tenant.
        let accepted = tenant.state == TenantState::Active
            && tenant.id.0 == claims.tid
            && tenant.config.accepts_token(tenant.credential_issued_at, claims.r#gen, claims.iat);
        accepted.then_some(tenant)
    }
}

impl<'a> Action<'a> {
    pub fn new(tenant: &'a str, verb: Verb, keys: Keys<'a>, bytes: u64) -> Self {
        Action { tenant, verb, keys, bytes }
    }

    fn estimate(&self) -> CostEstimate {
        let (bytes_in, bytes_out) = if self.verb.is_write() { (self.bytes, 0) } else { (0, self.bytes) };
        let rows = match self.keys {
            Keys::None => 0,
            Keys::One(_) => 1,
            Keys::Many(keys) => keys.len(),
            Keys::Range(_) => MAX_SCAN_ROWS,
        };
        CostEstimate { bytes_in, bytes_out, rows }
    }
}

impl Admission {
    pub fn tenant(&self) -> &Arc<Tenant> {
        &self.tenant
    }

    pub fn estimate(&self) -> CostEstimate {
        self.estimate
    }
}

impl App {
    /// Authorises a request and counts it against the tenant's rate limit. Reads are admitted in the module `read` instead, by the same
    /// function `admit`.
    ///
    /// # Errors
    /// `token-invalid`, `tenant-forbidden`, `scope-missing`, `tenant-suspended`, `tenant-read-only`, `rate-limited`, or an error of the
    /// read barrier that confirms a denial.
    pub async fn admit(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        let admission = self.admit_uncounted(principal, action, deadline).await?;
        self.count_request(&admission, RateScope::Leader)?;
        Ok(admission)
    }

    /// Authorises the next part of an admitted request. Like [`App::admit`], but does not count against the rate limit.
    pub async fn admit_part(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        self.admit_uncounted(principal, action, deadline).await
    }

    /// Counts a request against the rate limit before any work is done for it. Requires an admission, so that a revoked token cannot use up
    /// its tenant's rate.
    pub(super) fn count_request(&self, admission: &Admission, scope: RateScope) -> Result<(), Failure> {
        if !admission.is_rate_limited {
            return Ok(());
        }
        let tenant = &admission.tenant;
        let result = self.group.rates().try_acquire(tenant.id, &tenant.config.limits.rate_limit, scope);
        result.map_err(failure::rate_limited)
    }

    /// Whether this member's latest view accepts the token.
    pub fn is_token_current(&self, claims: Arc<Claims>) -> bool {
        Principal::Bearer(claims).resolve_tenant(&self.views.peek()).is_some()
    }

    /// Authorises a request without counting it against the rate limit.
    pub(super) async fn admit_uncounted(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        if let Ok(admission) = admit(&self.views.latest(), principal, &action) {
            return Ok(admission);
        }
        let point = self.group.read_barrier(deadline).await?;
        admit(&point.view, principal, &action)
    }
}

/// Decides whether `principal` may perform `action` in `view`. This is the only authorisation point.
pub(super) fn admit(view: &View, principal: &Principal, action: &Action<'_>) -> Result<Admission, Failure> {
    let Some(tenant) = principal.resolve_tenant(view) else {
        let detail =
            "the token is no longer accepted: its tenant was removed or has newer credentials; read the token from the Secret again";
        return Err(Failure::new(Code::TokenInvalid, detail));
    };
    if action.tenant != SELF_ALIAS && action.tenant != principal.claimed_name() {
        // The message must not reveal whether the other tenant exists.
        let detail = "the token gives no access to the tenant in the path; `@me` stands for the token's own";
        return Err(Failure::new(Code::TenantForbidden, detail));
    }
    let scope = action.verb.scope();
    if !principal.has_scope(scope) {
        let detail = format!("the request needs a token with the scope `{scope}`");
        return Err(Failure::new(Code::ScopeMissing, detail));
    }
    match tenant.config.limits.access {
        Access::Suspended => Err(failure::refusal(Refusal::TenantSuspended)),
        Access::ReadOnly if action.verb.is_write() => Err(failure::refusal(Refusal::TenantReadOnly)),
        Access::ReadOnly | Access::ReadWrite => Ok(Admission {
            tenant,
            estimate: action.estimate(),
            is_rate_limited: view.level() >= Level::FULL_API,
        }),
    }
}
