//! Exclusive lock on a data directory. Two processes on one log would both acknowledge writes and overwrite each other.

use std::{
    fs::{File, TryLockError},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use super::{
    durable,
    error::{DataDirError, io_error},
    permissions,
};

/// A held lock. Released when the last clone is dropped, or when the process exits for any reason.
#[derive(Clone, Debug)]
pub struct DirLock {
    directory: PathBuf,
    _file: Arc<File>,
}

impl DirLock {
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

/// Creates the directory if needed, makes it private, and locks it. Waits up to `timeout` for another process to release the lock, because
/// a force-deleted pod keeps running while its replacement starts.
pub async fn acquire_lock(directory: &Path, timeout: Duration) -> Result<DirLock, DataDirError> {
    durable::create_directory(directory)?;
    permissions::restrict(directory);
    let path = directory.join("lock");
    let fail = |error| io_error("lock", &path)(error);
    let lock = |file| DirLock {
        directory: directory.to_owned(),
        _file: Arc::new(file),
    };
    let file = File::options().create(true).truncate(false).write(true).open(&path).map_err(fail)?;
    match file.try_lock() {
        Ok(()) => return Ok(lock(file)),
        Err(TryLockError::WouldBlock) => {
            tracing::warn!(directory = %directory.display(), "another process uses the data directory; waiting for it to exit");
        }
        Err(TryLockError::Error(source)) => return Err(fail(source)),
    }
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // Use a dedicated thread: a blocking task that outlives the timeout would prevent the runtime from shutting down.
    std::thread::Builder::new()
        .name("data-lock".to_owned())
        .spawn(move || {
            let locked = file.lock().map(|()| file);
            // If the caller has timed out, the file is dropped, which releases the lock.
            let _ = sender.send(locked);
        })
        .map_err(fail)?;
    match tokio::time::timeout(timeout, receiver).await {
        Ok(Ok(Ok(file))) => Ok(lock(file)),
        Ok(Ok(Err(source))) => Err(fail(source)),
        Ok(Err(_)) => Err(fail(std::io::Error::other("the thread that waits for the lock exited"))),
        Err(_) => Err(DataDirError::Locked {
            path: directory.to_owned(),
            waited_secs: timeout.as_secs(),
        }),
    }
}
