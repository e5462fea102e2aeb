//! Whether a call may be made now, and what it may cost. In: who calls, what for, and a view. Out: an admission, which every call of the data
//! port needs before it touches a tenant's records or spends its share of the member.
//!
//! A member may be a moment behind the group. So a *no* from its latest view is asked again of a view that is certainly up to date: a
//! tenant that was just made, or given another credential, is never refused by a slow member. Only tokens with a good signature come
//! this far, so strangers cannot make the group work.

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

/// What stands for the token's own tenant in a path.
const SELF_ALIAS: &str = "@me";

/// Rows that one page looks at. Expired records count, which a sweep has not met yet: they are skipped, and there may be millions.
const MAX_SCAN_ROWS: usize = 10_000;

/// Who calls.
#[derive(Clone, Debug)]
pub enum Principal {
    /// The bearer of a tenant's token, whose signature is good. It may do to the whole tenant what the token's scopes name.
    Bearer(Arc<Claims>),
}

/// What is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Read one record.
    Get,
    /// Read many.
    List,
    /// Read what the tenant uses.
    Usage,
    /// Read what the token is good for.
    Whoami,
    /// Write one record.
    Put,
    /// Delete one record.
    Delete,
}

/// Which records it is done to.
#[derive(Clone, Copy, Debug)]
pub enum Keys<'a> {
    /// None.
    None,
    /// This one.
    One(&'a str),
    /// These.
    Many(&'a [String]),
    /// Those of a range, a page of them.
    Range(&'a ScanRange),
}

/// What is asked for.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    /// The tenant in the path, or `@me`.
    pub tenant: &'a str,
    /// What.
    pub verb: Verb,
    /// To which records.
    pub keys: Keys<'a>,
    /// What it brings or takes away at most, as far as that is known before: the body's announced length, a page's memory.
    pub bytes: u64,
}

/// What a call costs the member at most, as far as that is known before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CostEstimate {
    /// Bytes that come in.
    pub bytes_in: u64,
    /// Bytes that go out.
    pub bytes_out: u64,
    /// Rows that are looked at.
    pub rows: usize,
}

/// A call that may be made, in the tenant that it may be made in.
#[derive(Clone, Debug)]
pub struct Admission {
    tenant: Arc<Tenant>,
    estimate: CostEstimate,
    /// Whether all members count requests.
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
    /// The tenant that the caller's credential is for, whether or not it still opens it.
    pub fn claimed_id(&self) -> TenantId {
        let Principal::Bearer(claims) = self;
        TenantId(claims.tid)
    }

    /// Its name.
    pub fn claimed_name(&self) -> &str {
        let Principal::Bearer(claims) = self;
        &claims.sub
    }

    fn has_scope(&self, required: &str) -> bool {
        let Principal::Bearer(claims) = self;
        claims.scope.split(' ').any(|scope| scope == required)
    }

    /// The tenant, if the credential is in force in this view.
    fn resolve_tenant(&self, view: &View) -> Option<Arc<Tenant>> {
        let Principal::Bearer(claims) = self;
        let tenant = view.tenant(&claims.sub)?;
        // The id, because a later tenant of the same name is another.
        let accepted = tenant.state == TenantState::Active
            && tenant.id.0 == claims.tid
            && tenant.config.accepts_token(tenant.credential_issued_at, claims.r#gen, claims.iat);
        accepted.then_some(tenant)
    }
}

impl<'a> Action<'a> {
    /// What is asked for.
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
    /// Where the call may be made.
    pub fn tenant(&self) -> &Arc<Tenant> {
        &self.tenant
    }

    /// What it costs at most.
    pub fn estimate(&self) -> CostEstimate {
        self.estimate
    }
}

impl App {
    /// Lets a call in, if the caller may make it now, and counts it in the tenant's rate. Reads are let in where they read (`read`), by the same
    /// `admit`.
    ///
    /// # Errors
    /// `token-invalid`, `tenant-forbidden`, `scope-missing`, `tenant-suspended`, `tenant-read-only`, `rate-limited`; or that of a read which was
    /// needed to be sure.
    pub async fn admit(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        let admission = self.admit_uncounted(principal, action, deadline).await?;
        self.count_request(&admission, RateScope::Leader)?;
        Ok(admission)
    }

    /// The same for a part of a request that was let in before: whether it may go on.
    ///
    /// # Errors
    /// As [`App::admit`], but for the rate.
    pub async fn admit_part(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        self.admit_uncounted(principal, action, deadline).await
    }

    /// Counts a request before anything is done for it. Who is not let in counts for no tenant: an old token must not use up what its tenant may
    /// send.
    pub(super) fn count_request(&self, admission: &Admission, scope: RateScope) -> Result<(), Failure> {
        if !admission.is_rate_limited {
            return Ok(());
        }
        let tenant = &admission.tenant;
        let result = self.group.rates().try_acquire(tenant.id, &tenant.config.limits.rate_limit, scope);
        result.map_err(failure::rate_limited)
    }

    /// Whether this token opens its tenant, as far as this member knows.
    pub fn is_token_current(&self, claims: Arc<Claims>) -> bool {
        Principal::Bearer(claims).resolve_tenant(&self.views.peek()).is_some()
    }

    /// Lets a call in without counting it.
    pub(super) async fn admit_uncounted(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        if let Ok(admission) = admit(&self.views.latest(), principal, &action) {
            return Ok(admission);
        }
        let point = self.group.read_barrier(deadline).await?;
        admit(&point.view, principal, &action)
    }
}

/// The one decision: whether in this view the caller may do this.
pub(super) fn admit(view: &View, principal: &Principal, action: &Action<'_>) -> Result<Admission, Failure> {
    let Some(tenant) = principal.resolve_tenant(view) else {
        let detail = "the token is no longer accepted: its tenant has gone or has newer credentials; read the token from the Secret again";
        return Err(Failure::new(Code::TokenInvalid, detail));
    };
    if action.tenant != SELF_ALIAS && action.tenant != principal.claimed_name() {
        // One sentence for another's tenant and for one that does not exist.
        let detail = "the token gives no access to the tenant in the path; `@me` stands for the token's own";
        return Err(Failure::new(Code::TenantForbidden, detail));
    }
    let scope = action.verb.scope();
    if !principal.has_scope(scope) {
        let detail = format!("the call needs a token with the scope `{scope}`");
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
