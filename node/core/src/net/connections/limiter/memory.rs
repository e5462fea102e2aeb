//! Keeps the buffers of all connections within a budget. The kernel fills them without the member's consent, so only closing frees them.

use std::{
    collections::HashMap,
    sync::{Weak, atomic::Ordering},
    time::Duration,
};

use super::ConnectionLimiter;
use crate::{runtime::memory::MemoryBudget, state::TenantId};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl ConnectionLimiter {
    /// Runs until the limiter is dropped.
    pub async fn limit_memory(this: Weak<Self>) {
        let mut interval = CHECK_INTERVAL;
        loop {
            tokio::time::sleep(interval).await;
            let Some(limiter) = this.upgrade() else { return };
            let budget = MemoryBudget::current().requests / 4 * 3;
            // A fast network can add most of the budget within one usual interval.
            interval = if limiter.shed_above(budget) > budget / 8 {
                CHECK_INTERVAL / 5
            } else {
                CHECK_INTERVAL
            };
        }
    }

    /// Returns the bytes that the connections held.
    fn shed_above(&self, budget: u64) -> u64 {
        let state = self.state();
        let connections = state
            .entries
            .values()
            .filter_map(|entry| Some((entry.activity.clone(), entry.task.clone()?)));
        let connections: Vec<_> = connections.collect();
        drop(state);
        let mut total = 0;
        let measured = connections
            .iter()
            .map(|connection| (connection.0.tenant(), connection.0.buffered_bytes(), connection))
            .inspect(|(_, bytes, _)| total += bytes);
        for (activity, task) in excess(measured, budget) {
            activity.force_shed();
            task.abort();
            self.shed.fetch_add(1, Ordering::Relaxed);
            if let Some(left_out) = self.error_log.sample() {
                let tenant_id = activity.tenant().map(|tenant| tenant.0);
                tracing::warn!(
                    tenant_id,
                    left_out,
                    "closed a connection of the tenant with the most unread and unsent data"
                );
            }
        }
        total
    }
}

/// Selects the largest connection of the tenant that holds most, until the rest fits the budget.
fn excess<T>(connections: impl Iterator<Item = (Option<TenantId>, u64, T)>, budget: u64) -> Vec<T> {
    let mut tenants = HashMap::<_, (u64, Vec<_>)>::new();
    let mut total = 0;
    for (tenant, bytes, connection) in connections.filter(|(_, bytes, _)| *bytes > 0) {
        let (held, list) = tenants.entry(tenant).or_default();
        *held += bytes;
        total += bytes;
        list.push((bytes, connection));
    }
    tenants
        .values_mut()
        .for_each(|(_, list)| list.sort_unstable_by_key(|(bytes, _)| *bytes));
    let mut selected = Vec::new();
    while total > budget
        && let Some((held, list)) = tenants.values_mut().max_by_key(|(held, _)| *held)
        && let Some((bytes, connection)) = list.pop()
    {
        *held -= bytes;
        total -= bytes;
        selected.push(connection);
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenant_that_holds_most_loses_its_largest_connections() {
        let connections =
            [(1, 30), (1, 40), (1, 35), (2, 50), (2, 0), (3, 1)].map(|(tenant, bytes)| (Some(TenantId(tenant)), bytes, bytes));
        for (budget, expected) in [(156, &[][..]), (155, &[40]), (81, &[40, 35]), (80, &[40, 35, 50])] {
            assert_eq!(excess(connections.into_iter(), budget), expected);
        }
    }
}
