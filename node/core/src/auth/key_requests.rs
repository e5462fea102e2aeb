//! The issuers whose keys may be outdated. The operator polls for them, fetches their keys and pushes those to the member.

use std::{collections::BTreeMap, sync::MutexGuard, time::Duration};

use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use crate::locked::Locked;

/// Lifetime of an entry, and the time after its last poll for which the operator counts as present.
const TTL: Duration = Duration::from_secs(2);
/// Anyone can send a token with an unknown key, so only a few such requests may hold a connection.
const MAX_WAITERS: usize = 32;

pub(super) struct KeyRequests {
    state: Locked<State>,
    waiters: Semaphore,
}

#[derive(Default)]
struct State {
    /// By the issuer's name in `access.json`, which bounds the size.
    requested_at: BTreeMap<String, Instant>,
    polled_at: Option<Instant>,
}

impl Default for KeyRequests {
    fn default() -> Self {
        KeyRequests {
            state: Locked::default(),
            waiters: Semaphore::new(MAX_WAITERS),
        }
    }
}

impl KeyRequests {
    pub(super) fn add(&self, issuer: &str) {
        self.lock().requested_at.insert(issuer.to_owned(), Instant::now());
    }

    pub(super) fn remove(&self, issuer: &str) {
        self.lock().requested_at.remove(issuer);
    }

    pub(super) fn poll(&self) -> Vec<String> {
        let mut state = self.lock();
        state.polled_at = Some(Instant::now());
        state.requested_at.keys().cloned().collect()
    }

    /// Returns a permit to wait for a key, unless no operator would deliver it or too many requests are waiting.
    pub(super) fn try_wait(&self) -> Option<SemaphorePermit<'_>> {
        self.lock().polled_at.filter(|time| time.elapsed() < TTL)?;
        self.waiters.try_acquire().ok()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.requested_at.retain(|_, time| time.elapsed() < TTL);
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn few_requests_wait_and_only_while_the_operator_polls() {
        let requests = KeyRequests::default();
        let waiters = || (0..100).filter_map(|_| requests.try_wait()).collect::<Vec<_>>();
        requests.add("corp");
        assert_eq!(waiters().len(), 0);
        assert_eq!(requests.poll(), ["corp"]);
        assert_eq!(waiters().len(), MAX_WAITERS);
        tokio::time::advance(TTL).await;
        assert_eq!((waiters().len(), requests.poll().len()), (0, 0));
    }
}
