//! A tenant's fully resolved configuration, which the operator sends and the log replicates to every member.

mod admin;
mod config;
mod consistency;
mod weight;

pub use kvfleet_policy::{self as policy, Access, Eviction, RateLimit, TenantLimits, Used, bounds};

pub use self::{
    admin::{TenantReport, TenantRequest},
    config::{DeleteMode, TenantConfig, TenantOptions, TenantState},
    consistency::DefaultConsistency,
    weight::Weight,
};
