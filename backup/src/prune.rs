//! Deletes the objects of one cluster that the retention no longer needs.
//!
//! Kept are the chains of all recovery points within the retention, and each existing tenant's newest chain and newest verified chain,
//! whatever their age. A full copy is retired first, by deleting its manifest. Its parts and increments are deleted a day later, so that a
//! restore which has already chosen it can finish.

mod plan;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, future, stream};

use self::plan::{Plan, Protected};
use crate::{
    catalog::{self, MAX_POINT_AGE_MS, TimelineIndex},
    error::{Error, Reason, Result},
    repository::{
        Repository, manifest,
        names::{FullFile, Object},
    },
};

const CONCURRENT_DELETES: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct PruneOptions {
    /// Unix milliseconds.
    pub now_ms: u64,
    /// Only counts what would be deleted.
    pub dry_run: bool,
    /// Deletes without the delay of a day, and writes nothing, so that it works in a full repository.
    pub is_immediate: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Full copies that were retired.
    pub retired: u64,
    /// Objects that were deleted, without the manifests of the retired copies.
    pub objects: u64,
    pub bytes: u64,
    /// A timeline has more unneeded objects than one run deletes.
    pub has_more: bool,
    /// The time of the earliest recovery point that remains.
    pub earliest_point_ms: Option<u64>,
}

/// Runs on a blocking thread, because planning takes seconds for many tenants, and the agent's increments must not wait for it.
async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Error::internal(format!("cannot plan the pruning: {error}")))
}

/// `retention_of` returns the retention of a writer. One that has none keeps all its recovery points.
///
/// Holds only one timeline in memory at a time.
pub async fn prune(
    repository: &Repository,
    cluster: &str,
    retention_of: impl Fn(&str) -> Option<Duration>,
    options: PruneOptions,
) -> Result<Pruned> {
    let timelines = catalog::timelines(repository, cluster).await?;
    let mut protected = Protected::default();
    let mut newest_ms = None;
    let mut damaged = Vec::new();
    for timeline in &timelines {
        let mut index = TimelineIndex::load(repository, timeline).await?;
        if options.is_immediate {
            find_damaged_copies(repository, &mut index).await?;
        }
        damaged.push(index.damaged.clone());
        newest_ms = newest_ms.max(index.last_point_ms(None));
        protected = compute(move || {
            protected.add(&index);
            protected
        })
        .await?;
    }
    let protected = Arc::new(protected);
    let mut pruned = Pruned::default();
    let grace_ms = if options.is_immediate { 0 } else { plan::GRACE_MS };
    for (timeline, damaged) in timelines.iter().zip(damaged) {
        let retention = retention_of(&timeline.writer).unwrap_or(Duration::MAX);
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let cutoff_ms = options.now_ms.saturating_sub(retention_ms).saturating_sub(MAX_POINT_AGE_MS);
        let mut index = TimelineIndex::load(repository, timeline).await?;
        index.damaged.extend(damaged);
        let protected = Arc::clone(&protected);
        let plan = compute(move || {
            // The newest timeline may be that of a copy of the cluster, or follow a loss. It replaces the others only after a day.
            let own = (index.last_point_ms(None).map(|last_ms| last_ms + plan::GRACE_MS) >= newest_ms).then(|| Protected::within(&index));
            Plan::new(
                &index,
                &Vec::from_iter(own.iter().chain([&*protected])),
                cutoff_ms,
                options.now_ms,
                grace_ms,
            )
        })
        .await?;
        pruned.retired += plan.retire.len() as u64;
        pruned.earliest_point_ms = pruned.earliest_point_ms.into_iter().chain(plan.earliest_point_ms).min();
        if !options.dry_run {
            for (tenant, full, completed, retired_ms) in &plan.retire {
                let name = |file| timeline.name(&Object::Full(tenant.clone(), *full, file));
                // Attempts whose deletion keeps failing do not each add a marker.
                if !options.is_immediate && retired_ms.is_none_or(|retired_ms| retired_ms + grace_ms / 2 < options.now_ms) {
                    repository.mark(&name(FullFile::Retired(options.now_ms))).await?;
                }
                repository.delete(&name(FullFile::Manifest(*completed))).await?;
            }
        }
        let prefix = format!("{timeline}/");
        let unneeded = repository.list(&prefix).try_filter(|info| {
            let object = info.name.strip_prefix(&prefix).and_then(Object::parse);
            future::ready(object.is_some_and(|object| plan.deletes(&object, info.modified_ms)))
        });
        // The listing ends before the first deletion, because deleting may remove a directory that it is reading.
        let limit = if options.is_immediate {
            plan::MAX_IMMEDIATE_DELETES
        } else {
            plan::MAX_DELETES
        };
        let mut unneeded: Vec<_> = unneeded.take(limit + 1).try_collect().await?;
        pruned.has_more |= unneeded.len() > limit;
        unneeded.truncate(limit);
        // The parts of an incomplete copy go first, so that its agent finds them missing before it writes the manifest.
        unneeded.sort_by_key(|info| !info.name.contains("/full/"));
        pruned.objects += unneeded.len() as u64;
        pruned.bytes += unneeded.iter().map(|info| info.bytes).sum::<u64>();
        if !options.dry_run {
            let deletes = stream::iter(unneeded).map(|info| async move { repository.delete(&info.name).await });
            deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
        }
    }
    Ok(pruned)
}

/// Reads each tenant's newest full copies until one is intact, so that an older one is not deleted in favour of a damaged one.
async fn find_damaged_copies(repository: &Repository, index: &mut TimelineIndex) -> Result<()> {
    for (key, tenant) in &index.tenants {
        let mut copies: Vec<_> = tenant.fulls.iter().filter_map(|(id, full)| Some((full.completed?, *id))).collect();
        copies.sort();
        for (completed, id) in copies.into_iter().rev() {
            let object = Object::Full(key.clone(), id, FullFile::Manifest(completed));
            match verify_copy(repository, &index.timeline.name(&object)).await {
                Ok(()) => break,
                Err(error) if error.reason == Reason::Damaged => {
                    tracing::warn!("an older full copy is kept if there is one, because {error}")
                }
                Err(error) => return Err(error),
            }
            index.damaged.push(object);
        }
    }
    Ok(())
}

async fn verify_copy(repository: &Repository, manifest: &str) -> Result<()> {
    for part in manifest::parts(repository, manifest).await? {
        let content = repository.get(&part.name).await?;
        compute(move || part.verify(content)).await??;
    }
    Ok(())
}
