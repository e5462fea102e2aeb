//! The health of a cluster, from the status of its KvCluster or from the reports of its members.

mod health;
mod model;
mod reports;
mod resource;

pub use self::{
    health::Health,
    model::{CertificateSummary, ClusterSummary, MemberSummary, ShardSummary},
    resource::list,
};
