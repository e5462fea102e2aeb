//! Opens and lists a repository in a directory.

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
};

use futures::{StreamExt, stream};
use object_store::local::LocalFileSystem;
use tokio::sync::mpsc;

use crate::error::{Error, Reason, Result};

const BATCH_OBJECTS: usize = 1_000;
/// More than the levels of a repository. Ends a cycle of symbolic links.
const MAX_DEPTH: usize = 12;

/// Decides whether a missing directory is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Create,
    Existing,
}

/// An entry of a listing.
#[derive(Clone, Debug)]
pub struct ObjectInfo {
    pub name: String,
    pub bytes: u64,
    /// By the clock of the store, in Unix milliseconds.
    pub modified_ms: u64,
}

pub(super) type Listing = stream::BoxStream<'static, object_store::Result<ObjectInfo>>;

pub(super) fn open(directory: &Path, access: Access) -> Result<LocalFileSystem> {
    let failed = |reason, error: &dyn std::fmt::Display| {
        let message = format!(
            "cannot open the repository {}: {error}; check --repository, and its owner and mode",
            directory.display()
        );
        Error::new(reason, message)
    };
    let created = match access {
        // A backup may be unencrypted, so other users get no access. The group does, for the `fsGroup` of a pod.
        Access::Create => fs::DirBuilder::new().mode(0o770).recursive(true).create(directory),
        Access::Existing => Ok(()),
    };
    created.and_then(|()| fs::read_dir(directory)).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => failed(Reason::AccessDenied, &error),
        io::ErrorKind::NotFound if access == Access::Existing => failed(Reason::NoBackup, &error),
        _ => failed(Reason::RepositoryUnreachable, &error),
    })?;
    let store = LocalFileSystem::new_with_prefix(directory).map_err(|error| failed(Reason::RepositoryUnreachable, &error))?;
    Ok(store.with_fsync(true).with_automatic_cleanup(true))
}

/// Lists the files below `directory` whose names follow `after`. Unlike `LocalFileSystem`, it sorts each directory, and skips those that
/// precede `after`.
pub(super) fn list(root: &Path, directory: &str, after: &str) -> Listing {
    let (sender, mut batches) = mpsc::channel(2);
    let mut walk = Walk {
        root: root.to_owned(),
        after: after.to_owned(),
        batch: Vec::new(),
        sender,
    };
    let directory = directory.trim_end_matches('/').to_owned();
    tokio::task::spawn_blocking(move || {
        if let Err(error) = walk.visit(&directory, MAX_DEPTH) {
            let store = "directory";
            let source = error.into();
            walk.batch.push(Err(object_store::Error::Generic { store, source }));
        }
        // An error means that the listing was dropped.
        let _ = walk.sender.blocking_send(walk.batch);
    });
    stream::poll_fn(move |context| batches.poll_recv(context))
        .flat_map(stream::iter)
        .boxed()
}

struct Walk {
    root: PathBuf,
    after: String,
    batch: Vec<object_store::Result<ObjectInfo>>,
    sender: mpsc::Sender<Vec<object_store::Result<ObjectInfo>>>,
}

impl Walk {
    fn visit(&mut self, directory: &str, depth: usize) -> io::Result<()> {
        let mut entries = Vec::new();
        for entry in unless_deleted(fs::read_dir(self.root.join(directory)))?.into_iter().flatten() {
            let entry = entry?;
            let separator = if directory.is_empty() { "" } else { "/" };
            let name = [directory, separator, &entry.file_name().to_string_lossy()].concat();
            if name > self.after || self.after.strip_prefix(&name).is_some_and(|rest| rest.starts_with('/')) {
                entries.push(name);
            }
        }
        entries.sort_unstable();
        for name in entries {
            match unless_deleted(fs::metadata(self.root.join(&name)))? {
                Some(metadata) if metadata.is_dir() && depth > 0 => self.visit(&name, depth - 1)?,
                Some(metadata) if metadata.is_file() => self.batch.push(Ok(ObjectInfo {
                    name,
                    bytes: metadata.len(),
                    modified_ms: u64::try_from(metadata.mtime().saturating_mul(1_000) + metadata.mtime_nsec() / 1_000_000).unwrap_or(0),
                })),
                _ => {}
            }
            if self.batch.len() >= BATCH_OBJECTS {
                let sent = self.sender.blocking_send(std::mem::take(&mut self.batch));
                sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
            }
        }
        Ok(())
    }
}

fn unless_deleted<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
