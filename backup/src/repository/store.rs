//! Requests to the store.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, path::Path};

use super::{
    bucket::{self, Environment},
    diagnosis::{self, Cause},
    directory::{self, Access, Listing, ObjectInfo},
    location::{self, Backend, RepositoryOptions},
    retry::{Attempts, RetryPolicy},
};
use crate::error::{Error, Reason, Result, describe};

/// Maximum size of an object.
pub const MAX_OBJECT_BYTES: u64 = 16 << 20;

/// A handle to a repository. Cheap to clone. Object names are relative to the repository's path.
#[derive(Clone, Debug)]
pub struct Repository(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    backend: Backend,
    /// The repository as the user named it.
    location: String,
    retries: RetryPolicy,
    needs_checksums: AtomicBool,
    bytes_written: AtomicU64,
}

impl Repository {
    /// Opens the repository without sending a request. Credentials come from the process's environment.
    pub fn open(options: &RepositoryOptions, access: Access) -> Result<Self> {
        Repository::open_with(options, access, &bucket::process_environment())
    }

    pub fn open_with(options: &RepositoryOptions, access: Access, environment: &Environment) -> Result<Self> {
        let backend = location::open(options, access, environment)?;
        let retries = backend.directory.is_none().then(|| RetryPolicy::new(options.retry_timeout));
        Ok(Repository::new(backend, options.repository.trim(), retries.unwrap_or_default()))
    }

    /// Uses any store. `location` names it in errors.
    pub fn on(store: Arc<dyn ObjectStore>, location: &str) -> Self {
        Repository::new(Backend::new(store), location, RetryPolicy::default())
    }

    fn new(backend: Backend, location: &str, retries: RetryPolicy) -> Self {
        Repository(Arc::new(Shared {
            backend,
            location: location.to_owned(),
            retries,
            needs_checksums: AtomicBool::default(),
            bytes_written: AtomicU64::default(),
        }))
    }

    pub fn location(&self) -> &str {
        &self.0.location
    }

    /// Returns the bytes written through this handle and its clones.
    pub fn bytes_written(&self) -> u64 {
        self.0.bytes_written.load(Ordering::Relaxed)
    }

    /// Returns the error of a request that is being retried.
    pub fn problem(&self) -> Option<Error> {
        self.0.retries.problem()
    }

    /// Stores an object atomically and durably.
    pub async fn put(&self, name: &str, content: impl Into<Bytes>) -> Result<()> {
        let path = Path::from(name);
        let content = content.into();
        self.request("write to", || self.put_once(&path, &content)).await?;
        self.0.bytes_written.fetch_add(content.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    async fn put_once(&self, path: &Path, content: &Bytes) -> object_store::Result<()> {
        let Some(checksummed) = &self.0.backend.checksummed else {
            return self.store().put(path, content.clone().into()).await.map(drop);
        };
        if !self.0.needs_checksums.load(Ordering::Relaxed) {
            match self.store().put(path, content.clone().into()).await {
                Err(error) if Cause::of(&error) == Cause::Rejected(400) => {}
                result => return result.map(drop),
            }
        }
        checksummed.put(path, content.clone().into()).await?;
        self.0.needs_checksums.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Stores an empty object, whose name is all of its information.
    pub async fn mark(&self, name: &str) -> Result<()> {
        self.put(name, Bytes::new()).await
    }

    /// Reads an object that must exist.
    pub async fn get(&self, name: &str) -> Result<Bytes> {
        let path = Path::from(name);
        let download = || async {
            match found(self.store().get(&path).await)? {
                None => Ok(Err("is missing")),
                Some(object) if object.meta.size > MAX_OBJECT_BYTES => Ok(Err("is larger than any object of a backup")),
                Some(object) => object.bytes().await.map(Ok),
            }
        };
        self.request("read from", download)
            .await?
            .map_err(|problem| Error::damaged(name, problem))
    }

    /// Deletes an object. Succeeds if it does not exist.
    pub async fn delete(&self, name: &str) -> Result<()> {
        let path = Path::from(name);
        self.request("delete from", || async { found(self.store().delete(&path).await).map(drop) })
            .await
    }

    /// Lists all objects below a directory. Most stores sort them by name.
    pub fn list(&self, directory: &str) -> impl Stream<Item = Result<ObjectInfo>> + Send + Unpin + use<'_> {
        self.list_after(directory, "")
    }

    /// Lists those whose full names follow `after`.
    pub fn list_after(&self, directory: &str, after: &str) -> impl Stream<Item = Result<ObjectInfo>> + Send + Unpin + use<'_> {
        let cursor = Cursor {
            repository: self,
            objects: self.start_listing(directory, after),
            directory: directory.to_owned(),
            last: Some(after.to_owned()),
            attempts: self.0.retries.start(),
        };
        stream::try_unfold(cursor, |mut cursor| async {
            Ok(cursor.next().await?.map(|object| (object, cursor)))
        })
        .boxed()
    }

    fn start_listing(&self, directory: &str, after: &str) -> Listing {
        let objects = match (&self.0.backend.directory, after) {
            (Some(root), _) => return directory::list(root, directory, after),
            (None, "") => self.store().list(Some(&Path::from(directory))),
            (None, _) => self.store().list_with_offset(Some(&Path::from(directory)), &Path::from(after)),
        };
        let info = |object: ObjectMeta| ObjectInfo {
            name: object.location.into(),
            bytes: object.size,
            modified_ms: u64::try_from(object.last_modified.timestamp_millis()).unwrap_or_default(),
        };
        // Some servers ignore the offset.
        let after = after.to_owned();
        objects
            .map_ok(info)
            .try_filter(move |object| std::future::ready(object.name > after))
            .boxed()
    }

    /// Returns the sorted names of a directory's subdirectories.
    pub async fn subdirectories(&self, directory: &str) -> Result<Vec<String>> {
        // The directory store lists a root that has disappeared, such as an unmounted volume, as empty.
        if let Some(root) = &self.0.backend.directory
            && let Err(error) = tokio::fs::metadata(root).await
        {
            let message = format!("cannot list the repository {}: {error}", self.location());
            return Err(Error::new(Reason::RepositoryUnreachable, message));
        }
        let path = Path::from(directory);
        let prefixes = self
            .request("list", || self.store().list_with_delimiter(Some(&path)))
            .await?
            .common_prefixes;
        let mut names: Vec<_> = prefixes.iter().filter_map(|path| path.filename().map(str::to_owned)).collect();
        names.sort();
        Ok(names)
    }

    fn store(&self) -> &dyn ObjectStore {
        &*self.0.backend.store
    }

    async fn request<T, F: Future<Output = object_store::Result<T>>>(&self, action: &str, send: impl Fn() -> F) -> Result<T> {
        let mut attempts = self.0.retries.start();
        loop {
            match Box::pin(send()).await {
                Ok(response) => {
                    attempts.succeeded();
                    return Ok(response);
                }
                Err(error) => attempts.failed(Cause::of(&error), self.error(action, &error)).await?,
            }
        }
    }

    fn error(&self, action: &str, error: &object_store::Error) -> Error {
        let cause = Cause::of(error);
        let summary = diagnosis::summarize(&describe(error));
        let location = self.location();
        let remedy = match self.0.backend.directory {
            Some(_) => cause.directory_remedy(),
            None => cause.bucket_remedy(),
        };
        Error::new(
            cause.reason(),
            format!("cannot {action} the repository {location}: {summary}; {remedy}"),
        )
    }
}

fn found<T>(result: object_store::Result<T>) -> object_store::Result<Option<T>> {
    match result {
        Err(error @ object_store::Error::NotFound { .. }) if Cause::of(&error) != Cause::NoBucket => Ok(None),
        result => result.map(Some),
    }
}

/// A listing that continues after a failed request.
struct Cursor<'a> {
    repository: &'a Repository,
    objects: Listing,
    directory: String,
    /// The last name, or `None` if the store does not sort them.
    last: Option<String>,
    attempts: Attempts<'a>,
}

impl Cursor<'_> {
    async fn next(&mut self) -> Result<Option<ObjectInfo>> {
        loop {
            match (self.objects.try_next().await, &mut self.last) {
                (Ok(object), last) => {
                    self.attempts.succeeded();
                    match (&object, &mut *last) {
                        (Some(object), Some(name)) if *name < object.name => name.clone_from(&object.name),
                        _ => *last = None,
                    }
                    return Ok(object);
                }
                (Err(error), None) => return Err(self.repository.error("list", &error)),
                (Err(error), Some(last)) => {
                    self.attempts
                        .failed(Cause::of(&error), self.repository.error("list", &error))
                        .await?;
                    self.objects = self.repository.start_listing(&self.directory, last);
                }
            }
        }
    }
}
