//! Limits the tenants that are loaded at once.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use tokio::sync::Semaphore;

/// Half of the transfers that a shard stages at once.
const TENANTS_PER_SHARD: usize = 4;
/// One larger tenant keeps its shard busy, and its downloads take about 32 MiB.
const SMALL_TENANT_BYTES: u64 = 4 << 20;
const SMALL_TENANTS: usize = 8;
const LARGE_TENANTS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Limit {
    LargeInShard(u32),
    Shard(u32),
    Small,
    Large,
}

#[derive(Default)]
pub(super) struct Slots(RefCell<BTreeMap<Limit, Arc<Semaphore>>>);

impl Slots {
    /// Waits until a tenant of this size may be loaded. Dropping the result frees its slot.
    pub(super) async fn acquire(&self, shard: u32, bytes: u64) -> impl Sized + use<> {
        let any = (Limit::Shard(shard), TENANTS_PER_SHARD);
        let limits = if bytes <= SMALL_TENANT_BYTES {
            vec![any, (Limit::Small, SMALL_TENANTS)]
        } else {
            vec![(Limit::LargeInShard(shard), 1), any, (Limit::Large, LARGE_TENANTS)]
        };
        let mut permits = Vec::new();
        for (limit, size) in limits {
            let semaphore = Arc::clone(self.0.borrow_mut().entry(limit).or_insert_with(|| Arc::new(Semaphore::new(size))));
            permits.push(semaphore.acquire_owned().await);
        }
        permits
    }
}
