//! Passes the retained data that the Tenant controller finds to the KvCluster controller, which writes it to status.

use std::collections::{BTreeMap, HashMap};

use kube::ResourceExt;
use kvfleet_crds::{KvCluster, cluster::PurgeStatus};

use crate::runtime::{
    key::{Key, key},
    locked::Locked,
};

/// What the resyncs of one cluster have found in this term.
#[derive(Clone, Debug, Default)]
pub struct RetainedReport {
    /// By shard. A shard is absent until it has responded.
    pub shards: BTreeMap<u32, RetainedListing>,
    pub purge: Option<PurgeStatus>,
}

/// The retained data of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetainedListing {
    pub tenants: u32,
    pub bytes: u64,
    /// As many as status can list.
    pub largest: Vec<RetainedData>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedData {
    pub name: String,
    pub owner: String,
    pub id: String,
    pub bytes: u64,
}

/// Keyed by cluster and its uid, so that a recreated KvCluster starts without a report.
#[derive(Default)]
pub struct RetainedReports(Locked<HashMap<(Key, Option<String>), RetainedReport>>);

impl RetainedReports {
    pub fn get(&self, cluster: &KvCluster) -> RetainedReport {
        self.0.lock().get(&(key(cluster), cluster.uid())).cloned().unwrap_or_default()
    }

    /// Replaces the listing of a shard. Returns whether it has changed.
    pub fn record_listing(&self, cluster: &KvCluster, shard: u32, listing: &RetainedListing) -> bool {
        let mut reports = self.0.lock();
        let report = reports.entry((key(cluster), cluster.uid())).or_default();
        report.shards.insert(shard, listing.clone()).unwrap_or_default() != *listing
    }

    pub fn record_purge(&self, cluster: &KvCluster, result: PurgeStatus) {
        self.0.lock().entry((key(cluster), cluster.uid())).or_default().purge = Some(result);
    }

    /// Drops the reports of deleted clusters. `uid_of` returns the uid of a cluster that exists.
    pub fn prune(&self, uid_of: impl Fn(&Key) -> Option<String>) {
        self.0.lock().retain(|(cluster, uid), _| uid_of(cluster) == *uid);
    }
}
