//! Registers, lists, changes and deletes users, and checks their passwords.

use kvfleet_api::{Code, account::Secret};
use tokio::time::{Instant, timeout_at};

use super::{
    AccountCall, Accounts, UserChange, failure,
    tokens::{new_id, to_ms, wall_clock},
};
use crate::{
    app::{
        action::{Action, Keys, Verb},
        failure::unexpected,
    },
    auth::{HasherBusy, Lane},
    limits::accounts::{AttemptVerdict, LoginName},
    protocol::problem::Failure,
    state::{
        access::Permissions,
        accounts::{AccountChange, AccountOutcome, AccountRefusal, PasswordHash, User},
    },
};

impl Accounts {
    /// Creates a user in the caller's tenant.
    ///
    /// # Errors
    /// `user-exists`, `too-many-credentials`; `overloaded` when too many passwords are queued; or the shard did not respond in time.
    pub async fn register(&self, call: &AccountCall, name: String, password: &Secret, permissions: Permissions) -> Result<User, Failure> {
        let user = User {
            id: new_id()?,
            name,
            permissions,
            password: self.hash_password(call, password).await?,
            created_at_ms: to_ms(wall_clock()),
        };
        self.change_account(call, AccountChange::CreateUser(user.clone())).await?;
        Ok(user)
    }

    /// Returns up to `limit` users whose names follow `after`.
    pub async fn users(&self, call: &AccountCall, after: Option<String>, limit: usize) -> Result<Vec<User>, Failure> {
        self.read_accounts(call, move |view, tenant, _| view.users(tenant, after.as_deref(), limit))
            .await
    }

    /// Changes a user, which ends its sessions. Returns its id, its permissions and the time of its creation in Unix milliseconds.
    ///
    /// # Errors
    /// `user-not-found`; `login-failed` for a wrong current password; `scope-missing` if a user who is not an admin changes permissions.
    pub async fn update_user(&self, call: &AccountCall, name: &str, change: UserChange) -> Result<(u128, Permissions, u64), Failure> {
        let tenant = call.admission.tenant();
        let deadline = call.options.deadline;
        // Without admin rights, the only allowed change is the caller's own password, and only with the current one.
        if change.permissions.is_some() || change.current_password.is_none() {
            let action = Action::new(&tenant.name, Verb::Manage, Keys::None, 0);
            let admitted = self.app.admit_part(call.admission.principal(), action, deadline).await;
            admitted.map_err(|denial| match denial.0.code {
                Code::ScopeMissing if change.permissions.is_none() => {
                    Failure::new(Code::InvalidBody, "/current_password: is required to change your own password")
                        .pointer("/current_password")
                }
                _ => denial,
            })?;
        }
        let mut verified = None;
        if let Some(current) = &change.current_password {
            let target = name.to_owned();
            let user = self.read_accounts(call, move |view, tenant, _| view.user(tenant, &target)).await?;
            let hash = user.ok_or_else(|| failure::refused(&AccountRefusal::UserNotFound))?.password;
            let login = (tenant.name.clone(), name.to_owned());
            if !self
                .check_password(login, Lane::Authenticated(tenant.id), current, Some(&hash), deadline)
                .await?
            {
                return Err(failure::login_failed().pointer("/current_password"));
            }
            verified = Some(hash);
        }
        let password = match &change.password {
            Some(password) => Some(self.hash_password(call, password).await?),
            None => None,
        };
        let update = AccountChange::UpdateUser {
            name: name.to_owned(),
            verified,
            password,
            permissions: change.permissions,
        };
        match self.change_account(call, update).await? {
            AccountOutcome::UserUpdated {
                id,
                permissions,
                created_at_ms,
                ..
            } => Ok((id, permissions, created_at_ms)),
            _ => Err(unexpected("the result of another change")),
        }
    }

    /// Deletes a user and its sessions. Succeeds if it does not exist.
    pub async fn delete_user(&self, call: &AccountCall, name: String) -> Result<(), Failure> {
        self.change_account(call, AccountChange::DeleteUser { name }).await.map(drop)
    }

    async fn hash_password(&self, call: &AccountCall, password: &Secret) -> Result<PasswordHash, Failure> {
        let hashed = self.passwords.hash(Lane::Authenticated(call.admission.tenant().id), password);
        Ok(timeout_at(call.options.deadline, hashed).await.unwrap_or(Err(HasherBusy))?)
    }

    /// Returns whether the password matches `hash`, and counts a failure against the name.
    ///
    /// # Errors
    /// `rate-limited` after too many failures; `overloaded` when too many passwords are queued.
    pub(super) async fn check_password(
        &self,
        name: LoginName,
        lane: Lane,
        password: &Secret,
        hash: Option<&PasswordHash>,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let attempt = self.limits.attempt(name, password, hash);
        match self.limits.check_attempt(&attempt) {
            AttemptVerdict::Allowed => {}
            AttemptVerdict::KnownWrong => return Ok(false),
            AttemptVerdict::Throttled => return Err(failure::too_many_attempts()),
        }
        let verified = timeout_at(deadline, self.passwords.verify(lane, password, hash)).await;
        let is_match = verified.unwrap_or(Err(HasherBusy))?;
        if is_match {
            self.limits.record_success(&attempt);
        } else {
            self.limits.record_failure(attempt);
        }
        Ok(is_match)
    }
}
