//! The flags of the commands that read records from a backup.

use std::path::PathBuf;

use crate::{
    error::Result,
    merge::{Source, TempSpace},
    recovery::Backup,
    repository::{Access, Repository, RepositoryOptions, keys::Identities},
};

#[derive(clap::Args)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceArguments {
    /// The cluster whose backup is read. Required if the repository has several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// A file with age identities that decrypt the backup. Repeatable
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// The directory for the changes since the full copies, which are stored unencrypted. Default: TMPDIR, or /tmp
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    #[command(flatten)]
    repository: RepositoryOptions,
}

impl SourceArguments {
    pub(super) fn temp_space(&self) -> Result<TempSpace> {
        TempSpace::new(self.temp_dir.as_deref())
    }

    pub(super) async fn open(&self) -> Result<Backup> {
        let identities = Identities::read(&self.identity)?;
        let repository = Repository::open(&self.repository, Access::Existing)?;
        Backup::open(Source { repository, identities }, self.cluster_id.as_deref()).await
    }
}
