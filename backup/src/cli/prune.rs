//! `kvbackup prune`.

use std::time::Duration;

use indicatif::BinaryBytes;

use super::{terminal, values};
use crate::{
    catalog, clock,
    error::Result,
    prune::{PruneOptions, prune},
    repository::{Access, Repository, RepositoryOptions},
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The cluster to prune. Required if the repository has several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Keep every recovery point of this period
    #[arg(long, default_value = "168h", value_name = "DURATION", value_parser = values::period)]
    retention: Duration,
    /// Delete at once, and not a day later. A running restore of a pruned recovery point then fails
    #[arg(long)]
    now: bool,
    /// Only count what would be deleted
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    repository: RepositoryOptions,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let repository = Repository::open(&arguments.repository, Access::Existing)?;
    let cluster = catalog::source_cluster(&repository, arguments.cluster_id.as_deref()).await?;
    let options = PruneOptions {
        retention: arguments.retention,
        now_ms: clock::now_ms(),
        dry_run: arguments.dry_run,
        is_immediate: arguments.now,
    };
    let pruned = prune(&repository, &cluster, options).await?;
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
