//! Reads of a tenant's tokens, users, sessions and audit trail. A row may outlive its expiry until it is swept, and a released tenant
//! keeps its rows, so the caller checks a token's expiry and the tenant's state. Tenants are named by their permanent id.

use std::cmp::Reverse;

use super::View;
use crate::{
    state::{
        access::Permissions,
        accounts::{
            AuditEntry, CredentialId, Token, TokenHash, User,
            commands::transfer_target,
            keys::{self, Trail},
            rows::{self, AccountSummary, UserRow},
        },
        codec::fields::Message,
        tenants::TenantId,
    },
    storage::{Direction, KeyRange, Keyspace, StoreError},
};

impl View {
    /// Returns a number that grows whenever a token of the tenant becomes invalid before its expiry, or its permissions change. It is
    /// equal on all members. A result of [`View::credential`] may be cached until it changes. No I/O.
    pub fn revocations(&self, tenant: TenantId) -> u64 {
        let is_deleted = tenant.0 < self.tables.next_tenant && self.tables.tenants.by_permanent_id(tenant).is_none();
        if is_deleted {
            u64::MAX
        } else {
            self.tables.accounts.revoked(tenant)
        }
    }

    /// Returns the permissions of a token, or of a session's access token, if the stored hash is `hash`. Blocks.
    pub fn credential(&self, tenant: TenantId, id: &CredentialId, hash: &TokenHash) -> Result<Option<Permissions>, StoreError> {
        Ok(match id {
            CredentialId::Token(id) => {
                let token = self.account_row::<Token>(&keys::token(tenant, *id))?;
                token.filter(|token| token.hash == *hash).map(|token| token.permissions)
            }
            CredentialId::Session { user, session } => {
                let row = self.account_row::<UserRow>(&keys::user(tenant, user))?;
                let row = row.filter(|row| row.session(*session).is_some_and(|session| session.has_access_token(hash)));
                row.map(|row| row.user.permissions)
            }
        })
    }

    /// Whether the token exists. Blocks.
    pub fn has_token(&self, tenant: TenantId, id: u128) -> Result<bool, StoreError> {
        Ok(self.reader.get(Keyspace::Accounts, &keys::token(tenant, id))?.is_some())
    }

    /// Whether the session exists. Blocks.
    pub fn has_session(&self, tenant: TenantId, user: &str, session: u128) -> Result<bool, StoreError> {
        let row = self.account_row::<UserRow>(&keys::user(tenant, user))?;
        Ok(row.is_some_and(|row| row.session(session).is_some()))
    }

    /// Looks up a user by name. Blocks.
    pub fn user(&self, tenant: TenantId, name: &str) -> Result<Option<User>, StoreError> {
        Ok(self.account_row::<UserRow>(&keys::user(tenant, name))?.map(|row| row.user))
    }

    /// Returns up to `limit` unexpired tokens with an id above `after`, ordered by id. Blocks.
    pub fn tokens(&self, tenant: TenantId, after: Option<u128>, limit: usize, now_ms: u64) -> Result<Vec<Token>, StoreError> {
        let now_ms = self.effective_time(now_ms);
        let tokens = self.account_rows::<Token>(keys::tokens(tenant, after), Direction::Ascending);
        let unexpired = tokens.filter(|token| !token.as_ref().is_ok_and(|token| token.expires_at_ms <= now_ms));
        unexpired.take(limit).collect()
    }

    /// Returns up to `limit` users whose name sorts after `after`, ordered by name. Blocks.
    pub fn users(&self, tenant: TenantId, after: Option<&str>, limit: usize) -> Result<Vec<User>, StoreError> {
        let rows = self.account_rows::<UserRow>(keys::users(tenant, after), Direction::Ascending);
        rows.take(limit).map(|row| Ok(row?.user)).collect()
    }

    /// Returns up to `limit` audit entries with a revision below `before`, newest first. Blocks.
    pub fn audit(&self, tenant: TenantId, before: Option<u64>, limit: usize) -> Result<Vec<AuditEntry>, StoreError> {
        let mut summary: AccountSummary = self.account_row(&keys::summary(tenant))?.unwrap_or_default();
        let mut entries = Vec::<AuditEntry>::new();
        for trail in Trail::ALL {
            let range = keys::audit_entries(tenant, trail, summary.trail(trail).from, before.unwrap_or(u64::MAX));
            for entry in self.account_rows(range, Direction::Descending).take(limit) {
                entries.push(entry?);
            }
        }
        entries.sort_by_key(|entry| Reverse(entry.revision));
        entries.truncate(limit);
        Ok(entries)
    }

    /// Whether the tenant's audit trail has a commit of this transfer. Blocks.
    pub fn was_restored_by(&self, tenant: TenantId, transfer: &str) -> Result<bool, StoreError> {
        let summary: AccountSummary = self.account_row(&keys::summary(tenant))?.unwrap_or_default();
        let range = keys::audit_entries(tenant, Trail::Changes, summary.changes.from, u64::MAX);
        let target = transfer_target(transfer);
        for entry in self.account_rows(range, Direction::Descending) {
            let entry: AuditEntry = entry?;
            if entry.target == target {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns a tenant whose expired tokens or sessions await `SweepAccounts`. No I/O.
    pub fn sweep_accounts_due(&self, now_ms: u64) -> Option<TenantId> {
        let now_ms = self.effective_time(now_ms);
        self.tables
            .accounts
            .sweep_due(now_ms, |tenant| self.tables.has_frozen_accounts(tenant, now_ms))
    }

    pub(super) fn account_row<M: Message>(&self, key: &[u8]) -> Result<Option<M>, StoreError> {
        self.reader.get(Keyspace::Accounts, key)?.as_ref().map(rows::decode).transpose()
    }

    fn account_rows<M: Message>(&self, range: KeyRange, direction: Direction) -> impl Iterator<Item = Result<M, StoreError>> {
        let found = self.reader.range(Keyspace::Accounts, range, direction);
        found.map(|row| rows::decode(&row?.1))
    }
}
