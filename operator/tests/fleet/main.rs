//! Tests the operator binary, with the chart's RBAC permissions, against a real control plane and simulated pods and members
//! (docs/internals/testing.md).
//!
//! [`harness`] runs the control plane, the proxy and the operator process. [`simulator`] provides the kubelet, storage and members. A
//! [`run`] is the namespace in which a test acts, and [`convergence`] and [`fixed_point`] check its state. Each test starts its own control
//! plane, because the operator watches all namespaces.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod admission;
mod adoption;
mod api_faults;
mod backup_pods;
mod classes;
mod convergence;
mod crashes;
mod custom_ca;
mod defaults;
mod fixed_point;
mod floor;
mod grants;
mod harness;
#[path = "../support/issuer.rs"]
mod issuer;
mod issuers;
mod lifetimes;
mod lost_status;
mod manual_edits;
mod namespace_restores;
mod nodes;
mod objects;
mod params;
mod policy;
#[path = "../support/policy_model.rs"]
mod policy_model;
mod preview;
mod quotas;
mod random_edits;
mod redis;
mod resizing;
mod restarts;
mod restores;
mod retained;
mod run;
mod scale;
mod shrinking;
mod signing_key;
mod simulator;
mod stale_caches;
mod stalled_restores;
mod standby;
mod switchover;
mod tenant_moves;
mod tenants;
mod tls;
mod workflows;
