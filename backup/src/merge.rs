//! Computes the state of tenants at their recovery points, as streams in key order, and verifies every object that it reads.
//!
//! A [`MergePlan`] collects chains. Reading it downloads each increment once, however many chains share it, and sorts the entries into
//! temporary files. The resulting [`Merger`] then streams a tenant's full copy past that tenant's entries. Memory does not depend on the
//! number of records.

mod entry;
mod full;
mod increments;
mod plan;
mod runs;
mod state;
mod stream;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kvfleet_api::{
    backup::{ControlLine, TenantSettings},
    tenant::TenantOptions,
};
use tokio::{sync::mpsc, task::JoinHandle};

use self::{
    full::FullReader,
    increments::Split,
    state::Destination,
    stream::{blocking, cancelled, joined},
};
pub use self::{
    increments::PointState,
    plan::{ChainId, Keep, MergePlan},
    runs::TempSpace,
    state::{Batch, Fingerprints, MergeOptions, MergeSummary, Tombstones},
    stream::{Outline, Source},
};
use crate::{
    catalog::{Chain, TimelineIndex},
    error::{Error, Reason, Result},
    repository::{manifest, names::Object},
};

/// The chains of a plan, whose increments have been read. Cheap to clone. The temporary files are freed with the last clone.
#[derive(Clone)]
pub struct Merger {
    source: Source,
    split: Arc<Split>,
    /// For the increments of an older full copy that replaces a damaged one. `None` if damage is an error.
    fallback: Option<TempSpace>,
}

impl Merger {
    /// Reads the increments of a plan. A damaged one fails only the chains that need it; see [`Self::check`].
    pub async fn read(source: &Source, plan: MergePlan, temp: &TempSpace) -> Result<Self> {
        let reader_source = source.clone();
        let fallback = Some(temp.clone());
        let temp = temp.clone();
        let split = blocking(move |cancel| increments::split(&reader_source, plan, &temp, cancel)).await?;
        Ok(Merger {
            source: source.clone(),
            split: Arc::new(split),
            fallback,
        })
    }

    #[must_use]
    pub fn without_fallback(self) -> Self {
        Merger { fallback: None, ..self }
    }

    /// Streams the state of one chain.
    pub async fn stream_chain(source: &Source, chain: &Chain<'_>, temp: &TempSpace, options: MergeOptions) -> Result<StateStream> {
        let mut plan = MergePlan::default();
        let id = plan.add(chain, Keep::Entries);
        Merger::read(source, plan, temp).await?.stream(id, options)
    }

    /// Returns the first error among the increments of a chain.
    pub fn check(&self, id: ChainId) -> Result<()> {
        self.split.chain(id).map(drop)
    }

    pub fn point(&self, id: ChainId) -> Result<&PointState> {
        Ok(self.split.chain(id)?.1)
    }

    /// Streams the last entry of each key that a chain's increments have. Finishes with the tenant's settings, if they have changed.
    pub fn changes(&self, id: ChainId) -> Result<StateStream<Option<TenantSettings>>> {
        self.check(id)?;
        let split = Arc::clone(&self.split);
        let (sender, batches) = mpsc::channel(1);
        let task = tokio::task::spawn_blocking(move || {
            let mut cursor = split.runs.cursor(id.entries_slot())?;
            let mut batch = Batch::default();
            while cursor.advance()? {
                if !batch.has_room(cursor.line()) {
                    sender.blocking_send(std::mem::take(&mut batch)).map_err(|_| cancelled())?;
                }
                batch.push(cursor.line());
            }
            if batch.entries > 0 {
                sender.blocking_send(batch).map_err(|_| cancelled())?;
            }
            Ok(changed_settings(&split, id)?.map(|(settings, _)| settings))
        });
        Ok(StateStream { batches, task })
    }

    /// Estimates the size of the entries and the settings in a chain's increments.
    pub fn changed_bytes(&self, id: ChainId) -> u64 {
        self.split.runs.largest_segment(id.entries_slot()) + self.split.runs.largest_segment(id.settings_slot())
    }

    /// Estimates a lower bound of the tenant's size.
    pub fn estimated_bytes(&self, id: ChainId) -> u64 {
        let full_bytes = self.split.chain(id).map_or(0, |(chain, _)| chain.full_bytes);
        // An envelope is larger than the stored record.
        full_bytes.max(self.split.runs.largest_segment(id.entries_slot()) / 4)
    }

    /// Returns the tenant's settings and options at the point. Downloads at most the first part of the full copy.
    pub async fn settings(&self, id: ChainId) -> Result<(TenantSettings, TenantOptions)> {
        self.check(id)?;
        let split = Arc::clone(&self.split);
        if let Some(settings) = blocking(move |_| changed_settings(&split, id)).await? {
            return Ok(settings);
        }
        let read = async {
            let mut full = self.open_full(id, 1).await?;
            blocking(move |_| full.read_settings()).await
        };
        match read.await {
            Ok(settings) => Ok(settings),
            Err(error) => {
                let (older, id) = self.older_copy(id, error).await?;
                Box::pin(older.settings(id)).await
            }
        }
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

    /// Starts to merge a chain that was added with [`Keep::Entries`]. Dropping the stream stops the merge.
    pub fn stream(&self, mut id: ChainId, options: MergeOptions) -> Result<StateStream> {
        self.check(id)?;
        let mut merger = self.clone();
        let (sender, batches) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let mut destination = Destination {
                sender,
                sent: String::new(),
            };
            loop {
                let full = merger.open_full(id, usize::MAX).await;
                let split = Arc::clone(&merger.split);
                let work = move || {
                    Ok((
                        full.and_then(|full| merge(&split, id, full, options, &mut destination)),
                        destination,
                    ))
                };
                let (result, returned) = joined(tokio::task::spawn_blocking(work).await)?;
                destination = returned;
                match result {
                    Ok(summary) => return Ok(summary),
                    Err(error) => (merger, id) = merger.older_copy(id, error).await?,
                }
            }
        });
        Ok(StateStream { batches, task })
    }

    /// If `error` is about the chain's full copy, returns the chain from the previous copy to the same point. Otherwise returns the error.
    async fn older_copy(&self, id: ChainId, error: Error) -> Result<(Merger, ChainId)> {
        let (chain, _) = self.split.chain(id)?;
        let object = error.object.as_deref().and_then(|name| chain.timeline.object(name));
        let is_damaged_copy = error.reason == Reason::Damaged && matches!(object, Some(Object::Full(..)));
        let temp = match &self.fallback {
            Some(temp) if is_damaged_copy => temp,
            _ => return Err(error),
        };
        self.source.findings.record(&error);
        let mut index = TimelineIndex::load(&self.source.repository, &chain.timeline).await?;
        if let Some(tenant) = index.tenants.get_mut(&chain.tenant) {
            tenant
                .fulls
                .retain(|id, full| (id.from, full.completed) < (chain.full.from, Some(chain.completed)));
        }
        let older = index
            .history(&chain.tenant)
            .and_then(|history| history.newest_chain(|point| point.id == chain.point).ok()?);
        let mut plan = MergePlan::default();
        let id = plan.add(&older.ok_or_else(|| error.clone())?, chain.keep);
        let tenant = &chain.tenant.name;
        let object = error.object.unwrap_or_default();
        let warning = format!("the tenant {tenant:?} is read from an older full copy, because the object {object} is damaged");
        self.source.findings.warn(warning);
        Ok((Merger::read(&self.source, plan, temp).await?, id))
    }

    async fn open_full(&self, id: ChainId, max_parts: usize) -> Result<FullReader> {
        let (chain, _) = self.split.chain(id)?;
        let mut parts = manifest::parts(&self.source.repository, &chain.manifest).await?;
        parts.truncate(max_parts);
        Ok(FullReader::new(self.source.open(parts), chain.clone()))
    }
}

fn merge(split: &Split, id: ChainId, mut full: FullReader, options: MergeOptions, destination: &mut Destination) -> Result<MergeSummary> {
    let (chain, point) = split.chain(id)?;
    let copied = full.read_settings()?;
    let (settings, _) = changed_settings(split, id)?.unwrap_or(copied);
    let changes = split.runs.cursor(id.entries_slot())?;
    state::Output::new(chain, point, options, settings, destination).merge(full, changes)
}

/// Returns the newest settings and options in the increments of a chain.
fn changed_settings(split: &Split, id: ChainId) -> Result<Option<(TenantSettings, TenantOptions)>> {
    let mut cursor = split.runs.cursor(id.settings_slot())?;
    if !cursor.advance()? {
        return Ok(None);
    }
    match serde_json::from_slice(cursor.line()) {
        Ok(ControlLine::Tenant(section)) => Ok(section.settings.map(|settings| (*settings, section.options))),
        _ => Err(Error::internal(runs::CORRUPT)),
    }
}

/// The entries of a tenant at its recovery point. They are verified only once [`Self::finish`] has succeeded.
pub struct StateStream<T = MergeSummary> {
    batches: mpsc::Receiver<Batch>,
    task: JoinHandle<Result<T>>,
}

impl<T> StateStream<T> {
    /// Returns `None` after the last batch, and after an error.
    pub async fn next_batch(&mut self) -> Option<Batch> {
        self.batches.recv().await
    }

    /// Like [`Self::next_batch`], as a stream.
    pub fn batches(&mut self) -> impl futures::Stream<Item = Batch> {
        futures::stream::poll_fn(|context| self.batches.poll_recv(context))
    }

    /// Discards the remaining batches, and returns the result of the merge.
    pub async fn finish(mut self) -> Result<T> {
        while self.batches.recv().await.is_some() {}
        joined(self.task.await)
    }
}
