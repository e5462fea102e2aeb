//! Computes the state of tenants at their recovery points, as streams in key order, and verifies every object that it reads.
//!
//! A [`MergePlan`] collects chains. Reading it downloads each increment once, however many chains share it, and sorts the entries into
//! temporary files. The resulting [`Merger`] then streams a tenant's full copy past that tenant's entries. Memory does not depend on the
//! number of records.

mod entry;
mod fingerprints;
mod full;
mod increments;
mod plan;
mod runs;
mod state;
mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;

use std::sync::Arc;

use kvfleet_api::backup::{ControlLine, TenantSettings};
use tokio::{sync::mpsc, task::JoinHandle};

pub use self::{
    fingerprints::Fingerprints,
    plan::{ChainId, Keep, MergePlan},
    runs::TempSpace,
    state::{Batch, MergeOptions, MergeSummary, Tombstones},
    stream::{Outline, Source},
};
use self::{
    full::FullReader,
    increments::Split,
    stream::{blocking, joined},
};
use crate::{
    catalog::Chain,
    error::{Error, Reason, Result},
    repository::manifest,
};

/// The chains of a plan, whose increments have been read. Cheap to clone. The temporary files are freed with the last clone.
#[derive(Clone)]
pub struct Merger {
    source: Source,
    split: Arc<Split>,
}

impl Merger {
    /// Reads the increments of a plan. A damaged one fails only the chains that need it; see [`Self::check`].
    pub async fn read(source: &Source, plan: MergePlan, temp: &TempSpace) -> Result<Self> {
        let (reader_source, temp) = (source.clone(), temp.clone());
        let split = blocking(move |cancel| increments::split(&reader_source, plan, &temp, cancel)).await?;
        Ok(Merger {
            source: source.clone(),
            split: Arc::new(split),
        })
    }

    /// Streams the state of one chain.
    pub async fn stream_chain(source: &Source, chain: &Chain<'_>, temp: &TempSpace, options: MergeOptions) -> Result<StateStream> {
        let mut plan = MergePlan::default();
        let id = plan.add(chain, Keep::Entries);
        Merger::read(source, plan, temp).await?.stream(id, options).await
    }

    /// Returns the first error among the increments of a chain.
    pub fn check(&self, id: ChainId) -> Result<()> {
        self.split.chain(id).map(drop)
    }

    /// Estimates a lower bound of the tenant's size.
    pub fn estimated_bytes(&self, id: ChainId) -> u64 {
        let full_bytes = self.split.chain(id).map_or(0, |(chain, _)| chain.full_bytes);
        // An envelope is larger than the stored record.
        full_bytes.max(self.split.runs.largest_segment(id.entries_slot()) / 4)
    }

    /// Returns the tenant's settings at the point. Downloads at most the first part of the full copy.
    pub async fn settings(&self, id: ChainId) -> Result<TenantSettings> {
        self.check(id)?;
        let split = Arc::clone(&self.split);
        if let Some(settings) = blocking(move |_| changed_settings(&split, id)).await? {
            return Ok(settings);
        }
        let mut full = self.open_full(id, 1).await?;
        blocking(move |_| full.read_settings()).await
    }

    /// Reads and verifies the chain's full copy, without merging it.
    pub async fn verify_full(&self, id: ChainId) -> Result<()> {
        let mut full = self.open_full(id, usize::MAX).await?;
        blocking(move |cancel| {
            full.read_settings()?;
            while full.next_entry()?.is_some() {
                cancel.check()?;
            }
            Ok(())
        })
        .await
    }

    /// Whether the chain's full copy has no entries.
    pub async fn is_full_empty(&self, id: ChainId) -> Result<bool> {
        let mut full = self.open_full(id, usize::MAX).await?;
        blocking(move |_| {
            full.read_settings()?;
            Ok(full.next_entry()?.is_none())
        })
        .await
    }

    /// Starts to merge a chain that was added with [`Keep::Entries`]. Dropping the stream stops the merge.
    pub async fn stream(&self, id: ChainId, options: MergeOptions) -> Result<StateStream> {
        let mut full = self.open_full(id, usize::MAX).await?;
        let (split, (sender, batches)) = (Arc::clone(&self.split), mpsc::channel(1));
        let task = tokio::task::spawn_blocking(move || {
            let (chain, point) = split.chain(id)?;
            let copied = full.read_settings()?;
            let settings = changed_settings(&split, id)?.unwrap_or(copied);
            let changes = split.runs.cursor(id.entries_slot())?;
            state::Output::new(chain, point, options, settings, sender).merge(full, changes)
        });
        Ok(StateStream { batches, task })
    }

    async fn open_full(&self, id: ChainId, max_parts: usize) -> Result<FullReader> {
        let (chain, _) = self.split.chain(id)?;
        let mut parts = manifest::parts(&self.source.repository, &chain.manifest).await?;
        parts.truncate(max_parts);
        Ok(FullReader::new(self.source.open(parts), chain.clone()))
    }
}

/// Returns the newest settings in the increments of a chain.
fn changed_settings(split: &Split, id: ChainId) -> Result<Option<TenantSettings>> {
    let mut cursor = split.runs.cursor(id.settings_slot())?;
    if !cursor.advance()? {
        return Ok(None);
    }
    match serde_json::from_slice(cursor.line()) {
        Ok(ControlLine::Tenant(section)) => Ok(section.settings.map(|settings| *settings)),
        _ => Err(Error::new(Reason::Internal, runs::CORRUPT)),
    }
}

/// The entries of a tenant at its recovery point. They are verified only once [`Self::finish`] has succeeded.
pub struct StateStream {
    batches: mpsc::Receiver<Batch>,
    task: JoinHandle<Result<MergeSummary>>,
}

impl StateStream {
    /// Returns `None` after the last batch, and after an error.
    pub async fn next_batch(&mut self) -> Option<Batch> {
        self.batches.recv().await
    }

    /// Discards the remaining batches, and returns the result of the merge.
    pub async fn finish(mut self) -> Result<MergeSummary> {
        while self.batches.recv().await.is_some() {}
        joined(self.task.await)
    }
}
