//! The tenants and transfers of the target cluster, and the placement of missing tenants.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::try_join_all;
use kvfleet_api::backup::{MovedTenants, TenantDetails, TenantSummary, Transfer, TransferSelector};

use crate::{
    error::{Error, Result},
    members::{Members, Shard},
};

pub(super) const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct TargetCluster {
    /// Each tenant with its shard, by name.
    pub(super) tenants: BTreeMap<String, (u32, TenantSummary)>,
    /// The transfers of earlier attempts with their shards, by tenant.
    pub(super) transfers: BTreeMap<String, (u32, Transfer)>,
    /// The tenants that have left a shard in a move that is not finished.
    pub(super) left: BTreeSet<String>,
    /// The tenants whose storage id a move has created.
    pub(super) arrived: BTreeSet<String>,
    /// By shard and name.
    details: BTreeMap<u32, BTreeMap<String, TenantDetails>>,
    /// The highest number of moves among the copies of each tenant.
    move_counts: BTreeMap<String, u64>,
    /// The tenants without records, by shard and name. The operator may create such a copy during a move.
    empty: BTreeSet<(u32, String)>,
    /// The bytes and the number of tenants of each shard.
    sizes: BTreeMap<u32, (u64, usize)>,
}

impl TargetCluster {
    /// Reads every shard, so that a tenant that is not found does not exist.
    pub(super) async fn read(members: &Members, transfer: &str) -> Result<Self> {
        let id = transfer.to_owned();
        let tenant = None;
        let selector = TransferSelector { id, tenant };
        // The transfers are read last, so that a tenant that a concurrent commit has filled is known to be committed.
        let read = async |shard: &Shard| Ok::<_, Error>((shard.number(), shard.listing().await?, shard.transfers(&selector).await?));
        let shards = members.all_shards(DISCOVERY_TIMEOUT).await?;
        let mut cluster = TargetCluster::default();
        for (shard, listing, transfers) in try_join_all(shards.iter().map(read)).await? {
            cluster.add(shard, listing.tenants, listing.moves, transfers);
            cluster.details.insert(shard, listing.details);
        }
        Ok(cluster)
    }

    pub(super) fn details(&self, name: &str) -> Option<&TenantDetails> {
        let (shard, _) = self.tenants.get(name)?;
        self.details.get(shard)?.get(name)
    }

    /// Returns the shards of two tenants of this name whose moves cannot be compared, because one of them was created again.
    pub(super) fn unrelated_copies(&self, name: &str) -> Option<[u32; 2]> {
        let (chosen, _) = self.tenants.get(name)?;
        let own = self.details(name)?.origin.filter(|origin| origin.moves > 0)?;
        self.details.iter().find_map(|(shard, tenants)| {
            let other = tenants.get(name)?.origin?;
            if self.empty.contains(&(*shard, name.to_owned())) {
                return None;
            }
            ((other.shard, other.id) != (own.shard, own.id)).then_some([*chosen, *shard])
        })
    }

    /// Whether a commit is known only from an audit trail, because no shard remembers it.
    pub(super) fn has_lost_commits(&self) -> bool {
        self.transfers.values().any(|(_, transfer)| point_ms(transfer) == Some(0))
    }

    /// Returns the highest storage id of each shard that has a tenant.
    pub(super) fn highest_ids(&self) -> BTreeMap<u32, u32> {
        let mut ids = BTreeMap::new();
        for (shard, tenant) in self.tenants.values() {
            let highest = ids.entry(*shard).or_default();
            *highest = tenant.id.max(*highest);
        }
        ids
    }

    fn add(&mut self, shard: u32, tenants: Vec<TenantSummary>, moves: MovedTenants, transfers: Vec<Transfer>) {
        self.sizes
            .insert(shard, (tenants.iter().map(|tenant| tenant.bytes).sum(), tenants.len()));
        for tenant in tenants {
            self.empty.extend((tenant.keys == 0).then(|| (shard, tenant.name.clone())));
            let count = moves.counts.get(&tenant.name);
            if count >= self.move_counts.get(&tenant.name) {
                self.move_counts.extend(count.map(|count| (tenant.name.clone(), *count)));
                self.tenants.insert(tenant.name.clone(), (shard, tenant));
            }
        }
        self.left.extend(moves.left_ms.into_keys());
        self.arrived.extend(moves.arrived_ms.into_keys());
        for transfer in transfers {
            // A commit wins over a stage, and one with a summary over one from an audit trail.
            if self
                .transfers
                .get(&transfer.tenant)
                .is_none_or(|(_, other)| point_ms(other) <= point_ms(&transfer))
            {
                self.transfers.insert(transfer.tenant.clone(), (shard, transfer));
            }
        }
    }

    /// Returns the shard that has the tenant, or its staged transfer, or else the fewest bytes.
    pub(super) fn place(&mut self, name: &str, bytes: u64) -> u32 {
        if let Some((shard, _)) = self.tenants.get(name) {
            return *shard;
        }
        let staged = self.transfers.get(name).map(|(shard, _)| *shard);
        let smallest = || self.sizes.iter().min_by_key(|(_, size)| **size).map(|(shard, _)| *shard);
        let shard = staged.or_else(smallest).unwrap_or_default();
        let size = self.sizes.entry(shard).or_default();
        *size = (size.0 + bytes, size.1 + 1);
        shard
    }
}

fn point_ms(transfer: &Transfer) -> Option<u64> {
    transfer.committed.map(|summary| summary.point_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_tenant_goes_to_its_staged_transfer_or_the_smallest_shard() {
        let existing = TenantSummary {
            id: 1,
            name: "existing".to_owned(),
            uid: String::new(),
            owner: String::new(),
            bytes: 100,
            keys: 1,
        };
        let staged = Transfer {
            id: "t".to_owned(),
            tenant: "staged".to_owned(),
            storage_id: 2,
            committed: None,
        };
        let mut cluster = TargetCluster::default();
        cluster.add(0, vec![existing], MovedTenants::default(), vec![staged]);
        cluster.add(1, Vec::new(), MovedTenants::default(), Vec::new());
        let shards = ["existing", "staged", "a", "b", "c", "d"].map(|name| cluster.place(name, 70));
        assert_eq!(shards, [0, 0, 1, 1, 1, 0]);
    }
}
