//! Writes the retained data and the result of a purge into the merged status.

use std::cmp::Reverse;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvfleet_crds::{
    KvClusterStatus,
    cluster::{RetainedTenant, RetainedTotal},
    quantity::Quantity,
};

use crate::runtime::context::retained::{RetainedData, RetainedReport};

/// A shard that has not responded since the operator started keeps its entries.
pub fn amend(status: &mut KvClusterStatus, report: RetainedReport, now: &Time) {
    let before = std::mem::take(&mut status.retained_tenants);
    let mut entries = Vec::new();
    for shard in &mut status.shards {
        let Some(listing) = report.shards.get(&shard.index) else {
            entries.extend(before.iter().filter(|entry| entry.shard == shard.index).cloned());
            continue;
        };
        shard.retained = (listing.tenants > 0).then(|| RetainedTotal {
            tenants: listing.tenants,
            storage: Quantity::approximate(listing.bytes),
        });
        entries.extend(listing.largest.iter().map(|data| entry(data, shard.index, &before, now)));
    }

    entries.sort_by_cached_key(|entry| (Reverse(entry.storage.bytes().ok()), entry.name.clone()));
    entries.truncate(RetainedTenant::MAX_LISTED);
    status.retained_tenants = entries;
    status.purge = report.purge.or(status.purge.take());
}

/// The members do not record the time of a release, so only status holds it. A move changes the id, but not the age.
fn entry(data: &RetainedData, shard: u32, before: &[RetainedTenant], now: &Time) -> RetainedTenant {
    let is_moved = |old: &&RetainedTenant| old.name == data.name && old.owner == data.owner && old.shard != shard;
    let earlier = before.iter().find(|old| old.id == data.id).or_else(|| before.iter().find(is_moved));
    RetainedTenant {
        name: data.name.clone(),
        owner: data.owner.clone(),
        shard,
        storage: Quantity::approximate(data.bytes),
        since: earlier.map_or(now, |old| &old.since).clone(),
        id: data.id.clone(),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;
    use kvfleet_crds::cluster::{Formation, ShardStatus};

    use super::*;
    use crate::runtime::context::retained::RetainedListing;

    fn time(second: i64) -> Time {
        Time(Timestamp::from_second(second).unwrap())
    }

    fn report(shard: u32, sizes: std::ops::Range<u64>) -> RetainedReport {
        let data = |bytes| RetainedData {
            name: format!("t{bytes}"),
            owner: format!("apps/t{bytes}"),
            id: format!("{shard}-{bytes}"),
            bytes,
        };
        let listing = RetainedListing {
            tenants: sizes.clone().count() as u32,
            bytes: sizes.clone().sum(),
            largest: sizes.map(data).collect(),
        };
        RetainedReport {
            shards: [(shard, listing)].into(),
            purge: None,
        }
    }

    fn two_shards() -> KvClusterStatus {
        KvClusterStatus {
            shards: (0..2).map(|index| ShardStatus::new(index, Formation::Formed)).collect(),
            ..KvClusterStatus::default()
        }
    }

    #[test]
    fn list_has_the_largest_of_all_shards_and_does_not_change_with_time() {
        let mut status = two_shards();
        amend(&mut status, report(0, 0..60), &time(1));
        amend(&mut status, report(1, 60..120), &time(2));
        let names: Vec<_> = status.retained_tenants.iter().map(|entry| entry.name.as_str()).collect();
        assert_eq!((names.len(), names[0], names[99]), (100, "t119", "t20"));
        assert_eq!(status.shards[0].retained.as_ref().unwrap().tenants, 60);

        let before = status.clone();
        amend(&mut status, report(0, 0..60), &time(3));
        amend(&mut status, RetainedReport::default(), &time(4));
        assert_eq!(status, before);
    }

    #[test]
    fn age_survives_a_move() {
        let mut status = two_shards();
        amend(&mut status, report(0, 5..6), &time(1));
        let mut moved = report(1, 5..6);
        moved.shards.insert(0, RetainedListing::default());
        amend(&mut status, moved, &time(2));
        let entries: Vec<_> = status.retained_tenants.iter().map(|entry| (entry.shard, &entry.since)).collect();
        assert_eq!((entries, &status.shards[0].retained), (vec![(1, &time(1))], &None));
    }
}
