//! Checks a complete history for linearizability and for lost writes.

use std::collections::HashMap;

use super::{
    record::{OpRecord, OpResult},
    revisions,
};
use crate::linearizability::{self, Request, Verdict};

/// The operations of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations of each client are in order.
    pub records: Vec<OpRecord>,
}

impl History {
    /// Checks the revisions, then linearizability. The error describes the conflicting operations.
    pub fn verify(&self) -> Result<(), String> {
        let by_revision = revisions::values_by_revision(&self.records)?;
        revisions::check_order(&self.records)?;
        let operations: Vec<_> = self.records.iter().map(|record| record.to_operation(&by_revision)).collect();
        match linearizability::check(&operations) {
            Verdict::Linearizable => Ok(()),
            Verdict::Illegal(counterexample) => Err(counterexample.to_string()),
            Verdict::Undecided { key } => Err(format!("key {key}: the search reached its step limit")),
        }
    }

    /// Returns the acknowledged writes that were the only write to their key, and whose value the last read did not return.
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

    /// Returns the acknowledged puts and deletes.
    pub fn acknowledged(&self) -> impl Iterator<Item = &OpRecord> {
        self.records
            .iter()
            .filter(|record| matches!(record.result, OpResult::Written { .. } | OpResult::Deleted { .. }))
    }
}
