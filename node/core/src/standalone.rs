//! Running without Kubernetes: forms the group, provisions tenants and writes their tokens. On Kubernetes the operator does this, and the
//! module is idle.

pub mod banner;
pub mod certificates;
pub mod discovery;
pub mod formation;
mod grants;
pub mod join_token;
pub mod provision;
pub mod signing;
pub mod tenants;
