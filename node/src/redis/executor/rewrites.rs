//! Warns of a tenant that keeps rewriting large flat collections.

use std::time::Instant;

use kvfleet_node_core::telemetry::rewrites::{PERIOD, record_warning};
use kvfleet_node_state::state::{Operation, Write};
use kvfleet_redis::value::Type;

/// A smaller collection costs little more to rewrite than to page.
const MIN_VALUE_BYTES: usize = 64 << 10;
/// One warning is logged for each period in which a tenant has this many rewrites.
const REWRITES: u64 = 100;

#[derive(Default)]
pub(crate) struct Rewrites {
    since: Option<Instant>,
    count: u64,
}

impl Rewrites {
    pub(crate) fn record(&mut self, tenant: &str, write: &Write) {
        for operation in &write.operations {
            if let Operation::Put(put) = operation
                && put.value.len() > MIN_VALUE_BYTES
                && matches!(
                    Type::of(put.kind, put.content_type.as_deref()),
                    Type::Hash | Type::Set | Type::SortedSet
                )
            {
                if self.since.is_none_or(|since| since.elapsed() >= PERIOD) {
                    self.since = Some(Instant::now());
                    self.count = 0;
                }
                self.count += 1;
                if self.count == REWRITES {
                    record_warning();
                    let remedy = "set spec.redis.pageAbove of the KvCluster, or --redis-page-above, to 16Ki";
                    tracing::warn!(tenant, bytes = put.value.len(), remedy, "each change rewrites a large collection");
                }
            }
        }
    }
}
