//! Starts, renews and ends the sessions of users.

use kvfleet_api::{Code, access::bounds, account::Login, tenant::Access};

use super::{AccountCall, AccountOptions, Accounts, failure};
use crate::{
    app::{
        admission::active_tenant,
        blocking::blocking,
        failure::{not_applied, refusal, unexpected},
        principal::revoked,
    },
    auth::{ClaimedTenant, Lane, SignedPair, TokenTemplate, Trust, random_u128, unix_seconds},
    limits::accounts::Bucket,
    protocol::problem::Failure,
    state::{
        Refusal, TenantId,
        accounts::{AccountChange, AccountOutcome, CredentialId, Proof},
    },
};

impl Accounts {
    /// Counts a login against the rate limit of its tenant, which need not exist. Call this before any other work for it.
    ///
    /// # Errors
    /// `rate-limited`.
    pub fn count_login(&self, tenant: &str) -> Result<(), Failure> {
        self.count_request(Bucket::Login(tenant.to_owned()))
    }

    /// Starts a session in the tenant with this permanent id on this shard, which is `shard`. A missing tenant or user costs one hash,
    /// like a wrong password.
    ///
    /// # Errors
    /// `login-failed`, `rate-limited`, `overloaded`, `tenant-suspended`; or the shard did not respond in time.
    pub async fn login(
        &self,
        login: Login,
        tenant: Option<TenantId>,
        trust: &Trust,
        shard: u32,
        options: AccountOptions,
    ) -> Result<SignedPair, Failure> {
        let signer = trust.signer().ok_or_else(failure::no_token_key)?;
        let deadline = options.deadline;
        let mut found = None;
        if let Some(id) = tenant {
            let view = self
                .app
                .group
                .read_barrier(deadline)
                .await
                .map_err(|error| not_applied(error.into()))?
                .view;
            self.app.check_not_moved(&view, id)?;
            if let Some(tenant) = active_tenant(&view, &login.tenant) {
                let id = tenant.permanent_id();
                let name = login.username.clone();
                let user = blocking(&self.app.pools.points, id, deadline, move || view.user(id, &name)).await?;
                found = Some((tenant, user));
            }
        }
        let lane = Lane::Login(found.as_ref().map(|(tenant, _)| tenant.id));
        let found = found.and_then(|(tenant, user)| Some((tenant, user?)));
        let name = (login.tenant, login.username);
        let hash = found.as_ref().map(|(_, user)| &user.password);
        let is_match = self.check_password(name.clone(), lane, &login.password, hash, deadline).await?;
        let (tenant, user) = match found {
            Some(found) if is_match => found,
            found => {
                // An unknown name may be a password that was typed into the wrong field.
                let tenant = (lane != Lane::Login(None)).then_some(name.0);
                let user = found.map(|(_, user)| user.name);
                tracing::info!(tenant, user, trace_id = options.trace_id, "login failed");
                return Err(failure::login_failed());
            }
        };
        if tenant.config.limits.access == Access::Suspended {
            return Err(refusal(Refusal::TenantSuspended));
        }

        let now = unix_seconds();
        let session = random()?;
        let expires_at = now + bounds::SESSION_TTL;
        let id = CredentialId::Session {
            user: user.name.clone(),
            session,
        };
        let claimed = ClaimedTenant::of(&tenant, shard);
        let pair = signer.pair(&TokenTemplate::new(claimed, &id, &user.permissions, expires_at, random()?), now, 0);
        let subject = format!("user:{}", user.name);
        let change = AccountChange::Login {
            user: user.name,
            verified: user.password,
            session,
            pair: pair.stored.clone(),
            expires_at_ms: expires_at.saturating_mul(1_000),
        };
        let outcome = self
            .propose_account(tenant.permanent_id(), subject, Proof::None, change, &options)
            .await?;
        outcome.map(|_| pair).map_err(|_| failure::login_failed())
    }

    /// Replaces the pair of the caller's session. The caller must have presented the refresh token.
    ///
    /// # Errors
    /// `token-invalid` if the session has ended, which the reuse of a refresh token causes.
    pub async fn refresh(&self, call: &AccountCall, trust: &Trust) -> Result<SignedPair, Failure> {
        let principal = call.admission.principal();
        let wrong_token = || Failure::new(Code::TokenInvalid, "send the session's refresh token as the bearer token");
        let template = TokenTemplate::following(principal.credential()).ok_or_else(wrong_token)?;
        let token = principal.issued().ok_or_else(wrong_token)?;
        let signer = trust.signer().ok_or_else(failure::no_token_key)?;
        let (user, session) = self.live_session(call).await?;
        let change = AccountChange::Refresh {
            user,
            session,
            presented: token.hash,
            next: signer.pair(&template, unix_seconds(), random()?).stored,
        };
        match self.change_account(call, change).await? {
            // For a repeated refresh, this signs the pair of the first one again.
            AccountOutcome::Refreshed { issued_at, salt, .. } => Ok(signer.pair(&template, issued_at, salt)),
            AccountOutcome::SessionEnded => {
                let detail = "this refresh token has already been used, so it may be stolen and its session has ended; log in again";
                Err(Failure::new(Code::TokenInvalid, detail))
            }
            _ => Err(unexpected("the result of another change")),
        }
    }

    /// Ends the caller's session.
    pub async fn logout(&self, call: &AccountCall) -> Result<(), Failure> {
        let (user, session) = self.live_session(call).await?;
        self.change_account(call, AccountChange::Logout { user, session }).await.map(drop)
    }

    /// Returns the user and id of the caller's session if it still exists, so that the token of an ended one writes no log entry.
    async fn live_session(&self, call: &AccountCall) -> Result<(String, u128), Failure> {
        let Some((user, session)) = call.admission.principal().session() else {
            let detail = "only the token of a session can log out; an admin revokes other credentials";
            return Err(Failure::new(Code::ScopeMissing, detail).pointer("Authorization"));
        };
        let name = user.to_owned();
        let exists = self
            .read_accounts(call, move |view, tenant, _| view.has_session(tenant, &name, session))
            .await?;
        exists.then(|| (user.to_owned(), session)).ok_or_else(revoked)
    }
}

fn random() -> Result<u128, Failure> {
    random_u128().ok_or_else(failure::no_randomness)
}
