//! Decides whose records `--overwrite` may replace. It covers one attempt on the tenants of that time (docs/internals/adr/0052).

use std::collections::BTreeMap;

use kvfleet_api::backup::JobConsent;

use super::{claim::Claim, cluster::TargetCluster, notes::Notes};
use crate::error::Result;

const NEW_TRANSFER: &str = "to replace them, name the tenant in a restore with a new --transfer";

pub(super) struct Consent<'a> {
    notes: &'a Notes<'a>,
    /// `None` if a user runs the command, which is a consent each time.
    job: Option<&'a JobConsent>,
    /// The reason why this process may replace no records.
    invalid: Option<&'static str>,
    /// The name of the note with `highest_ids`.
    targets_note: String,
    /// The highest storage id of each shard when the first run passed its checks. A tenant gets a higher one when it is created,
    /// moved or restored.
    highest_ids: Option<BTreeMap<u32, u32>>,
}

impl<'a> Consent<'a> {
    /// Waits until the operator has approved the pod of a Job.
    pub(super) async fn of(claim: &'a Claim<'a>, request: &str) -> Result<Self> {
        Ok(Consent {
            notes: &claim.notes,
            job: claim.job,
            invalid: claim.objection().await?,
            targets_note: format!("targets/{request}/{}", claim.job.map_or("", |job| &job.id)),
            highest_ids: None,
        })
    }

    /// Limits the consent to the tenants that an earlier run has found.
    pub(super) async fn read_targets(&mut self, cluster: &TargetCluster) -> Result<()> {
        self.highest_ids = self.notes.get(&self.targets_note).await?;
        // The restore has run without leaving a note, and the commits that would date it are gone.
        if self.highest_ids.is_none() && cluster.has_lost_commits() && !self.job.is_some_and(|job| job.confirmed) {
            self.invalid
                .get_or_insert("this restore has already run on a shard that was removed");
        }
        Ok(())
    }

    /// Records the current tenants for later runs. Call it before the first commit.
    pub(super) async fn record_targets(&mut self, cluster: &TargetCluster) -> Result<()> {
        if self.invalid.is_none() && self.highest_ids.is_none() {
            self.highest_ids = Some(self.notes.get_or_insert(&self.targets_note, cluster.highest_ids()).await?);
        }
        Ok(())
    }

    /// Returns the reason why the records with this storage id must not be replaced. The operator adds the remedy for a Job.
    pub(super) fn objection(&self, shard: u32, storage_id: u32) -> Option<String> {
        let is_newer = self.highest_ids.as_ref().is_some_and(|ids| ids.get(&shard) < Some(&storage_id));
        let changed = is_newer.then_some("the tenant was created, moved or restored after the first run of this restore");
        let cause = self.invalid.or(changed)?;
        Some(match self.job {
            Some(_) => cause.to_owned(),
            None => format!("{cause}; {NEW_TRANSFER}"),
        })
    }
}
