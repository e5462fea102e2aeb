//! Chooses the least loaded shard for a new tenant, from the members' reports and the assignments made since. The caller checks that the
//! name is free.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_api::admin::MemberReport;

use crate::runtime::{key::Key, locked::Locked};

/// Maximum age of the members' reports before they are fetched again.
const LOAD_TTL: Duration = Duration::from_secs(5);
/// Time for which a name keeps its shard. Far longer than a write can be in flight or a cache can lag.
const ASSIGNMENT_TTL: Duration = Duration::from_secs(600);
/// A volume is nearly full if less than `1 / MIN_FREE_DIVISOR` of it is free.
const MIN_FREE_DIVISOR: u64 = 5;

/// The smallest value is the best shard. Fields are in order of priority for the derived `Ord`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardLoad {
    is_unknown: bool,
    is_nearly_full: bool,
    tenants: u64,
    shard: u32,
}

impl ShardLoad {
    pub fn of(shard: u32, reports: &[MemberReport]) -> Self {
        let newest = reports.iter().max_by_key(|report| report.applied_index);
        let mut disks = reports.iter().filter_map(|report| report.disk.as_ref());
        ShardLoad {
            is_unknown: newest.is_none(),
            is_nearly_full: disks.any(|disk| disk.room < disk.size / MIN_FREE_DIVISOR),
            tenants: newest.map_or(0, |report| report.tenants),
            shard,
        }
    }
}

/// One balancer per multi-shard cluster. Its lock is held while the members' reports are fetched.
#[derive(Default)]
pub struct Balancers(Locked<HashMap<Key, Arc<tokio::sync::Mutex<Balancer>>>>);

impl Balancers {
    pub fn get(&self, cluster: &Key) -> Arc<tokio::sync::Mutex<Balancer>> {
        self.0.lock().entry(cluster.clone()).or_default().clone()
    }

    /// Drops the state of a cluster that was deleted or replaced.
    pub fn forget(&self, cluster: &Key) {
        self.0.lock().remove(cluster);
    }
}

#[derive(Default)]
pub struct Balancer {
    updated_at: Option<Instant>,
    loads: Vec<ShardLoad>,
    /// Shard and assignment time by tenant name, kept for [`ASSIGNMENT_TTL`].
    assignments: HashMap<String, (u32, Instant)>,
}

impl Balancer {
    pub fn is_fresh(&self, shards: &[u32], now: Instant) -> bool {
        self.updated_at.is_some_and(|time| now - time < LOAD_TTL) && self.loads.iter().map(|load| &load.shard).eq(shards)
    }

    pub fn update(&mut self, loads: Vec<ShardLoad>, now: Instant) {
        self.assignments.retain(|_, (_, time)| now - *time < ASSIGNMENT_TTL);
        self.loads = loads;
        self.updated_at = Some(now);
    }

    /// Drops the assignment of a deleted tenant.
    pub fn forget(&mut self, name: &str) {
        self.assignments.remove(name);
    }

    /// Returns the shard already assigned to this name if that is still a candidate, or `intended`, or else the least loaded one.
    pub fn choose(&mut self, name: &str, intended: Option<u32>, now: Instant) -> u32 {
        let is_candidate = |shard: &u32| self.loads.iter().any(|load| load.shard == *shard);
        let assigned = self.assignments.get(name).map(|(shard, _)| *shard);
        let existing = assigned.filter(is_candidate).or(intended);
        let shard = existing.unwrap_or_else(|| {
            self.loads.iter_mut().min().map_or(0, |lightest| {
                lightest.tenants += 1;
                lightest.shard
            })
        });
        self.assignments.insert(name.to_owned(), (shard, now));
        shard
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::{DiskStats, Role};

    use super::*;
    use crate::cluster::fixtures::report;

    fn load(shard: u32, tenants: u64, free: u64) -> ShardLoad {
        let disk = Some(DiskStats { size: 100, room: free });
        ShardLoad::of(
            shard,
            &[MemberReport {
                tenants,
                disk,
                ..report(0, Role::Primary)
            }],
        )
    }

    #[test]
    fn burst_of_tenants_is_balanced_over_shards_with_free_space() {
        let mut balancer = Balancer::default();
        let now = Instant::now();
        balancer.update(vec![load(0, 200, 50), load(1, 0, 50), load(2, 0, 10), ShardLoad::of(3, &[])], now);
        let mut counts = [0; 4];
        for number in 0..1_000 {
            counts[balancer.choose(&format!("t{number}"), None, now) as usize] += 1;
        }
        assert_eq!(counts, [400, 600, 0, 0]);
    }

    #[test]
    fn name_keeps_its_shard_when_loads_change() {
        let mut balancer = Balancer::default();
        let now = Instant::now();
        balancer.update(vec![load(0, 1, 50), load(1, 0, 50)], now);
        assert_eq!(balancer.choose("acme", None, now), 1);
        balancer.update(vec![load(0, 1, 50), load(1, 9, 50)], now + LOAD_TTL);
        assert_eq!(balancer.choose("acme", None, now), 1, "a competing Tenant, or a retry");
        assert_eq!(balancer.choose("other", Some(1), now), 1, "as an earlier operator intended");
        balancer.update(vec![load(0, 1, 50)], now);
        assert_eq!(balancer.choose("acme", None, now), 0, "shard 1 is surplus");
        balancer.update(Vec::new(), now + ASSIGNMENT_TTL);
        assert!(balancer.assignments.is_empty());
    }
}
