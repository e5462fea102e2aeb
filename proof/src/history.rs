//! What clients did and saw, for the checker.
//!
//! In: operations as REST answered them, with revisions. Out: operations as [`crate::linearizability`] takes them, with values, and what revisions
//! alone betray. All times are of one monotonic clock: the test's own.

mod load;
mod record;
mod revisions;

pub use load::{KeyMode, Load, OpMix, Workload, parse_read, read_all};
pub use record::{OpRecord, OpResult, Recorder};

use std::collections::HashMap;

use crate::linearizability::{self, Request, Verdict};

/// A run's records.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// By client, each client's in its order.
    pub records: Vec<OpRecord>,
}

impl History {
    /// Checks revisions, then linearizability.
    ///
    /// # Errors
    /// Which answers cannot be explained.
    pub fn verify(&self) -> Result<(), String> {
        let by_revision = revisions::values_by_revision(&self.records)?;
        revisions::check_order(&self.records)?;
        let operations: Vec<_> = self.records.iter().map(|record| record.to_operation(&by_revision)).collect();
        match linearizability::check(&operations) {
            Verdict::Linearizable => Ok(()),
            Verdict::Illegal(counterexample) => Err(counterexample.to_string()),
            Verdict::Undecided { key } => Err(format!("key {key}: the search was given up")),
        }
    }

    /// Acknowledged writes to keys that no one wrote again, whose value the last read did not find.
    pub fn lost_writes(&self) -> Vec<&OpRecord> {
        let mut last_read = HashMap::new();
        let mut writes: HashMap<&String, Vec<&OpRecord>> = HashMap::new();
        for record in &self.records {
            if matches!(record.result, OpResult::Found { .. } | OpResult::Absent) {
                let latest = last_read.entry(&record.key).or_insert(record);
                if latest.invoked < record.invoked {
                    *latest = record;
                }
            } else if record.request != Request::Get && record.result != OpResult::NotApplied {
                writes.entry(&record.key).or_default().push(record);
            }
        }
        let single_writes = writes.values().filter_map(|writes| match writes.as_slice() {
            [write] if matches!(write.result, OpResult::Written { .. }) => Some(*write),
            _ => None,
        });
        single_writes
            .filter(|write| {
                let found = last_read.get(&write.key).filter(|read| read.invoked > write.completed);
                found.is_some_and(|read| match (read.result, write.request) {
                    (OpResult::Found { value, .. }, Request::Put(written, _)) => value != written,
                    _ => true,
                })
            })
            .collect()
    }

    /// Every write that was acknowledged.
    pub fn acknowledged(&self) -> impl Iterator<Item = &OpRecord> {
        self.records
            .iter()
            .filter(|record| matches!(record.result, OpResult::Written { .. } | OpResult::Deleted { .. }))
    }
}
