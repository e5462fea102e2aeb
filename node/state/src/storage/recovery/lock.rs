//! The lock that fjall holds while a database is open.

use std::{
    fs::{File, TryLockError},
    path::Path,
    time::Duration,
};

use crate::storage::error::StoreError;

/// A child process holds a copy of the lock between its fork and its exec.
const LOCK_ATTEMPTS: u32 = 3;
const LOCK_RETRY: Duration = Duration::from_millis(100);

pub(super) struct DatabaseLock(File);

impl DatabaseLock {
    pub(super) fn acquire(directory: &Path) -> Result<Self, StoreError> {
        let failed = StoreError::open(directory);
        let file = File::options().write(true).open(directory.join("lock"));
        let file = file.map_err(|error| failed(error.into()))?;
        for attempt in 1..=LOCK_ATTEMPTS {
            match file.try_lock() {
                Ok(()) => return Ok(DatabaseLock(file)),
                Err(TryLockError::Error(error)) => return Err(failed(error.into())),
                Err(TryLockError::WouldBlock) if attempt < LOCK_ATTEMPTS => std::thread::sleep(LOCK_RETRY),
                Err(TryLockError::WouldBlock) => {}
            }
        }
        Err(failed(fjall::Error::Locked))
    }
}

impl Drop for DatabaseLock {
    fn drop(&mut self) {
        // Closing the file releases the lock too, unless a child process has a copy.
        let _ = self.0.unlock();
    }
}
