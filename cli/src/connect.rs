//! Reaches the API server, tenants and members with the caller's own rights.
//!
//! Nothing here uses `pods/exec`, `pods/proxy` or a cluster's own Secrets.

mod admin;
mod kubeconfig;
mod kubernetes;
mod location;
mod members;
mod names;
mod options;
pub mod redis;
mod requests;
mod retry;
mod route;
mod session;
mod tenant;
mod transport;
mod tunnel;

pub use kvfleet_client::data::raw::Effect;

pub use self::{
    admin::{Admin, AdminMember, AdminOptions, AdminReports},
    kubernetes::{ApiCall, Kind, Kubernetes, Scope},
    location::cluster_of,
    members::ShardMembers,
    options::{ConnectOptions, Need, read_text},
    retry::{Attempts, fetch, parse_response, random_id, send},
    tenant::TenantConnection,
    tunnel::{Tunnel, is_ready},
};
