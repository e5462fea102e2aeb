//! The health of a cluster, from the status of its KvCluster or from the reports of its members.

mod backups;
mod health;
mod latency;
mod model;
mod observed;
mod reports;
mod resource;
mod standby;

pub use self::{
    health::Health,
    model::{BackupSummary, CertificateSummary, ClusterSummary, MemberSummary, ShardSummary, StandbySummary, StandbyTenantSummary},
    observed::{ReadyPods, STALE_STATUS},
    resource::list,
};
