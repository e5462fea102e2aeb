//! Opens the store that `--repository` names.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use object_store::{ObjectStore, local::LocalFileSystem};

use super::s3::{self, Environment, S3Options};
use crate::error::{Error, Reason, Result};

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Repository")]
pub struct RepositoryOptions {
    /// A directory, or s3://BUCKET/PATH
    #[arg(long, env = "KVBACKUP_REPOSITORY", value_name = "LOCATION")]
    pub repository: String,
    #[command(flatten)]
    pub s3: S3Options,
}

/// Decides whether a missing directory is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Create,
    Existing,
}

/// Returns the store, and its root if it is a directory.
pub(super) fn open(
    options: &RepositoryOptions,
    access: Access,
    environment: &Environment,
) -> Result<(Arc<dyn ObjectStore>, Option<PathBuf>)> {
    let location = options.repository.trim();
    let directory = match location.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => return Ok((s3::open(rest, &options.s3, environment)?, None)),
        Some(("file", path)) => path,
        // The text is not quoted, because a URL may contain a password.
        Some(_) => {
            return Err(Error::invalid(
                "--repository must be a directory or s3://BUCKET/PATH; give the server's URL as --s3-endpoint",
            ));
        }
        None => location,
    };
    // A mistyped URL would otherwise become a local directory, and the backup would seem to work.
    if directory.is_empty() || directory.to_ascii_lowercase().starts_with("s3:") || options.s3 != S3Options::default() {
        return Err(Error::invalid(format!(
            "--repository `{directory}` is not of the form s3://BUCKET/PATH; for a directory, give its path and no --s3-* flag"
        )));
    }
    let directory = Path::new(directory);
    Ok((open_directory(directory, access)?, Some(directory.to_owned())))
}

fn open_directory(directory: &Path, access: Access) -> Result<Arc<dyn ObjectStore>> {
    let failed = |reason, error: &dyn std::fmt::Display| {
        let message = format!(
            "cannot open the repository {}: {error}; check --repository, and its owner and mode",
            directory.display()
        );
        Error::new(reason, message)
    };
    let listing = match access {
        Access::Create => create_private(directory).and_then(|()| std::fs::read_dir(directory)),
        Access::Existing => std::fs::read_dir(directory),
    };
    listing.map_err(|error| match error.kind() {
        std::io::ErrorKind::PermissionDenied | std::io::ErrorKind::ReadOnlyFilesystem => failed(Reason::AccessDenied, &error),
        std::io::ErrorKind::NotFound if access == Access::Existing => failed(Reason::NoBackup, &error),
        _ => failed(Reason::RepositoryUnreachable, &error),
    })?;
    let store = LocalFileSystem::new_with_prefix(directory).map_err(|error| failed(Reason::RepositoryUnreachable, &error))?;
    Ok(Arc::new(store.with_fsync(true).with_automatic_cleanup(true)))
}

/// A backup may be unencrypted, so other users get no access. The group does, for the `fsGroup` of a pod.
fn create_private(directory: &Path) -> std::io::Result<()> {
    let mut builder = std::fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o770);
    builder.recursive(true).create(directory)
}
