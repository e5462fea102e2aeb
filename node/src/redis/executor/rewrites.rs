//! Notices a tenant that keeps rewriting flat collections. It starts early paging, or warns if that is not possible.

use std::time::Instant;

use kvfleet_node_core::{
    app::App,
    protocol::problem::Failure,
    telemetry::rewrites::{PERIOD, record_warning},
};
use kvfleet_node_state::state::{Condition, Operation, TenantId, Write};
use kvfleet_redis::value::Type;

use super::overlay::{Overlay, paging::EARLY_PAGE_BYTES};

/// Early paging starts when a tenant has rewritten this many bytes in one period. Below it, the history keeps all values at little cost.
const START_BYTES: u64 = 8 << 20;
/// One warning is logged for each period in which a tenant has this many rewrites above [`WARNING_VALUE_BYTES`].
const WARNING_REWRITES: u64 = 100;
const WARNING_VALUE_BYTES: u64 = 64 << 10;

#[derive(Default)]
pub(crate) struct Rewrites {
    since: Option<Instant>,
    /// The bytes that were rewritten while early paging was possible.
    avoidable_bytes: u64,
    /// The number of large rewrites while it was not.
    unavoidable: u64,
}

impl Rewrites {
    /// Counts the rewrites of a committed write.
    pub(crate) fn record(&mut self, overlay: &Overlay, write: &Write, page_above: Option<u64>) {
        let tenant = &overlay.tenant;
        let has_reader = tenant.paging.has_reader(overlay.now_ms);

        for bytes in write.operations.iter().filter_map(rewritten_bytes) {
            if self.since.is_none_or(|since| since.elapsed() >= PERIOD) {
                *self = Rewrites::default();
                self.since = Some(Instant::now());
            }
            if page_above.is_none() && !has_reader {
                self.avoidable_bytes += bytes;
            } else if bytes > WARNING_VALUE_BYTES {
                self.unavoidable += 1;
                if self.unavoidable == WARNING_REWRITES {
                    let cause = match page_above {
                        Some(_) => "the collection is smaller than the configured threshold",
                        None => "the tenant's change feed is read, and its events need whole values",
                    };
                    warn(&tenant.name, bytes, cause);
                }
            }
        }
    }

    /// Starts early paging for the tenant with this storage id, if it has rewritten enough.
    pub(crate) async fn start_paging_if_due(&mut self, app: &App, tenant: TenantId) {
        if self.avoidable_bytes < START_BYTES {
            return;
        }
        // After a failure, further rewrites cause another attempt.
        self.avoidable_bytes = 0;

        let start = async { app.start_early_paging(tenant, app.deadline(None)?).await };
        if let Err(Failure(problem)) = Box::pin(start).await {
            tracing::debug!(problem.detail, "cannot start early paging");
        }
    }
}

/// Returns the size of the medium hash, set or sorted set with which the operation replaces a record that it has read.
fn rewritten_bytes(operation: &Operation) -> Option<u64> {
    let Operation::Put(put) = operation else { return None };
    let bytes = put.value.len() as u64;
    let is_rewrite = bytes > EARLY_PAGE_BYTES
        && matches!(put.condition, Condition::Revision(_))
        && matches!(
            Type::of(put.kind, put.content_type.as_deref()),
            Type::Hash | Type::Set | Type::SortedSet
        );
    is_rewrite.then_some(bytes)
}

fn warn(tenant: &str, bytes: u64, cause: &str) {
    record_warning();
    let remedy = "if no program needs those values in the feed, set spec.redis.pageAbove of the KvCluster, or --redis-page-above, to 16Ki";
    tracing::warn!(tenant, bytes, cause, remedy, "each change rewrites a whole collection");
}
