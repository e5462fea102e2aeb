//! Deletes the objects of one cluster that the retention no longer needs.
//!
//! Kept are the chains of all recovery points within the retention, and each existing tenant's newest chain and newest verified chain,
//! whatever their age. A full copy is retired first, by deleting its manifest. Its parts and increments are deleted a day later, so that a
//! restore which has already chosen it can finish.

mod plan;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, future, stream};

use self::plan::{Plan, Protected};
use crate::{
    catalog::{self, MAX_POINT_AGE_MS, TimelineIndex},
    error::{Error, Reason, Result},
    repository::{
        Repository,
        names::{FullFile, Object},
    },
};

const CONCURRENT_DELETES: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct PruneOptions {
    pub retention: Duration,
    /// Unix milliseconds.
    pub now_ms: u64,
    /// Only counts what would be deleted.
    pub dry_run: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Full copies that were retired.
    pub retired: u64,
    /// Objects that were deleted, without the manifests of the retired copies.
    pub objects: u64,
    pub bytes: u64,
    /// The time of the earliest recovery point that remains.
    pub earliest_point_ms: Option<u64>,
}

/// Runs on a blocking thread, because planning takes seconds for many tenants, and the agent's increments must not wait for it.
async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Error::new(Reason::Internal, format!("cannot plan the pruning: {error}")))
}

/// Holds only one timeline in memory at a time.
pub async fn prune(repository: &Repository, cluster: &str, options: PruneOptions) -> Result<Pruned> {
    let timelines = catalog::timelines(repository, cluster).await?;
    let mut protected = Protected::default();
    for timeline in &timelines {
        let index = TimelineIndex::load(repository, timeline).await?;
        protected = compute(move || {
            protected.add(&index);
            protected
        })
        .await?;
    }
    let protected = Arc::new(protected);
    let retention_ms = u64::try_from(options.retention.as_millis()).unwrap_or(u64::MAX);
    let cutoff_ms = options.now_ms.saturating_sub(retention_ms).saturating_sub(MAX_POINT_AGE_MS);
    let mut pruned = Pruned::default();
    for timeline in &timelines {
        let index = TimelineIndex::load(repository, timeline).await?;
        let protected = Arc::clone(&protected);
        let plan = compute(move || Plan::new(&index, &protected, cutoff_ms, options.now_ms)).await?;
        pruned.retired += plan.retire.len() as u64;
        pruned.earliest_point_ms = pruned.earliest_point_ms.into_iter().chain(plan.earliest_point_ms).min();
        if !options.dry_run {
            for (tenant, full, completed) in &plan.retire {
                let name = |file| timeline.name(&Object::Full(tenant.clone(), *full, file));
                repository.mark(&name(FullFile::Retired(options.now_ms))).await?;
                repository.delete(&name(FullFile::Manifest(*completed))).await?;
            }
        }
        let prefix = format!("{timeline}/");
        let unneeded = repository.list(&prefix).try_filter(|info| {
            let object = info.name.strip_prefix(&prefix).and_then(Object::parse);
            future::ready(object.is_some_and(|object| plan.deletes(&object, info.modified_ms)))
        });
        // The listing ends before the first deletion, because deleting may remove a directory that it is reading.
        let unneeded: Vec<_> = unneeded.take(plan::MAX_DELETES).try_collect().await?;
        pruned.objects += unneeded.len() as u64;
        pruned.bytes += unneeded.iter().map(|info| info.bytes).sum::<u64>();
        if !options.dry_run {
            let deletes = stream::iter(unneeded).map(|info| async move { repository.delete(&info.name).await });
            deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
        }
    }
    Ok(pruned)
}
