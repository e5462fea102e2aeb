//! `kvbackup prune`.

use std::{collections::BTreeSet, time::Duration};

use indicatif::BinaryBytes;

use super::{terminal, values};
use crate::{
    catalog::{self, RecordedSettings},
    clock,
    error::{Error, Result},
    prune::{PruneOptions, prune},
    repository::{Access, Repository, RepositoryOptions, names::Object},
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The cluster to prune. Required if the repository has several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Keep every recovery point of this period. Default: the retention that each backup has recorded
    #[arg(long, value_name = "DURATION", value_parser = values::period)]
    retention: Option<Duration>,
    /// Apply --retention only to the backup of this writer. Required if the cluster's backups have recorded different retentions
    #[arg(long, value_name = "ID", value_parser = values::writer, requires = "retention")]
    writer: Option<String>,
    /// Delete at once, and not a day later. A running restore of a pruned recovery point then fails
    #[arg(long)]
    now: bool,
    /// Only count what would be deleted
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    repository: RepositoryOptions,
}

impl Arguments {
    fn retention_of(&self, writer: &str, recorded: &RecordedSettings) -> Option<Duration> {
        let is_selected = self.writer.as_ref().is_none_or(|selected| selected == writer);
        self.retention.filter(|_| is_selected).or(recorded.retention(writer))
    }

    /// Fails unless the flags and the repository leave no doubt about the retention of each backup that is pruned.
    fn check_retentions(&self, recorded: &RecordedSettings) -> Result<()> {
        let writers = recorded.writers();
        let retentions: BTreeSet<_> = writers.iter().filter_map(|writer| recorded.retention(writer)).collect();
        let problem = match (self.retention, &self.writer) {
            (_, Some(writer)) if !writers.contains(writer.as_str()) => "--writer names no backup of the cluster",
            (Some(_), None) if retentions.len() > 1 => "the backups have different retentions: choose one for --retention with --writer",
            (None, _) if writers.iter().any(|writer| recorded.retention(writer).is_none()) => {
                "--retention is required, because a backup has not recorded its retention"
            }
            _ => return Ok(()),
        };
        let describe = |writer: &str| match recorded.retention(writer) {
            Some(retention) => {
                let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
                format!("{writer} ({})", kvfleet_units::duration::format(retention_ms))
            }
            None => format!("{writer} (not recorded)"),
        };
        let listed: Vec<_> = writers.into_iter().map(describe).collect();
        Err(Error::invalid(format!("{problem}; the writers are {}", listed.join(", "))))
    }

    /// Records a retention that is longer than the recorded one, so that a later command without the flag keeps those points too.
    async fn record_longer_retentions(&self, repository: &Repository, recorded: &RecordedSettings) -> Result<()> {
        for writer in recorded.writers() {
            if let Some((old, new)) = recorded.retention(writer).zip(self.retention_of(writer, recorded))
                && new > old
            {
                let note = Object::Note(recorded.retention_note(writer, new));
                for timeline in recorded.newest_timelines(writer).into_values() {
                    repository.mark(&timeline.name(&note)).await?;
                }
            }
        }
        Ok(())
    }
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let repository = Repository::open(&arguments.repository, Access::Existing)?;
    let cluster = catalog::source_cluster(&repository, arguments.cluster_id.as_deref()).await?;
    let recorded = RecordedSettings::read(&repository, &cluster).await?;
    arguments.check_retentions(&recorded)?;
    if !arguments.dry_run && !arguments.now {
        arguments.record_longer_retentions(&repository, &recorded).await?;
    }

    let options = PruneOptions {
        now_ms: clock::now_ms(),
        dry_run: arguments.dry_run,
        is_immediate: arguments.now,
    };
    let pruned = prune(&repository, &cluster, |writer| arguments.retention_of(writer, &recorded), options).await?;
    let (retired, deleted) = if arguments.dry_run {
        ("Would retire", "delete")
    } else {
        ("Retired", "deleted")
    };
    let fulls = pruned.retired;
    let objects = pruned.objects;
    let size = BinaryBytes(pruned.bytes);
    let earliest = pruned.earliest_point_ms.map_or_else(|| "none".to_owned(), clock::format);
    let hint = if arguments.now {
        ""
    } else {
        " Pruned data is deleted a day later, or with --now."
    };
    let more = if pruned.has_more {
        " More remain: run the command again."
    } else {
        ""
    };
    terminal::print(format_args!(
        "{retired} {fulls} full copies and {deleted} {objects} objects ({size}).{more} Earliest recovery point: {earliest}.{hint}"
    ))
}
