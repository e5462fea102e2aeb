//! The flags of the commands that read records from a backup.

use std::path::PathBuf;

use crate::{
    catalog::Scope,
    error::Result,
    findings::Findings,
    merge::{Source, TempSpace},
    recovery::{Backup, Selection},
    repository::{Access, Repository, RepositoryOptions, keys::Identities},
};

#[derive(clap::Args)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceArguments {
    #[command(flatten)]
    selection: Selection,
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

    pub(super) async fn open(&self, scope: Scope, findings: Findings) -> Result<Backup> {
        let identities = Identities::read(&self.identity)?;
        let repository = Repository::open(&self.repository, Access::Existing)?;
        Box::pin(Backup::open(
            Source {
                repository,
                identities,
                findings,
            },
            &self.selection,
            &scope,
        ))
        .await
    }
}
