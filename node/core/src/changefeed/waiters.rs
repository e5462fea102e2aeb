//! Indexes a tenant's caught-up feeds by key and prefix, so that a change wakes only those that select it.
//!
//! Feeds with the same filter share one [`Signal`]. It fires once and then leaves the index, so a lagging feed costs the apply thread
//! nothing. A signal may fire without a selected change, because its feeds then only read again.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{Arc, OnceLock},
};

use tokio::sync::Notify;

use super::filter::KeyFilter;
use crate::state::Change;

/// Limit on the prefixes that one change visits in vain. It wakes the remaining candidates instead, which bounds the apply thread's work.
pub(super) const MAX_MISSES: usize = 16;

/// Announces the next change that a filter selects.
#[derive(Default)]
pub(super) struct Signal {
    /// Set under the lock of the cache, unlike the slower wake-up.
    quiet_through: OnceLock<u64>,
    notify: Notify,
}

impl Signal {
    /// Returns the revision up to which the filter has selected no new change, or `None` if the signal has not fired.
    pub(super) fn quiet_through(&self) -> Option<u64> {
        self.quiet_through.get().copied()
    }

    fn fire(self: Arc<Self>, quiet_through: u64) -> Arc<Self> {
        self.quiet_through.get_or_init(|| quiet_through);
        self
    }

    /// Wakes the feeds of a signal that has fired.
    pub(super) fn wake(&self) {
        self.notify.notify_waiters();
    }

    pub(super) async fn fired(&self) {
        let notified = self.notify.notified();
        if self.quiet_through().is_none() {
            notified.await;
        }
    }
}

type Signals = BTreeMap<Arc<str>, Arc<Signal>>;

/// The signals that have not fired.
#[derive(Default)]
pub(super) struct Waiters {
    keys: Signals,
    prefixes: Signals,
}

impl Waiters {
    fn signals(&mut self, filter: &KeyFilter) -> &mut Signals {
        match filter {
            KeyFilter::Key(_) => &mut self.keys,
            KeyFilter::Prefix(_) => &mut self.prefixes,
        }
    }

    pub(super) fn add(&mut self, filter: &KeyFilter) -> Arc<Signal> {
        Arc::clone(self.signals(filter).entry(Arc::clone(filter.prefix())).or_default())
    }

    /// Removes the filter's signal if no feed holds it.
    pub(super) fn remove_if_unused(&mut self, filter: &KeyFilter) {
        let signals = self.signals(filter);
        if signals.get(filter.prefix()).is_some_and(|signal| Arc::strong_count(signal) == 1) {
            signals.remove(filter.prefix());
        }
    }

    /// Fires the signals whose filters select `change`, and adds them to `fired`.
    ///
    /// The search visits the prefixes in descending order. For the key `app/port`, it may first find `app/host`. All other matches are
    /// then prefixes of the common part `app/`, so it continues from there.
    pub(super) fn fire(&mut self, change: &Change, fired: &mut Vec<Arc<Signal>>) {
        if !change.is_in_feed("") {
            return;
        }
        let fire = |signal: Arc<Signal>| signal.fire(change.revision.saturating_sub(1));
        fired.extend(self.keys.remove(&change.key).map(fire));

        let mut rest = &*change.key;
        let mut misses = 0;
        while let Some((prefix, _)) = self.prefixes.range::<str, _>((Bound::Unbounded, Bound::Included(rest))).next_back() {
            if rest.starts_with(&**prefix) || misses == MAX_MISSES {
                let prefix = Arc::clone(prefix);
                fired.extend(self.prefixes.remove(&prefix).map(fire));
            } else {
                let common = rest.bytes().zip(prefix.bytes()).take_while(|(left, right)| left == right).count();
                rest = rest.split_at(rest.floor_char_boundary(common)).0;
                misses += 1;
            }
        }
    }

    /// Fires all signals, and wakes their feeds. `end` is the last revision whose changes the index has seen.
    pub(super) fn wake_all(&mut self, end: u64) {
        let Waiters { keys, prefixes } = std::mem::take(self);
        for signal in keys.into_values().chain(prefixes.into_values()) {
            signal.fire(end).wake();
        }
    }
}
