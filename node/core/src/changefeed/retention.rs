//! History retention policy, read from the latest view. A tenant retains as many bytes as its storage quota, for the cluster's retention
//! period.

use std::time::Duration;

use crate::state::{TenantId, Views};

/// Bytes that a tenant retains even if its quota is smaller.
const MIN_RETAINED_BYTES: u64 = 16 << 20;

/// Provides the retention limits for history.
pub trait RetentionPolicy: Send {
    /// Returns the bytes of history to retain for a tenant, or `None` if it was deleted.
    fn bytes(&self, tenant: TenantId) -> Option<u64>;

    /// Returns the age after which changes may be dropped.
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
