//! How loaded the shards of a cluster are, with the tenants that were just sent to them.
//!
//! In: the members' reports. Out: the shard for a new tenant. Absent: whether the name is free.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_api::admin::MemberReport;

use crate::runtime::{key::Key, locked::Locked};

/// How long the members' figures are counted on from.
const FRESH: Duration = Duration::from_secs(5);
/// How long a name keeps its shard: far longer than a write can be under way, or a cache behind.
const KEPT: Duration = Duration::from_secs(600);
/// A volume with less than one part in so many free is nearly full.
const ROOM: u64 = 5;

/// The least is the best: the fields are in the order of their weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Load {
    is_unknown: bool,
    is_nearly_full: bool,
    tenants: u64,
    shard: u32,
}

impl Load {
    pub fn of(shard: u32, reports: &[MemberReport]) -> Self {
        let newest = reports.iter().max_by_key(|report| report.applied_index);
        let mut disks = reports.iter().filter_map(|report| report.disk.as_ref());
        Load {
            is_unknown: newest.is_none(),
            is_nearly_full: disks.any(|disk| disk.room < disk.size / ROOM),
            tenants: newest.map_or(0, |report| report.tenants),
            shard,
        }
    }
}

/// A ledger for each cluster of several shards. It is held while the members are asked.
#[derive(Default)]
pub struct Loads(Locked<HashMap<Key, Arc<tokio::sync::Mutex<Ledger>>>>);

impl Loads {
    pub fn of(&self, cluster: &Key) -> Arc<tokio::sync::Mutex<Ledger>> {
        self.0.lock().entry(cluster.clone()).or_default().clone()
    }

    /// The cluster is gone or is another.
    pub fn forget(&self, cluster: &Key) {
        self.0.lock().remove(cluster);
    }
}

#[derive(Default)]
pub struct Ledger {
    counted: Option<Instant>,
    loads: Vec<Load>,
    /// By tenant name, for [`KEPT`].
    chosen: HashMap<String, (u32, Instant)>,
}

impl Ledger {
    pub fn is_fresh(&self, shards: &[u32], now: Instant) -> bool {
        self.counted.is_some_and(|at| now - at < FRESH) && self.loads.iter().map(|load| &load.shard).eq(shards)
    }

    pub fn count(&mut self, loads: Vec<Load>, now: Instant) {
        self.chosen.retain(|_, (_, at)| now - *at < KEPT);
        (self.loads, self.counted) = (loads, Some(now));
    }

    /// The shard that was chosen for this name before, here or in a status (`intended`); else the least loaded one.
    pub fn choose(&mut self, name: &str, intended: Option<u32>, now: Instant) -> u32 {
        let before = self.chosen.get(name).map(|(shard, _)| *shard).or(intended);
        let shard = before.unwrap_or_else(|| {
            self.loads.iter_mut().min().map_or(0, |least| {
                least.tenants += 1;
                least.shard
            })
        });
        self.chosen.insert(name.to_owned(), (shard, now));
        shard
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::{DiskRoom, Role};

    use super::*;
    use crate::cluster::fixtures::report;

    fn load(shard: u32, tenants: u64, room: u64) -> Load {
        let disk = Some(DiskRoom { size: 100, room });
        Load::of(
            shard,
            &[MemberReport {
                tenants,
                disk,
                ..report(0, Role::Primary)
            }],
        )
    }

    #[test]
    fn a_thousand_at_once_even_out_the_shards_that_have_room() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        ledger.count(vec![load(0, 200, 50), load(1, 0, 50), load(2, 0, 10), Load::of(3, &[])], now);
        let mut taken = [0; 4];
        for number in 0..1_000 {
            taken[ledger.choose(&format!("t{number}"), None, now) as usize] += 1;
        }
        assert_eq!(taken, [400, 600, 0, 0]);
    }

    #[test]
    fn a_name_keeps_its_shard_whatever_the_loads_become() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        ledger.count(vec![load(0, 1, 50), load(1, 0, 50)], now);
        assert_eq!(ledger.choose("acme", None, now), 1);
        ledger.count(vec![load(0, 1, 50), load(1, 9, 50)], now + FRESH);
        assert_eq!(ledger.choose("acme", None, now), 1, "a rival, or a second try");
        assert_eq!(ledger.choose("other", Some(1), now), 1, "as an earlier operator intended");
        ledger.count(Vec::new(), now + KEPT);
        assert!(ledger.chosen.is_empty());
    }
}
