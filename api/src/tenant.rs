//! A tenant's fully resolved configuration, which the operator sends and the log replicates to every member.

mod admin;
mod config;
mod consistency;
mod weight;

pub use self::{
    admin::{TenantReport, TenantRequest},
    config::{Access, DeleteMode, Eviction, RateLimit, TenantConfig, TenantLimits, TenantOptions, TenantState, Used, bounds},
    consistency::DefaultConsistency,
    weight::Weight,
};
