//! The tenants whose chains a move has ended. No session has them until their new shard is found, but they must not leave the status.

use std::{collections::BTreeMap, time::Duration};

use super::ticks::Tick;
use crate::error::{Error, Reason};

/// With two intervals, this is the time in which a move commits and the session of its target finds the tenant.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Departure {
    /// The time from which the tenant's lag counts.
    pub(super) lag_start: Tick,
    noticed: Tick,
    timeout: Duration,
}

/// By the name of the tenant.
pub(super) type Departures = BTreeMap<String, Departure>;

impl Departure {
    pub(super) fn new(lag_start: Tick, interval: Duration) -> Self {
        Departure {
            lag_start,
            noticed: Tick::now(),
            timeout: ARRIVAL_TIMEOUT + interval * 2,
        }
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.noticed.elapsed() >= self.timeout
    }
}

pub(super) fn not_found(name: &str) -> Error {
    let message = format!(
        "the tenant {name} has left its shard, and no shard that the agent knows serves it, so it gets no recovery points; add its new \
         shard to --member and --shards, or finish its move. If that shard has lost the tenant, restore it"
    );
    Error::new(Reason::ClusterUnavailable, message)
}
