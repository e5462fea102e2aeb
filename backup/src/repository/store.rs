//! Requests to the store, and the translation of its errors.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use object_store::{ObjectStore, ObjectStoreExt, path::Path};

use super::{
    location::{self, Access, RepositoryOptions},
    s3::{self, Environment},
};
use crate::error::{Error, Reason, Result, describe};

/// Maximum size of an object.
pub const MAX_OBJECT_BYTES: u64 = 16 << 20;

/// Texts in the errors that mean a lack of permission. Servers differ in the status that they give to bad credentials.
const DENIALS: &[&str] = &[
    "403 Forbidden",
    "401 Unauthorized",
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidToken",
    "UserNotFound",
    "Permission denied",
    "Read-only file system",
];

/// A handle to a repository. Cheap to clone. Object names are relative to the repository's path.
#[derive(Clone, Debug)]
pub struct Repository {
    store: Arc<dyn ObjectStore>,
    /// The repository as the user named it.
    location: Arc<str>,
    /// The root of a repository in a directory.
    directory: Option<Arc<PathBuf>>,
    bytes_written: Arc<AtomicU64>,
}

/// An entry of a listing.
#[derive(Clone, Debug)]
pub struct ObjectInfo {
    pub name: String,
    pub bytes: u64,
    /// By the clock of the store, in Unix milliseconds.
    pub modified_ms: u64,
}

impl Repository {
    /// Opens the repository without sending a request. S3 credentials come from the process's environment.
    pub fn open(options: &RepositoryOptions, access: Access) -> Result<Self> {
        Repository::open_with(options, access, &s3::process_environment())
    }

    pub fn open_with(options: &RepositoryOptions, access: Access, environment: &Environment) -> Result<Self> {
        let (store, directory) = location::open(options, access, environment)?;
        Ok(Repository {
            directory: directory.map(Arc::new),
            ..Repository::on(store, options.repository.trim())
        })
    }

    /// Uses any store. `location` names it in errors.
    pub fn on(store: Arc<dyn ObjectStore>, location: &str) -> Self {
        Repository {
            store,
            location: location.into(),
            directory: None,
            bytes_written: Arc::default(),
        }
    }

    pub fn location(&self) -> &str {
        &self.location
    }

    /// Returns the bytes written through this handle and its clones.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written.load(Ordering::Relaxed)
    }

    /// Stores an object atomically and durably.
    pub async fn put(&self, name: &str, content: impl Into<Bytes>) -> Result<()> {
        let content = content.into();
        let length = content.len() as u64;
        let result = self.store.put(&Path::from(name), content.into()).await;
        result.map_err(|error| self.error("write to", &error))?;
        self.bytes_written.fetch_add(length, Ordering::Relaxed);
        Ok(())
    }

    /// Stores an empty object, whose name is all of its information.
    pub async fn mark(&self, name: &str) -> Result<()> {
        self.put(name, Bytes::new()).await
    }

    /// Reads an object that must exist.
    pub async fn get(&self, name: &str) -> Result<Bytes> {
        let failed = |error| match error {
            object_store::Error::NotFound { .. } => Error::damaged(name, "is missing"),
            other => self.error("read from", &other),
        };
        let object = self.store.get(&Path::from(name)).await.map_err(failed)?;
        if object.meta.size > MAX_OBJECT_BYTES {
            return Err(Error::damaged(name, "is larger than any object of a backup"));
        }
        object.bytes().await.map_err(failed)
    }

    /// Deletes an object. Succeeds if it does not exist.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match self.store.delete(&Path::from(name)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.error("delete from", &error)),
        }
    }

    /// Lists all objects below a directory, in any order.
    pub fn list(&self, directory: &str) -> impl Stream<Item = Result<ObjectInfo>> + Send + Unpin + '_ {
        self.store.list(Some(&Path::from(directory))).map(|object| {
            let object = object.map_err(|error| self.error("list", &error))?;
            Ok(ObjectInfo {
                name: object.location.into(),
                bytes: object.size,
                modified_ms: u64::try_from(object.last_modified.timestamp_millis()).unwrap_or_default(),
            })
        })
    }

    /// Returns the sorted names of a directory's subdirectories.
    pub async fn subdirectories(&self, directory: &str) -> Result<Vec<String>> {
        // The directory store lists a root that has disappeared, such as an unmounted volume, as empty.
        if let Some(root) = &self.directory
            && let Err(error) = tokio::fs::metadata(root.as_ref()).await
        {
            let message = format!("cannot list the repository {}: {error}", self.location);
            return Err(Error::new(Reason::RepositoryUnreachable, message));
        }
        let listing = self.store.list_with_delimiter(Some(&Path::from(directory))).await;
        let prefixes = listing.map_err(|error| self.error("list", &error))?.common_prefixes;
        let mut names: Vec<_> = prefixes.iter().filter_map(|path| path.filename().map(str::to_owned)).collect();
        names.sort();
        Ok(names)
    }

    fn error(&self, action: &str, error: &object_store::Error) -> Error {
        let cause = describe(error);
        // A failed listing has no error variant of its own, so the response's text decides.
        let mentions = |words: &[&str]| words.iter().any(|word| cause.contains(word));
        let is_denied = matches!(
            error,
            object_store::Error::PermissionDenied { .. } | object_store::Error::Unauthenticated { .. }
        ) || mentions(DENIALS);
        let (reason, remedy) = match (is_denied, self.directory.is_some()) {
            (true, true) => (Reason::AccessDenied, "check the directory's owner and mode"),
            (true, false) => (Reason::AccessDenied, "check the credentials, the region and the bucket's policy"),
            (false, true) => (Reason::RepositoryUnreachable, "check the directory and its free space"),
            _ if mentions(&["NoSuchBucket"]) => (
                Reason::RepositoryUnreachable,
                "the bucket does not exist: create it, or correct its name",
            ),
            _ if mentions(&["certificate"]) => (
                Reason::RepositoryUnreachable,
                "check the endpoint and its CA bundle (--s3-ca-file, or caBundle)",
            ),
            _ => (Reason::RepositoryUnreachable, "check the endpoint, the region and the network"),
        };
        let cause = s3::summarize(&cause);
        Error::new(
            reason,
            format!("cannot {action} the repository {}: {cause}; {remedy}", self.location),
        )
    }
}
