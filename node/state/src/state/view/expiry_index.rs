//! Finds one tenant's expired records among those of others. The index is ordered by time and then by tenant, so one seek skips all records
//! that another tenant has for a millisecond.

use super::View;
use crate::{
    state::{maintenance::WorkLimit, rows::keys, tenants::TenantId},
    storage::{Direction, Keyspace, StoreError},
};

/// A position in the expiry index.
#[derive(Clone, Debug)]
pub struct ExpiryPosition {
    expires_ms: u64,
    pub tenant: TenantId,
    key: String,
}

impl ExpiryPosition {
    fn start(expires_ms: u64, tenant: TenantId) -> Self {
        ExpiryPosition {
            expires_ms,
            tenant,
            key: String::new(),
        }
    }

    /// Returns the position after this tenant's records of this millisecond.
    pub fn after_tenant(&self) -> Self {
        Self::start(self.expires_ms, TenantId(self.tenant.0.saturating_add(1)))
    }
}

impl View {
    /// Returns the first unswept record at or after `from` that has expired. Blocks.
    pub fn first_expired(&self, from: Option<&ExpiryPosition>, now_ms: u64) -> Result<Option<ExpiryPosition>, StoreError> {
        let from = from.map(|from| keys::ttl(from.expires_ms, from.tenant, &from.key));
        let from = from.unwrap_or_default().max(self.tables.ttl_cursor.clone());
        if from >= keys::ttl_end(now_ms) {
            return Ok(None);
        }
        let mut rows = self
            .reader
            .range(Keyspace::Ttl, keys::ttl_until(from, now_ms), Direction::Ascending);
        let Some((row, _)) = rows.next().transpose()? else {
            return Ok(None);
        };
        let (expires_ms, tenant, key) = keys::parse_ttl(&row)?;
        Ok(Some(ExpiryPosition {
            expires_ms,
            tenant,
            key: key.to_owned(),
        }))
    }

    /// Returns expired keys of the tenant of `from`, and the position at which there may be more. Blocks.
    pub fn expired_keys_from(
        &self,
        from: &ExpiryPosition,
        now_ms: u64,
        limit: WorkLimit,
    ) -> Result<(Vec<String>, Option<ExpiryPosition>), StoreError> {
        let mut keys = Vec::new();
        let mut position = from.clone();
        for _ in 0..limit.rows {
            let Some(found) = self.first_expired(Some(&position), now_ms)? else {
                return Ok((keys, None));
            };
            position = ExpiryPosition::start(found.expires_ms + u64::from(found.tenant > from.tenant), from.tenant);
            if found.tenant == from.tenant {
                position.key = format!("{}\0", found.key);
                keys.push(found.key);
            }
        }
        Ok((keys, Some(position)))
    }
}
