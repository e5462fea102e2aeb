//! The operator's program, with the chart's rights, against a real control plane; pods and members are played (docs/proof.md).
//!
//! [`harness`] is what runs around the operator, [`simulator`] is what is played. A [`run`] is one namespace in which a test acts, and [`convergence`]
//! and [`fixed_point`] judge it. Each test starts a control plane of its own, because the operator watches all namespaces.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod admission;
mod adoption;
mod api_faults;
mod convergence;
mod crashes;
mod custom_ca;
mod fixed_point;
mod fleet;
mod harness;
mod lifetimes;
mod manual_edits;
mod nodes;
mod objects;
mod params;
mod preview;
mod random_edits;
mod release_0_1;
mod resizing;
mod restarts;
mod run;
mod scale;
mod simulator;
mod stale_caches;
mod stored_values;
mod tenants;
mod workflows;
