//! Finds the clusters and timelines of a repository.

use kvfleet_api::backup::ClusterPeriod;
use kvfleet_identity::ClusterId;

use super::{listing::Scope, select::Catalog};
use crate::{
    clock,
    error::{Error, Reason, Result},
    repository::{Repository, names::Timeline},
};

/// Maximum number of other clusters that a message or the status names.
const MAX_DESCRIBED: usize = 10;

/// Returns the ids of the clusters that have a directory in the repository.
pub async fn clusters(repository: &Repository) -> Result<Vec<String>> {
    let mut names = repository.subdirectories("").await?;
    names.retain(|name| name.parse::<ClusterId>().is_ok());
    Ok(names)
}

/// Returns the requested cluster if the repository has it, or else the repository's only cluster.
pub async fn source_cluster(repository: &Repository, requested: Option<&str>) -> Result<String> {
    let found = clusters(repository).await?;
    let location = repository.location();
    let requested = requested.map(|id| id.trim().to_ascii_lowercase());
    let (reason, message) = match (found.as_slice(), requested) {
        ([], _) => (
            Reason::NoBackup,
            "has no backup; name the directory or path that contains the cluster ids".to_owned(),
        ),
        ([only], None) => return Ok(only.clone()),
        (_, Some(id)) if found.contains(&id) => return Ok(id),
        (_, Some(id)) => (Reason::NoBackup, format!("has no backup of the cluster {id:?}; it has ")),
        (_, None) => (
            Reason::AmbiguousSource,
            "has backups of several clusters; choose one (--cluster-id, or from.clusterId): ".to_owned(),
        ),
    };
    let mut listed = Vec::new();
    for id in found.into_iter().take(MAX_DESCRIBED) {
        // The credentials may not cover another cluster's directory.
        let catalog = async { Catalog::load_for(repository, &timelines(repository, &id).await?, &Scope::default()).await };
        let period = catalog.await.ok().and_then(|catalog| catalog.period());
        listed.push(period.as_ref().map_or(id, describe));
    }
    Err(Error::new(
        reason,
        format!("the repository {location} {message}{}", listed.join(", ")),
    ))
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

/// Returns those of `candidates` whose backups ended before a time and satisfy `filter`, newest first. A cluster that is lost and created
/// again leaves such a backup, because it gets a new id.
pub async fn earlier_clusters(
    repository: &Repository,
    candidates: &[String],
    before_ms: u64,
    filter: impl Fn(&Catalog) -> bool,
) -> Result<Vec<ClusterPeriod>> {
    let mut periods = Vec::new();
    for id in candidates {
        let timelines = match timelines(repository, id).await {
            Err(error) if error.reason == Reason::AccessDenied => continue,
            result => result?,
        };
        if timelines.iter().all(|timeline| timeline.started_ms < before_ms) {
            let catalog = Catalog::load_for(repository, &timelines, &Scope::default()).await?;
            periods.extend(catalog.period().filter(|period| period.to_ms < before_ms && filter(&catalog)));
        }
    }
    periods.sort_by_key(|period| std::cmp::Reverse(period.to_ms));
    periods.truncate(MAX_DESCRIBED);
    Ok(periods)
}

pub fn describe(period: &ClusterPeriod) -> String {
    format!(
        "{} ({} to {})",
        period.cluster_id,
        clock::format(period.from_ms),
        clock::format(period.to_ms)
    )
}
