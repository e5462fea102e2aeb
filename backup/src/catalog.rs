//! Finds the clusters, timelines, recovery points and chains of a repository, from the names of its objects.

mod chain;
mod index;
mod select;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
pub(crate) mod tests;

use kvfleet_identity::ClusterId;

pub use self::{
    chain::{Chain, Coverage, TenantHistory},
    index::{Full, Increment, TenantIndex, TimelineIndex},
    select::{Catalog, MAX_POINT_AGE_MS},
};
use crate::{
    error::{Error, Reason, Result},
    repository::{Repository, names::Timeline},
};

/// Returns the ids of the clusters that have a directory in the repository.
pub async fn clusters(repository: &Repository) -> Result<Vec<String>> {
    let mut names = repository.subdirectories("").await?;
    names.retain(|name| name.parse::<ClusterId>().is_ok());
    Ok(names)
}

/// Returns the requested cluster if the repository has it, or else the repository's only cluster.
pub async fn source_cluster(repository: &Repository, requested: Option<&str>) -> Result<String> {
    let (found, location) = (clusters(repository).await?, repository.location());
    let listed = found.iter().take(10).map(String::as_str).collect::<Vec<_>>().join(", ");
    let requested = requested.map(|id| id.trim().to_ascii_lowercase());
    let (reason, message) = match (found.as_slice(), requested) {
        ([], _) => (
            Reason::NoBackup,
            "has no backup; name the directory or path that contains the cluster ids".to_owned(),
        ),
        ([only], None) => return Ok(only.clone()),
        (_, Some(id)) if found.contains(&id) => return Ok(id),
        (_, Some(id)) => (Reason::NoBackup, format!("has no backup of the cluster {id:?}; it has {listed}")),
        (_, None) => (
            Reason::AmbiguousSource,
            format!("has backups of several clusters; choose one (--cluster-id, or from.clusterId): {listed}"),
        ),
    };
    Err(Error::new(reason, format!("the repository {location} {message}")))
}

/// Returns a cluster's timelines, ordered by shard and start.
pub async fn timelines(repository: &Repository, cluster: &str) -> Result<Vec<Timeline>> {
    let mut timelines = Vec::new();
    for directory in repository.subdirectories(cluster).await? {
        let Ok(shard) = directory.parse() else { continue };
        let names = repository.subdirectories(&format!("{cluster}/{directory}")).await?;
        timelines.extend(names.iter().filter_map(|name| Timeline::parse(cluster, shard, name)));
    }
    timelines.sort();
    timelines.dedup();
    Ok(timelines)
}
