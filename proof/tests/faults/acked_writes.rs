//! What was acknowledged on keys that are written once: it must be there for good.

use std::collections::BTreeMap;

use anyhow::Result;
use kvfleet_proof::{
    fleet::{Consistency, Fleet},
    history::{OpResult, Recorder},
    linearizability::{Request, Value},
};

/// Every acknowledged write of a run, over all its histories.
#[derive(Default)]
pub struct AckedWrites(BTreeMap<String, Value>);

impl AckedWrites {
    /// Adds a history's.
    pub fn extend_from(&mut self, recorder: &Recorder) {
        let history = recorder.history();
        let unique = history.acknowledged().filter(|record| record.key.contains("/once/"));
        for record in unique {
            if let (Request::Put(value, _), OpResult::Written { .. }) = (record.request, record.result) {
                self.0.insert(record.key.clone(), value);
            }
        }
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Reads everything under the prefix through every member.
    pub async fn verify(&self, fleet: &Fleet, prefix: &str) -> Result<()> {
        let members: Vec<usize> = (0..fleet.size()).collect();
        self.verify_through(fleet, &members, prefix).await
    }

    /// Reads everything under the prefix through these members.
    pub async fn verify_through(&self, fleet: &Fleet, members: &[usize], prefix: &str) -> Result<()> {
        for member in members {
            let found = fleet.values(*member, prefix, Consistency::Linearizable).await?;
            self.compare(&found, prefix, *member)?;
        }
        Ok(())
    }

    /// Everything under the prefix must be among what was found.
    pub fn compare(&self, found: &BTreeMap<String, (String, u64)>, prefix: &str, member: usize) -> Result<()> {
        let expected = self.0.iter().filter(|(key, _)| key.starts_with(prefix));
        let lost: Vec<&String> = expected
            .filter(|(key, value)| found.get(*key).is_none_or(|(found, _)| *found != value.to_string()))
            .map(|(key, _)| key)
            .collect();
        let Some(first) = lost.first() else { return Ok(()) };
        anyhow::bail!(
            "{} acknowledged writes are lost, the first {first}, asked through member {member}",
            lost.len()
        )
    }
}
