//! A bounded cache of data that background tasks keep current. Tabs share an entry, and its task ends when no page reads it.

use std::{
    any::Any,
    collections::HashMap,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_sync::locked::Locked;
use tokio::{sync::watch, task::JoinHandle};

use crate::error::{Error, ErrorKind, Result};

/// An open page reads its entries every second, so an entry that was read within this time is in use.
const IN_USE: Duration = Duration::from_secs(2);
/// Data is marked as stale when its refresh takes longer than this.
const SLOW_REFRESH: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const DENIED_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The state of an entry. With neither field it is loading, and with both it is stale.
pub struct Loaded<T> {
    pub value: Option<Arc<T>>,
    pub error: Option<Error>,
    /// The last time at which `value` was known to be current.
    pub confirmed: Instant,
}

impl<T> Loaded<T> {
    pub fn is_loading(&self) -> bool {
        self.value.is_none() && self.error.is_none()
    }

    /// Returns the value, unless it is stale.
    pub fn current(&self) -> Option<&T> {
        if self.error.is_none() { self.value.as_deref() } else { None }
    }

    fn empty(error: Option<Error>) -> Self {
        Loaded {
            value: None,
            error,
            confirmed: Instant::now(),
        }
    }
}

impl<T> Clone for Loaded<T> {
    fn clone(&self) -> Self {
        Loaded {
            value: self.value.clone(),
            error: self.error.clone(),
            confirmed: self.confirmed,
        }
    }
}

/// The writing end of an entry.
pub struct Publisher<T> {
    state: Arc<Locked<Loaded<T>>>,
    updates: watch::Sender<()>,
}

impl<T> Publisher<T> {
    pub fn value(&self) -> Option<Arc<T>> {
        self.state.lock().value.clone()
    }

    pub fn publish(&self, value: impl Into<Arc<T>>) {
        *self.state.lock() = Loaded {
            value: Some(value.into()),
            ..Loaded::empty(None)
        };
        self.updates.send_replace(());
    }

    /// Keeps the last value as stale, unless it is gone or the caller may no longer see it.
    pub fn report(&self, error: Error) {
        let mut state = self.state.lock();
        state
            .value
            .take_if(|_| matches!(error.kind, ErrorKind::Denied | ErrorKind::NotFound));
        state.error = Some(error);
        self.updates.send_replace(());
    }

    /// Reports an error, and waits until it is time to retry.
    pub async fn fail(&self, error: Error) {
        let is_denied = error.kind == ErrorKind::Denied;
        self.report(error);
        tokio::time::sleep(if is_denied { DENIED_RETRY_INTERVAL } else { RETRY_INTERVAL }).await;
    }

    /// Publishes the result of a request.
    pub async fn refresh<V: Into<Arc<T>>>(&self, request: impl Future<Output = Result<V>>) {
        let mut request = pin!(request);
        let result = match tokio::time::timeout(SLOW_REFRESH, &mut request).await {
            Ok(result) => result,
            Err(_) => {
                if self.value().is_some() && self.state.lock().error.is_none() {
                    self.report(Error::unavailable("waiting for a response"));
                }
                request.await
            }
        };
        match result.map(Into::into) {
            Ok(value) => self.publish(value),
            Err(error) => self.fail(error).await,
        }
    }
}

struct Entry {
    state: Arc<dyn Any + Send + Sync>,
    read_at: Instant,
    task: JoinHandle<()>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub struct Sources {
    entries: Locked<HashMap<String, Entry>>,
    capacity: usize,
    /// The time for which an entry outlives its last read.
    linger: Duration,
    updates: watch::Sender<()>,
}

impl Sources {
    /// `updates` is signalled whenever an entry changes.
    pub fn new(capacity: usize, linger: Duration, updates: watch::Sender<()>) -> Self {
        Sources {
            entries: Locked::default(),
            capacity,
            linger,
            updates,
        }
    }

    /// Returns the state of an entry. If there is none, it spawns the task that `start` returns.
    pub fn read<T, F>(&self, key: String, start: impl FnOnce(Publisher<T>) -> F) -> Loaded<T>
    where
        T: Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let key = format!("{} {key}", std::any::type_name::<T>());
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get_mut(&key)
            && let Some(state) = entry.state.downcast_ref::<Locked<Loaded<T>>>()
        {
            entry.read_at = Instant::now();
            return state.lock().clone();
        }
        if entries.len() >= self.capacity {
            let unused = entries.iter().filter(|(_, entry)| entry.read_at.elapsed() > IN_USE);
            let Some(oldest) = unused.min_by_key(|(_, entry)| entry.read_at).map(|(key, _)| key.clone()) else {
                return Loaded::empty(Some(Error::unavailable("too many pages are open; close some windows")));
            };
            entries.remove(&oldest);
        }
        let state = Arc::new(Locked::new(Loaded::empty(None)));
        let task = tokio::spawn(start(Publisher {
            state: Arc::clone(&state),
            updates: self.updates.clone(),
        }));
        let read_at = Instant::now();
        entries.insert(key, Entry { state, read_at, task });
        Loaded::empty(None)
    }

    pub fn evict_unused(&self) {
        self.entries.lock().retain(|_, entry| entry.read_at.elapsed() < self.linger);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn full_cache_keeps_the_entries_in_use() {
        let sources = Sources::new(1, Duration::ZERO, watch::Sender::new(()));
        let read = |key: &str| sources.read(key.to_owned(), |_: Publisher<u8>| std::future::pending());
        assert!(read("a").error.is_none());
        sources
            .entries
            .lock()
            .values_mut()
            .for_each(|entry| entry.read_at += Duration::from_secs(3_600));
        assert!(read("b").error.is_some());
        sources.evict_unused();
        assert!(read("b").error.is_none());
    }

    #[test]
    fn value_outlives_an_outage_but_not_a_refusal() {
        let publisher = Publisher::<u8> {
            state: Arc::new(Locked::new(Loaded::empty(None))),
            updates: watch::Sender::new(()),
        };
        publisher.publish(7);
        publisher.report(Error::unavailable("down"));
        assert_eq!(publisher.value().as_deref(), Some(&7));
        publisher.report(Error::new(ErrorKind::Denied, "revoked"));
        assert_eq!(publisher.value(), None);
    }
}
