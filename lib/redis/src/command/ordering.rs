//! Sorts in steps, between which other tenants can run.

use std::cmp::Ordering;

use crate::keyspace::{Error, Keyspace};

const STEP_ITEMS: usize = 2_048;

/// The sort is not stable. No step takes longer than one pass over the items.
pub(super) fn sort<T>(db: &mut dyn Keyspace, items: &mut [T], order: impl Fn(&T, &T) -> Ordering + Copy) -> Result<(), Error> {
    db.spend(items.len())?;
    if items.len() <= STEP_ITEMS {
        items.sort_unstable_by(order);
        return Ok(());
    }
    let (lower, _, higher) = items.select_nth_unstable_by(items.len() / 2, order);
    sort(db, lower, order)?;
    sort(db, higher, order)
}
