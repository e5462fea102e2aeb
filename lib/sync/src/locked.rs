//! Locks that ignore poisoning. Use them where a panic aborts the process, or where the state stays valid or can be rebuilt.
//!
//! Unlike the locks of `parking_lot`, they are `RefUnwindSafe` and work with [`std::sync::Condvar`].

use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// A [`Mutex`] that ignores poisoning.
#[derive(Debug, Default)]
pub struct Locked<T>(Mutex<T>);

impl<T> Locked<T> {
    /// Creates a lock that protects `value`.
    pub const fn new(value: T) -> Self {
        Locked(Mutex::new(value))
    }

    /// Blocks until it has the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` if the lock is held or poisoned.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().ok()
    }
}

/// A [`RwLock`] that ignores poisoning.
#[derive(Debug, Default)]
pub struct RwLocked<T>(RwLock<T>);

impl<T> RwLocked<T> {
    /// Creates a lock that protects `value`.
    pub const fn new(value: T) -> Self {
        RwLocked(RwLock::new(value))
    }

    /// Blocks until it has shared access.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until it has exclusive access.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
