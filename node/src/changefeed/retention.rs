//! What each tenant is owed of history: as many bytes as it may store, and so much time. In: the latest view. Out: the two. Absent: what happens
//! to more (`ledger`).

use std::time::Duration;

use crate::state::{TenantId, Views};

/// A tenant with a smaller quota has so much nevertheless, bytes.
const MIN_RETAINED_BYTES: u64 = 16 << 20;

/// Who says it.
pub trait RetentionPolicy: Send {
    /// Bytes of a tenant's changes; none when there is no such tenant any more.
    fn bytes(&self, tenant: TenantId) -> Option<u64>;

    /// What is older may go.
    fn retention(&self) -> Duration;
}

impl RetentionPolicy for Views {
    fn bytes(&self, tenant: TenantId) -> Option<u64> {
        let view = self.peek();
        view.limits(tenant).map(|limits| limits.quota_storage.max(MIN_RETAINED_BYTES))
    }

    fn retention(&self) -> Duration {
        Duration::from_millis(self.peek().settings().history_retention_ms)
    }
}
