//! The part of each tenant's account summary that is needed without I/O.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    keys,
    rows::{self, AccountSummary},
};
use crate::{
    state::tenants::TenantId,
    storage::{Direction, Keyspace, Reader, StoreError},
};

/// Delay before expired tokens and sessions are swept, so that a tenant needs at most about one command a minute.
const SWEEP_DELAY_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Entry {
    revoked: u64,
    has_users: bool,
    /// No token or session expires earlier.
    expiry_ms: Option<u64>,
}

/// Cheap to clone. It is copied only for a revocation, a first user or a change of a tenant's earliest expiry.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccountTable(Arc<BTreeMap<TenantId, Entry>>);

impl AccountTable {
    pub(crate) fn load(reader: &dyn Reader) -> Result<Self, StoreError> {
        let mut table = AccountTable::default();
        for row in reader.range(Keyspace::Accounts, keys::summaries(), Direction::Ascending) {
            let (key, value) = row?;
            table.update(keys::parse_summary(&key)?, &rows::decode(&value)?);
        }
        Ok(table)
    }

    pub(super) fn update(&mut self, tenant: TenantId, summary: &AccountSummary) {
        let entry = Entry {
            revoked: summary.revoked,
            has_users: summary.users > 0,
            expiry_ms: summary.token_expiry_ms.into_iter().chain(summary.session_expiry_ms).min(),
        };
        if entry == self.get(tenant) {
            return;
        }
        let entries = Arc::make_mut(&mut self.0);
        if entry == Entry::default() {
            entries.remove(&tenant);
        } else {
            entries.insert(tenant, entry);
        }
    }

    fn get(&self, tenant: TenantId) -> Entry {
        self.0.get(&tenant).copied().unwrap_or_default()
    }

    /// Returns the revision of the tenant's last revocation, or 0.
    pub(crate) fn revoked(&self, tenant: TenantId) -> u64 {
        self.get(tenant).revoked
    }

    pub(crate) fn has_users(&self, tenant: TenantId) -> bool {
        self.get(tenant).has_users
    }

    /// Returns the tenant whose sweep has been due for the longest time.
    pub(crate) fn sweep_due(&self, now_ms: u64, is_frozen: impl Fn(TenantId) -> bool) -> Option<TenantId> {
        let expiries = self.0.iter().filter_map(|(tenant, entry)| Some((entry.expiry_ms?, *tenant)));
        let (expiry_ms, tenant) = expiries.filter(|(_, tenant)| !is_frozen(*tenant)).min()?;
        (expiry_ms.saturating_add(SWEEP_DELAY_MS) <= now_ms).then_some(tenant)
    }
}
