//! Tests of the operator and the CRDs against the API server of `KVFLEET_TEST_KUBECONFIG`, each in its own namespace.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod backups;
mod certificates;
mod cluster;
#[path = "../support/env.rs"]
mod env;
mod invalid_manifests;
mod policies;
mod runtime;
mod status;
mod tenants;

use kvfleet_harness::time_limit;
