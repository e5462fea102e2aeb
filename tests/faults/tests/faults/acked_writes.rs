//! Tracks acknowledged writes to write-once keys, and checks that none is ever lost.

use std::collections::BTreeMap;

use anyhow::Result;
use kvfleet_faults::{
    fault_cluster::{Consistency, FaultCluster},
    history::{OpResult, Recorder},
    linearizability::{Request, Value},
};

/// The acknowledged writes of all histories of a test.
#[derive(Default)]
pub struct AckedWrites(BTreeMap<String, Value>);

impl AckedWrites {
    /// Adds the acknowledged writes of one history.
    pub fn extend_from(&mut self, recorder: &Recorder) {
        let history = recorder.history();
        let unique = history.acknowledged().filter(|record| record.key.contains("/once/"));
        for record in unique {
            if let (Request::Put(value, _), OpResult::Written { .. }) = (record.request, record.result) {
                self.0.insert(record.key.clone(), value);
            }
        }
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Checks the writes under `prefix` through every member.
    pub async fn verify(&self, cluster: &FaultCluster, prefix: &str) -> Result<()> {
        let members: Vec<usize> = (0..cluster.size()).collect();
        self.verify_through(cluster, &members, prefix).await
    }

    /// Checks the writes under `prefix` through these members.
    pub async fn verify_through(&self, cluster: &FaultCluster, members: &[usize], prefix: &str) -> Result<()> {
        for member in members {
            let found = cluster.values(*member, prefix, Consistency::Linearizable).await?;
            self.compare(&found, prefix, *member)?;
        }
        Ok(())
    }

    /// Checks that `found` contains every acknowledged write under `prefix`.
    pub fn compare(&self, found: &BTreeMap<String, (String, u64)>, prefix: &str, member: usize) -> Result<()> {
        let expected = self.0.iter().filter(|(key, _)| key.starts_with(prefix));
        let lost: Vec<&String> = expected
            .filter(|(key, value)| found.get(*key).is_none_or(|(found, _)| *found != value.to_string()))
            .map(|(key, _)| key)
            .collect();
        let Some(first) = lost.first() else { return Ok(()) };
        anyhow::bail!(
            "{} acknowledged writes are lost, starting with {first} (read through member {member})",
            lost.len()
        )
    }
}
