//! The limits of a tenant. [`LIMITS`] defines each of them once.
//!
//! The custom resources, the tenants file, the admin port, the stored form, backups, the plugin and the manual all loop over that table.
//! `kvfleet-api` re-exports this crate as `tenant::policy`.

pub mod bounds;
mod limits;
mod pressure;
mod resolve;
mod unit;

pub use self::{
    limits::{Access, Eviction, InvalidLimit, LIMITS, Limit, RateLimit, TenantLimits},
    pressure::{Pressure, QuotaUse, Used},
    resolve::{LimitSource, Policies, Policy, PolicyError, ResolvedLimits, WEIGHT},
    unit::Unit,
};
