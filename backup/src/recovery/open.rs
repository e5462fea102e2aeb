//! Opens the backup of a cluster.

use kvfleet_api::backup::{ClusterPeriod, REVISION_GAP};

use super::{backup::Backup, writers};
use crate::{
    catalog::{self, Catalog, Scope},
    error::{Error, Reason, Result},
    merge::Source,
    repository::names::EndCause,
};

#[derive(Clone, Debug, Default, clap::Args)]
pub struct Selection {
    /// The cluster whose backup is read. Required if the repository has several
    #[arg(long, value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Read only the backup of this writer or timeline. Required if a copy of the cluster has written another history
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    pub writer: Vec<String>,
    // The operator sets these two as variables, which an image of an earlier release ignores.
    /// The writer to read if it has a full copy at the time
    #[arg(long, env = kvfleet_api::backup::PREFERRED_WRITER_VARIABLE, hide = true)]
    pub preferred_writer: Option<String>,
    /// The user has not chosen --cluster-id
    #[arg(long, env = kvfleet_api::backup::IMPLIED_CLUSTER_VARIABLE, hide = true)]
    pub implied_cluster: bool,
}

impl Backup {
    pub async fn open(source: Source, selection: &Selection, scope: &Scope) -> Result<Self> {
        let repository = &source.repository;
        let cluster = catalog::source_cluster(repository, selection.cluster_id.as_deref()).await?;
        let catalog = Catalog::load_for(repository, &catalog::timelines(repository, &cluster).await?, scope).await?;
        let conflicts = catalog
            .timelines
            .iter()
            .map(|index| (index.timeline.clone(), index.conflicts()))
            .collect();
        let mut backup = Backup {
            source,
            cluster,
            catalog,
            conflicts,
            ambiguity: None,
        };
        backup.check_earlier_clusters(selection, scope).await?;
        backup.ignore_foreign_ends().await?;
        match selection.writer.as_slice() {
            [] => writers::prefer(&mut backup, selection.preferred_writer.as_deref(), scope.time_ms),
            chosen => writers::choose(&mut backup, chosen)?,
        }
        writers::resolve(&mut backup, scope)?;
        Ok(backup)
    }

    /// Fails if the user may mean a lost cluster that this one has replaced.
    async fn check_earlier_clusters(&self, selection: &Selection, scope: &Scope) -> Result<()> {
        let repository = &self.source.repository;
        let indexes = &self.catalog.timelines;
        let started_ms = indexes.iter().map(|index| index.timeline.started_ms).min().unwrap_or(u64::MAX);
        let is_too_early = scope.time_ms.is_some_and(|time_ms| time_ms < started_ms);
        // Only a restore raises the revisions this far.
        let was_restored = |name: &str| {
            let mut tenants = indexes.iter().flat_map(|index| &index.tenants);
            tenants
                .any(|(key, tenant)| key.name == name && tenant.fulls.keys().next().is_some_and(|full| full.from.revision >= REVISION_GAP))
        };
        let mut names = self.catalog.names();
        if !scope.tenants.is_empty() {
            names = scope.tenants.iter().map(String::as_str).collect();
        }
        let has_names = !names.is_empty();
        // Without a second storage id, the restore may have been that of another tenant.
        let was_replaced = |name: &str| {
            indexes
                .iter()
                .any(|index| index.tenants.keys().filter(|key| key.name == name).count() > 1)
        };
        names.retain(|name| is_too_early || !(was_restored(name) && was_replaced(name)));
        let may_be_restored = has_names && names.iter().all(|name| was_restored(name));
        if !(is_too_early || selection.implied_cluster) || (has_names && names.is_empty()) {
            return Ok(());
        }
        let has_tenant = |other: &Catalog| !has_names || !other.names().is_disjoint(&names);
        let earlier = catalog::earlier_clusters(repository, &catalog::clusters(repository).await?, started_ms, has_tenant).await?;
        if earlier.is_empty() {
            return Ok(());
        }
        let list = |periods: &[ClusterPeriod]| periods.iter().map(catalog::describe).collect::<Vec<_>>().join(", ");
        let own = self.catalog.period().map_or(self.cluster.clone(), |period| list(&[period]));
        let message = format!(
            "the backup of the cluster {own} follows that of another cluster with its tenants: {}; choose one with --cluster-id \
             (from.clusterId in a KvRestore)",
            list(&earlier)
        );
        match scope.time_ms {
            None if !may_be_restored => return Err(Error::new(Reason::AmbiguousSource, message)),
            Some(_) if is_too_early => return Err(Error::new(Reason::PointNotCovered, message)),
            _ => self.source.findings.warn(message),
        }
        Ok(())
    }

    /// When release 0.3.0 starts a timeline, it marks the tenants that it lacks as deleted in those of other writers too. Such a marker is
    /// wrong if a later point still lists the tenant.
    async fn ignore_foreign_ends(&mut self) -> Result<()> {
        let starts: Vec<_> = self.catalog.timelines.iter().map(|index| index.timeline.started_ms).collect();
        let mut wrong = Vec::new();
        for index in &self.catalog.timelines {
            let Some(last) = index.points().max_by_key(|point| point.id.read_at_ms) else {
                continue;
            };
            let suspects = index.tenants.iter().filter(|(_, tenant)| {
                matches!(tenant.end, Some((EndCause::Deleted, end)) if starts.contains(&end.time_ms) && end.time_ms < last.id.read_at_ms)
            });
            let mut suspects = suspects.peekable();
            if suspects.peek().is_some() {
                let listed = match self.outline(index, last, None).await {
                    Err(error) if error.reason.is_transient() => return Err(error),
                    // The command reports an unreadable point if it needs it.
                    outline => outline.map(|outline| outline.begin.tenants).unwrap_or_default(),
                };
                wrong.extend(
                    suspects
                        .filter(|(key, _)| listed.contains(&key.id))
                        .map(|(key, _)| (index.timeline.clone(), key.clone())),
                );
            }
        }
        for index in &mut self.catalog.timelines {
            if wrong.iter().any(|(timeline, _)| *timeline == index.timeline) {
                *index = catalog::TimelineIndex::load(&self.source.repository, &index.timeline).await?;
                for (key, tenant) in &mut index.tenants {
                    tenant.end.take_if(|_| wrong.contains(&(index.timeline.clone(), key.clone())));
                }
            }
        }
        Ok(())
    }
}
