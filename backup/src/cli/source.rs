//! The flags of the commands that read records from a backup.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use super::values;
use crate::{
    catalog::Scope,
    error::{Reason, Result},
    findings::Findings,
    merge::{Source, TempSpace},
    recovery::{Backup, Selection},
    repository::{Access, Repository, RepositoryOptions, keys::Identities},
};

const STARTUP_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceArguments {
    #[command(flatten)]
    pub(super) selection: Selection,
    /// A file with age identities that decrypt the backup. Repeatable
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// The directory for the changes since the full copies, which are stored unencrypted. Default: TMPDIR, or /tmp
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    // The operator sets this as a variable, which an image of an earlier release ignores.
    /// Wait this long for a repository that is unreachable at startup, as it is until the proxy of a service mesh has started
    #[arg(long, env = "KVBACKUP_STARTUP_WAIT", value_parser = values::period, hide = true)]
    startup_wait: Option<Duration>,
    #[command(flatten)]
    repository: RepositoryOptions,
}

impl SourceArguments {
    pub(super) fn temp_space(&self) -> Result<TempSpace> {
        TempSpace::new(self.temp_dir.as_deref())
    }

    /// Returns the values of the flags that choose the backup.
    pub(super) fn location(&self) -> Vec<String> {
        let values = [&self.repository.repository].into_iter().chain(&self.selection.cluster_id);
        values.chain(&self.selection.writer).cloned().collect()
    }

    pub(super) async fn open(&self, scope: Scope, findings: Findings) -> Result<Backup> {
        let start = Instant::now();
        loop {
            match self.open_once(&scope, findings.clone()).await {
                Err(error) if error.reason == Reason::RepositoryUnreachable && Some(start.elapsed()) < self.startup_wait => {
                    tracing::warn!("waiting for the repository: {error}");
                }
                result => return result,
            }
            tokio::time::sleep(STARTUP_RETRY_DELAY).await;
        }
    }

    async fn open_once(&self, scope: &Scope, findings: Findings) -> Result<Backup> {
        Box::pin(Backup::open(self.connect(findings)?, &self.selection, scope)).await
    }

    pub(super) fn connect(&self, findings: Findings) -> Result<Source> {
        Ok(Source {
            identities: Identities::read(&self.identity)?,
            repository: Repository::open(&self.repository, Access::Existing)?,
            findings,
        })
    }
}
