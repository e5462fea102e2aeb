//! Checks a complete history for linearizability, lost writes and consistent revisions: values and revisions must map one to one, and a
//! later write must have a higher revision.

use std::collections::HashMap;

use super::record::{OpRecord, OpResult};
use crate::linearizability::{self, Request, Value, Verdict};

/// The operations of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations of each client are in order.
    pub records: Vec<OpRecord>,
}

impl History {
    /// Checks the revisions, then linearizability. The error describes the conflicting operations.
    pub fn verify(&self) -> Result<(), String> {
        let by_revision = values_by_revision(&self.records)?;
        check_order(&self.records)?;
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

/// Formats two operations that contradict each other.
fn contradiction(message: &str, first: &OpRecord, second: &OpRecord) -> String {
    format!("{message}:\n  {first:?}\n  {second:?}")
}

/// Returns the value and revision that a successful put or read reports.
fn value_and_revision(record: &OpRecord) -> Option<(Value, u64)> {
    match (record.request, record.result) {
        (Request::Put(value, _), OpResult::Written { revision }) | (_, OpResult::Found { value, revision }) => Some((value, revision?)),
        _ => None,
    }
}

/// Maps each revision to its value. Revisions count per shard, not per key, so no two values may share one.
fn values_by_revision(records: &[OpRecord]) -> Result<HashMap<u64, Value>, String> {
    let mut by_revision: HashMap<u64, (Value, &OpRecord)> = HashMap::new();
    let mut by_value: HashMap<Value, (u64, &OpRecord)> = HashMap::new();
    for record in records {
        let Some((value, revision)) = value_and_revision(record) else {
            continue;
        };
        let (other, first) = by_revision.entry(revision).or_insert((value, record));
        if *other != value {
            return Err(contradiction("one revision has two values", first, record));
        }
        let (other, first) = by_value.entry(value).or_insert((revision, record));
        if *other != revision {
            return Err(contradiction("one write has two revisions", first, record));
        }
    }
    Ok(by_revision.into_iter().map(|(revision, (value, _))| (revision, value)).collect())
}

/// Checks that a write that was sent after another was acknowledged has a higher revision, regardless of their keys.
fn check_order(records: &[OpRecord]) -> Result<(), String> {
    let mut writes: Vec<(u64, &OpRecord)> = records
        .iter()
        .filter_map(|record| match record.result {
            OpResult::Written { revision } => Some((revision?, record)),
            _ => None,
        })
        .collect();
    let mut completed = writes.clone();
    writes.sort_by_key(|(_, record)| record.invoked);
    completed.sort_by_key(|(_, record)| record.completed);
    let mut completed = completed.into_iter().peekable();
    let mut highest: Option<(u64, &OpRecord)> = None;
    for (revision, record) in writes {
        while let Some(before) = completed.next_if(|(_, before)| before.completed < record.invoked) {
            highest = highest.filter(|highest| highest.0 > before.0).or(Some(before));
        }
        if let Some((_, first)) = highest.filter(|(higher, _)| *higher >= revision) {
            let message = "a write does not have a higher revision than one that was acknowledged before it was sent";
            return Err(contradiction(message, first, record));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linearizability::Condition;

    fn written(invoked: u64, completed: u64, value: Value, revision: u64) -> OpRecord {
        OpRecord {
            client: 0,
            member: 0,
            key: value.to_string(),
            request: Request::Put(value, Condition::None),
            result: OpResult::Written { revision: Some(revision) },
            invoked,
            completed,
        }
    }

    fn found(value: Value, revision: u64) -> OpRecord {
        OpRecord {
            request: Request::Get,
            result: OpResult::Found {
                value,
                revision: Some(revision),
            },
            ..written(0, 1, value, revision)
        }
    }

    #[test]
    fn values_and_revisions_map_one_to_one() {
        assert_eq!(values_by_revision(&[written(0, 1, 7, 3), found(7, 3)]).unwrap().get(&3), Some(&7));
        for (read, message) in [(found(8, 3), "two values"), (found(7, 4), "two revisions")] {
            let error = values_by_revision(&[written(0, 1, 7, 3), read]).unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn revisions_follow_real_time_order() {
        assert!(
            check_order(&[written(0, 10, 1, 5), written(5, 15, 2, 4)]).is_ok(),
            "concurrent writes"
        );
        assert!(check_order(&[written(0, 10, 1, 5), written(11, 15, 2, 6)]).is_ok());
        assert!(check_order(&[written(0, 10, 1, 5), written(11, 15, 2, 4)]).is_err());
        assert!(check_order(&[written(11, 15, 2, 4), written(0, 10, 1, 5), written(0, 9, 3, 1)]).is_err());
    }
}
