//! The activity reports of one round of scrapes.

use std::sync::Arc;

use kvfleet_api::activity::ActivityReport;

/// The members' reports of their recent costs and latencies.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    pub reports: Vec<Arc<ActivityReport>>,
    /// The members whose report could not be read.
    pub failures: Vec<ActivityFailure>,
}

#[derive(Clone, Debug)]
pub struct ActivityFailure {
    pub member: String,
    pub cause: String,
}
