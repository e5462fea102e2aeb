//! Use cases for a tenant's tokens, users, sessions and audit trail, and the steps that they share.
//!
//! Passwords are hashed and tokens are signed before a change is proposed, so the log holds only hashes. The state machine checks that the
//! caller's credential still holds when it applies the change.

mod failure;
mod sessions;
mod tokens;
mod users;

use std::time::Duration;

use kvfleet_api::{account::Secret, record::Ack};
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::Admission,
    blocking::blocking,
    failure::{not_applied, unexpected_response},
    principal::Principal,
    read::ReadOptions,
    service::App,
};
use crate::{
    auth::PasswordHasher,
    limits::accounts::{AccountLimits, Bucket},
    protocol::problem::Failure,
    state::{
        Command, Refusal, Response, TenantId, View,
        access::Permissions,
        accounts::{AccountChange, AccountCommand, AccountOutcome, AccountRefusal, Actor, AuditEntry, Proof},
    },
    storage::StoreError,
};

/// Maximum proposals of a change whose tenant is reconfigured at the same time.
const MAX_ATTEMPTS: u32 = 3;

/// The options of any account request.
#[derive(Clone, Debug)]
pub struct AccountOptions {
    pub trace_id: String,
    pub ack: Ack,
    pub deadline: Instant,
}

/// The kind of an account request, which determines the permission and the rate limit that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountVerb<'a> {
    /// Create or list.
    Manage,
    Revoke,
    /// Change this user, which an admin or that user may do.
    UpdateUser(&'a str),
    /// Refresh or log out.
    Session,
}

/// A validated request for a token.
#[derive(Clone, Debug)]
pub struct TokenRequest {
    pub name: String,
    pub permissions: Permissions,
    pub ttl: Duration,
}

/// A validated change of a user.
#[derive(Clone, Debug)]
pub struct UserChange {
    pub password: Option<Secret>,
    pub current_password: Option<Secret>,
    pub permissions: Option<Permissions>,
}

/// An admitted account request.
#[derive(Debug)]
pub struct AccountCall {
    admission: Admission,
    verb: Verb,
    pub options: AccountOptions,
}

/// Entry point for the account requests of the data port.
pub struct Accounts {
    app: App,
    limits: AccountLimits,
    passwords: PasswordHasher,
}

impl Accounts {
    pub fn new(app: App) -> Self {
        Accounts {
            app,
            limits: AccountLimits::default(),
            passwords: PasswordHasher::default(),
        }
    }

    /// Authorises an account request, and counts it against its own rate limit.
    ///
    /// # Errors
    /// Those of [`App::admit`].
    pub async fn admit(
        &self,
        principal: &Principal,
        tenant: &str,
        kind: AccountVerb<'_>,
        options: AccountOptions,
    ) -> Result<AccountCall, Failure> {
        let verb = match kind {
            AccountVerb::UpdateUser(name) if principal.session().is_some_and(|(user, _)| user == name) => Verb::Whoami,
            AccountVerb::Manage | AccountVerb::Revoke | AccountVerb::UpdateUser(_) => Verb::Manage,
            AccountVerb::Session => Verb::Session,
        };
        let action = Action::new(tenant, verb, Keys::None, 0);
        let admission = self.app.admit_part(principal, action, options.deadline).await?;
        let id = admission.tenant().permanent_id();
        let bucket = match (kind, principal.session()) {
            (AccountVerb::Manage, _) => Bucket::Manage(id),
            // A refresh token is admitted without its row, so that of an ended session must not use up the user's rate.
            (AccountVerb::Session, Some((_, session))) => Bucket::Subject(id, format!("session:{session:x}")),
            _ => Bucket::Subject(id, admission.actor()?),
        };
        self.count_request(bucket)?;
        Ok(AccountCall { admission, verb, options })
    }

    /// Returns up to `limit` audit entries with a revision below `before`, newest first.
    pub async fn audit(&self, call: &AccountCall, before: Option<u64>, limit: usize) -> Result<Vec<AuditEntry>, Failure> {
        self.read_accounts(call, move |view, tenant, _| view.audit(tenant, before, limit))
            .await
    }

    fn count_request(&self, bucket: Bucket) -> Result<(), Failure> {
        if self.limits.try_acquire(bucket) {
            Ok(())
        } else {
            Err(failure::rate_limited())
        }
    }

    /// Reads linearizably. `read` also gets the time of the read, in Unix milliseconds.
    async fn read_accounts<T: Send + 'static>(
        &self,
        call: &AccountCall,
        read: impl FnOnce(&View, TenantId, u64) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Failure> {
        let principal = call.admission.principal();
        let tenant = call.admission.tenant();
        let deadline = call.options.deadline;
        let action = Action::new(&tenant.name, call.verb, Keys::None, 0);
        let (_, point) = self.app.read_point(principal, &action, ReadOptions::default(), deadline).await?;
        let id = tenant.permanent_id();
        blocking(&self.app.pools.points, id, deadline, move || read(&point.view, id, point.now_ms)).await
    }

    /// Proposes a change on behalf of the caller.
    async fn change_account(&self, call: &AccountCall, change: AccountChange) -> Result<AccountOutcome, Failure> {
        let principal = call.admission.principal();
        let deadline = call.options.deadline;
        for _ in 0..MAX_ATTEMPTS {
            let action = Action::new(&call.admission.tenant().name, call.verb, Keys::None, 0);
            // The state machine does not check whether the tenant of an issued token is suspended.
            let admission = self.app.admit_behind_barrier(principal, action, deadline).await?;
            let tenant = admission.tenant();
            let subject = admission.actor()?;
            match self
                .propose_account(
                    tenant.permanent_id(),
                    subject,
                    principal.proof(tenant),
                    change.clone(),
                    &call.options,
                )
                .await?
            {
                Err(AccountRefusal::ConfigurationChanged) => {}
                outcome => return outcome.map_err(|refusal| failure::refused(&refusal)),
            }
        }
        Err(failure::refused(&AccountRefusal::ConfigurationChanged))
    }

    /// Proposes a change, and waits for the acknowledgement that the request asks for.
    async fn propose_account(
        &self,
        tenant: TenantId,
        subject: String,
        proof: Proof,
        change: AccountChange,
        options: &AccountOptions,
    ) -> Result<Result<AccountOutcome, AccountRefusal>, Failure> {
        self.app.wait_for_thaw(tenant, options.deadline).await?;
        let is_revocation = is_revocation(&change);
        let trace_id = options.trace_id.clone();
        let actor = Actor { subject, trace_id, proof };
        let command = Command::Account(Box::new(AccountCommand { tenant, actor, change }));
        let outcome = match self.app.group.propose(command, options.deadline).await? {
            Response::Account(outcome) => outcome,
            // A missing tenant also gets this refusal.
            Response::Refused(Refusal::Account(refusal @ AccountRefusal::CredentialRevoked)) if self.app.may_move_tenants() => {
                let barrier = self.app.group.read_barrier(options.deadline).await;
                self.app
                    .check_not_moved(&barrier.map_err(|error| not_applied(error.into()))?.view, tenant)?;
                return Ok(Err(refusal));
            }
            Response::Refused(Refusal::Account(refusal)) => return Ok(Err(refusal)),
            Response::Refused(other) => return Err(self.app.command_refused(other)),
            other => return Err(unexpected_response(&other)),
        };
        if let AccountOutcome::Done { revision }
        | AccountOutcome::UserUpdated { revision, .. }
        | AccountOutcome::Refreshed { revision, .. } = &outcome
        {
            self.app.wait_for_ack(options.ack, Some(*revision), options.deadline).await?;
            if is_revocation {
                self.app.group.wait_for_revocation(*revision).await;
            }
        }
        Ok(Ok(outcome))
    }
}

/// Whether the purpose of a change is, or may be, to end a credential.
fn is_revocation(change: &AccountChange) -> bool {
    match change {
        AccountChange::DeleteToken { .. }
        | AccountChange::DeleteAllTokens
        | AccountChange::UpdateUser { .. }
        | AccountChange::DeleteUser { .. }
        | AccountChange::Logout { .. } => true,
        AccountChange::CreateToken(_) | AccountChange::CreateUser(_) | AccountChange::Login { .. } | AccountChange::Refresh { .. } => false,
    }
}
