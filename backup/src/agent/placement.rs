//! Compares the tenants of all sessions for the status: finds second copies, and the moves that have a recovery point.

use std::collections::{BTreeMap, BTreeSet};

use super::{progress::SharedProgress, ticks::Tick};
use crate::error::{Error, Reason};

/// Keeps the status below the 256 KiB that the operator reads.
const MAX_BACKED_UP_MOVES: usize = 1_000;

struct Seen {
    shard: u32,
    first: Tick,
    last: Tick,
    has_point: bool,
}

#[derive(Default)]
pub(super) struct Placement {
    tenants: BTreeMap<String, Vec<Seen>>,
    left: BTreeSet<String>,
}

impl Placement {
    pub(super) fn new<'a>(shards: impl Iterator<Item = (u32, &'a SharedProgress)>) -> Self {
        let mut placement = Placement::default();
        for (shard, progress) in shards {
            let progress = progress.lock();
            placement.left.extend(progress.left.iter().cloned());
            // A shard that cannot be read may have lost its tenants.
            if !(progress.is_healthy && progress.has_stored_point) {
                continue;
            }
            for tenant in progress.tenants.values() {
                placement.tenants.entry(tenant.key.name.clone()).or_default().push(Seen {
                    shard,
                    first: tenant.first_seen,
                    last: progress.confirmed,
                    has_point: tenant.has_intact_point(),
                });
            }
        }
        placement
    }

    /// Describes the first tenant that two shards had at the same time. During a move, one session only lags behind the other.
    pub(super) fn second_copy(&self) -> Option<Error> {
        self.tenants.iter().find_map(|(name, copies)| {
            let one = copies.first()?;
            let other = copies.last()?;
            (one.shard != other.shard && one.first < other.last && other.first < one.last).then(|| {
                let message = format!(
                    "shards {} and {} both have the tenant {name}: delete the outdated copy, as docs/operations/moves.md describes",
                    one.shard, other.shard
                );
                Error::new(Reason::AmbiguousSource, message)
            })
        })
    }

    /// Returns the shards with a recovery point of each tenant that has left rows behind.
    pub(super) fn backed_up_moves(&self) -> BTreeMap<String, BTreeSet<u32>> {
        let entry = |name: &String| {
            let copies = self.tenants.get(name)?.iter().filter(|copy| copy.has_point);
            let shards: BTreeSet<_> = copies.map(|copy| copy.shard).collect();
            (!shards.is_empty()).then(|| (name.clone(), shards))
        };
        self.left.iter().filter_map(entry).take(MAX_BACKED_UP_MOVES).collect()
    }
}
