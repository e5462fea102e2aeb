//! Authorisation. Every request on the data port needs an `Admission` before it touches a tenant's records or uses the tenant's share of
//! the member.
//!
//! A member may lag behind the group, so a denial based on its latest view is checked again behind a read barrier. A slow member therefore
//! never rejects a tenant that was just created or got new credentials. A wrong password is the exception, so that unauthenticated
//! clients cannot cause work for the group.
//!
//! An admission may be outdated too. The leader confirms that of a write, and a local read relies on a lease (`raft::access`).

use std::sync::Arc;

use kvfleet_api::{
    Code,
    tenant::{Access, TenantState},
};
use tokio::time::Instant;

use super::{
    action::{Action, CostEstimate, Keys, Verb},
    blocking::blocking,
    failure,
    principal::Principal,
    service::App,
};
use crate::{
    auth::{CachedRow, Credential, CredentialKind},
    limits::rate::RateScope,
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{EntryId, Refusal, Tenant, View, access::Permissions},
};

/// Path segment that stands for the token's own tenant.
pub const SELF_ALIAS: &str = "@me";

/// Proof that a request is authorised, with the tenant that it applies to.
#[derive(Clone, Debug)]
pub struct Admission {
    principal: Principal,
    tenant: Arc<Tenant>,
    /// The row that admitted an issued token.
    row: Option<Arc<CachedRow>>,
    estimate: CostEstimate,
    /// The last entry of the view that admitted the request.
    applied: Option<EntryId>,
    /// The revision of that view.
    revision: u64,
}

/// The identity and permissions of an admitted caller.
#[derive(Clone, Debug)]
pub struct Identity {
    pub subject: String,
    pub permissions: Permissions,
    /// The time at which the token or its grants expire, in Unix seconds.
    pub expires_at: Option<u64>,
}

/// Whether a view includes everything that was committed before the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    MayLag,
    UpToDate,
}

impl Admission {
    pub fn tenant(&self) -> &Arc<Tenant> {
        &self.tenant
    }

    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    pub fn estimate(&self) -> CostEstimate {
        self.estimate
    }

    /// Whether admitting the same action in `view` is certain to give this result again. A token or a grant can lapse without a log entry.
    pub(super) fn holds_in(&self, view: &View) -> bool {
        self.applied == view.applied() && !self.principal.depends_on_grants() && self.principal.credential().check_current().is_ok()
    }

    /// Describes the caller. Fails if its grant has expired since the admission.
    pub fn identity(&self) -> Result<Identity, Failure> {
        let rights = self.principal.rights(&self.tenant, self.row.as_deref())?;
        Ok(Identity {
            subject: self.principal.subject(&rights),
            expires_at: [self.principal.credential().valid_until, rights.expires_at()]
                .into_iter()
                .flatten()
                .min(),
            permissions: rights.permissions.into_owned(),
        })
    }

    /// Returns the caller's name in the audit trail. Many people may share a grant, so it includes the bearer of an external token.
    pub(super) fn actor(&self) -> Result<String, Failure> {
        let subject = self.identity()?.subject;
        Ok(match &self.principal.credential().kind {
            CredentialKind::External(bearer) => format!("{subject} {}", bearer.describe()),
            _ => subject,
        })
    }
}

impl App {
    /// Authorises a request and counts it against the tenant's rate limit. Reads are admitted in the module `read` instead, by the same
    /// function `admit`.
    ///
    /// # Errors
    /// `token-invalid`, `token-expired`, `tenant-forbidden`, `scope-missing`, `tenant-suspended`, `tenant-read-only`, `rate-limited`, or an
    /// error of the read barrier that confirms a denial. `overloaded` if the tenant has left, or stays frozen for a write.
    pub async fn admit(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        let admission = self.admit_part(principal, action, deadline).await?;
        self.count_request(&admission, RateScope::Leader)?;
        Ok(admission)
    }

    /// Like [`App::admit`], but does not count against the rate limit: for the next part of a request, or one that is counted elsewhere.
    pub async fn admit_part(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        match self.admit_cached(principal, &action) {
            Ok(admission) if admission.tenant.departure.is_none() => Ok(admission),
            // Boxed to keep the future of the hot path small.
            _ => Box::pin(self.admit_after_thaw(principal, &action, deadline)).await,
        }
    }

    /// Holds a write during a freeze. It is admitted first, so that a revoked token takes none of its tenant's wait slots.
    async fn admit_after_thaw(&self, principal: &Principal, action: &Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        let admission = self.admit_or_confirm(principal, action, deadline).await?;
        if !(action.verb.is_write() && self.is_frozen(principal.claimed_id())) {
            return Ok(admission);
        }
        self.wait_for_thaw(principal.claimed_id(), deadline).await?;
        self.admit_or_confirm(principal, action, deadline).await
    }

    /// Runs `propose`, which must pass its argument to the group. If the leader finds that the tenant's access has changed since
    /// `admission`, nothing is applied. `action` is then admitted again behind a read barrier, and `propose` is repeated.
    /// That ends at the deadline.
    pub(super) async fn propose_admitted<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        admission: &Admission,
        action: Action<'_>,
        mut cost: ForwardCost,
        deadline: Instant,
        propose: impl Fn(ForwardCost) -> F,
    ) -> Result<T, Failure> {
        cost.admitted_at = Some(admission.revision);
        loop {
            match propose(cost).await {
                Err(Failure(problem)) if failure::is_access_changed(&problem) && Instant::now() < deadline => {}
                result => return result,
            }
            let renewed = Box::pin(self.admit_behind_barrier(&admission.principal, action, deadline)).await?;
            cost.admitted_at = Some(renewed.revision);
            // The leader has counted the request already.
            cost.requests = 0;
        }
    }

    /// Authorises a change, which has not been proposed, in a view that has every acknowledged revocation.
    pub(super) async fn admit_behind_barrier(
        &self,
        principal: &Principal,
        action: Action<'_>,
        deadline: Instant,
    ) -> Result<Admission, Failure> {
        let barrier = self.group.read_barrier(deadline).await;
        let view = barrier.map_err(|error| failure::not_applied(error.into()))?.view;
        self.admit_in(&view, Freshness::UpToDate, principal, &action, deadline).await
    }

    /// Precedes the admission of a request that this member serves alone. Waits briefly if its view may lack a revocation.
    pub async fn renew_access_lease(&self) {
        self.group.renew_access_lease().await;
    }

    /// Whether the latest view allows an optional part of a request, such as returning the written record. A denial is not confirmed.
    pub async fn allows(&self, principal: &Principal, action: Action<'_>, deadline: Instant) -> bool {
        let view = self.views.latest();
        self.admit_in(&view, Freshness::MayLag, principal, &action, deadline).await.is_ok()
    }

    /// Authorises a request in the latest view, without I/O. A denial needs confirmation.
    pub(super) fn admit_cached(&self, principal: &Principal, action: &Action<'_>) -> Result<Admission, Failure> {
        let view = self.views.peek();
        admit(&view, principal, principal.cached_row(&view), action)
    }

    async fn admit_or_confirm(&self, principal: &Principal, action: &Action<'_>, deadline: Instant) -> Result<Admission, Failure> {
        match self
            .admit_in(&self.views.latest(), Freshness::MayLag, principal, action, deadline)
            .await
        {
            Err(denial) if !principal.is_denial_final(denial.0.code) && !failure::is_moving(&denial.0) => {
                let point = self.group.read_barrier(deadline).await?;
                self.admit_in(&point.view, Freshness::UpToDate, principal, action, deadline).await
            }
            decision => decision,
        }
    }

    /// Authorises a request in `view`. Reads the row of an issued token, unless it is cached.
    pub(super) async fn admit_in(
        &self,
        view: &Arc<View>,
        freshness: Freshness,
        principal: &Principal,
        action: &Action<'_>,
        deadline: Instant,
    ) -> Result<Admission, Failure> {
        let mut row = principal.cached_row(view);
        if row.is_none() && principal.issued().is_some() && !principal.is_refresh_token() {
            row = Box::pin(self.read_row(view, freshness, principal, deadline)).await?;
        }
        admit(view, principal, row, action).map_err(|denial| self.check_not_moved(view, principal.claimed_id()).err().unwrap_or(denial))
    }

    /// Reads and caches the row of an issued token.
    async fn read_row(
        &self,
        view: &Arc<View>,
        freshness: Freshness,
        principal: &Principal,
        deadline: Instant,
    ) -> Result<Option<Arc<CachedRow>>, Failure> {
        let Some(token) = principal.issued() else { return Ok(None) };
        let Ok(tenant) = principal.tenant(view) else { return Ok(None) };
        let reader = Arc::clone(view);
        let id = token.id.clone();
        let hash = token.hash;
        let tenant = tenant.permanent_id();
        let found = blocking(&self.pools.points, tenant, deadline, move || reader.credential(tenant, &id, &hash)).await?;
        let revocations = view.revocations(tenant);
        let row = match (found, freshness) {
            (Some(permissions), _) => Arc::new(CachedRow::Present {
                tenant,
                revocations,
                permissions,
            }),
            (None, Freshness::UpToDate) => Arc::new(CachedRow::Revoked),
            (None, Freshness::MayLag) => return Ok(None),
        };
        token.row.store(Some(Arc::clone(&row)));
        Ok(Some(row))
    }

    /// Counts a request against the rate limit before any work is done for it. Requires an admission, so that a revoked token cannot use up
    /// its tenant's rate.
    pub(super) fn count_request(&self, admission: &Admission, scope: RateScope) -> Result<(), Failure> {
        let tenant = &admission.tenant;
        let result = self.group.rates().try_acquire(tenant.id, &tenant.config.limits.rate_limit, scope);
        result.map_err(failure::rate_limited)
    }

    /// Whether this member's latest view accepts the credential, as far as that is known without I/O.
    pub fn is_token_current(&self, principal: &Principal) -> bool {
        let action = Action::new(principal.claimed_name(), Verb::Whoami, Keys::None, 0);
        self.admit_cached(principal, &action).is_ok()
    }

    /// Like [`App::is_token_current`], but also true if the tenant is suspended. This authorises nothing.
    pub fn is_authenticated(&self, principal: &Principal) -> bool {
        let action = Action::new(principal.claimed_name(), Verb::Whoami, Keys::None, 0);
        let denial = self.admit_cached(principal, &action).err();
        denial.is_none_or(|denial| denial.0.code == Code::TenantSuspended)
    }

    /// Binds a password, or a ServiceAccount or OIDC token, to a tenant of this shard. Any pod can send one, so it must have a grant before
    /// it uses anything of the tenant's. Fails like [`App::admit`].
    pub async fn bind_external(&self, credential: &Arc<Credential>, tenant: &Tenant, deadline: Instant) -> Result<Principal, Failure> {
        let principal = Principal::new(credential, tenant);
        self.admit_part(&principal, Action::new(&tenant.name, Verb::Whoami, Keys::None, 0), deadline)
            .await?;
        Ok(principal)
    }
}

/// Authorises an action in `view`. Blocks if the row of an issued token is not cached.
pub fn admit_blocking(view: &View, principal: &Principal, action: &Action<'_>) -> Result<Admission, Failure> {
    let mut row = principal.cached_row(view);
    if let (None, Some(token)) = (&row, principal.issued())
        && let Some(permissions) = view.credential(principal.claimed_id(), &token.id, &token.hash)?
    {
        let tenant = principal.claimed_id();
        let revocations = view.revocations(principal.claimed_id());
        row = Some(Arc::new(CachedRow::Present {
            tenant,
            revocations,
            permissions,
        }));
    }
    admit(view, principal, row, action)
}

pub(super) fn active_tenant(view: &View, name: &str) -> Option<Arc<Tenant>> {
    view.tenant(name).filter(|tenant| tenant.state == TenantState::Active)
}

/// Decides whether `principal` may perform `action` in `view`. This is the only authorisation point. `row` is the row that `view` has for
/// an issued token.
fn admit(view: &View, principal: &Principal, row: Option<Arc<CachedRow>>, action: &Action<'_>) -> Result<Admission, Failure> {
    principal.credential().check_current().map_err(failure::unauthenticated)?;
    if principal.is_refresh_token() && action.verb != Verb::Session {
        let detail = "a refresh token works only for /api/v1/auth/refresh and /api/v1/auth/logout; send the access token";
        return Err(Failure::new(Code::TokenInvalid, detail));
    }
    let tenant = principal.tenant(view)?;
    let rights = principal.rights(&tenant, row.as_deref())?;
    if action.tenant != SELF_ALIAS && action.tenant != principal.claimed_name() {
        // The message must not reveal whether the other tenant exists.
        let detail = "the token gives no access to the tenant in the path; `@me` stands for the token's own";
        return Err(Failure::new(Code::TenantForbidden, detail));
    }
    action.check(&rights.permissions)?;
    action.meter_key();
    match tenant.config.limits.access {
        Access::Suspended => Err(failure::refusal(Refusal::TenantSuspended)),
        Access::ReadOnly if action.verb.is_write() => Err(failure::refusal(Refusal::TenantReadOnly)),
        Access::ReadOnly | Access::ReadWrite => Ok(Admission {
            principal: principal.clone(),
            tenant,
            row,
            estimate: action.estimate(),
            applied: view.applied(),
            revision: view.revision(),
        }),
    }
}
