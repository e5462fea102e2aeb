//! Merges the two sources of a tenant's keyspace notifications (docs/internals/adr/0066).
//!
//! A round has the events of its commands. The state machine reports expiries, evictions and REST writes. Revisions give their order.
//!
//! The state machine's changes also drive client tracking (docs/internals/adr/0074).

mod fanout;
mod invalidate;

use std::{collections::HashSet, ops::RangeInclusive, pin::pin, sync::Arc, time::Duration};

use kvfleet_node_core::{
    app::App,
    limits::{fair_share::SharePool, scheduler},
};
use kvfleet_node_state::state::{ChangeKind, KeyChange, OpOutcome, OpResponse, Operation, TenantId, TenantWatch, Write};
use kvfleet_redis::{command::Server, escape::redis_key, event::Class};
use kvfleet_sync::locked::Locked;
use tokio::time::Instant;

use self::fanout::{EventMemory, Fanout};
use super::{keyspace::Effect, overlay::scan::database_of, round::Round, state::TenantState};
use crate::redis::job::Call;
use crate::redis::pubsub::{channels::Channels, event::Event};
use crate::redis::tracking::{table::Table, tracker::Tracker};

/// The keys of one log entry that sweeps for a round.
const SWEEP_KEYS: usize = 128;
/// A change of the setting copies the table of tenants on every member, so its rate is limited.
const SETTING_DELAY: Duration = Duration::from_millis(10);

pub(crate) struct Notifier {
    app: App,
    /// The permanent id.
    tenant: TenantId,
    watch: TenantWatch,
    channels: Arc<Channels>,
    tracker: Arc<Tracker>,
    threads: Arc<SharePool>,
    memory: Arc<EventMemory>,
    /// The last flush, and those whose range deletes were unfinished when it began.
    flushes: Locked<Vec<Flush>>,
}

/// A FLUSHDB or FLUSHALL. As in Redis, its deletions send no events.
#[derive(Clone)]
struct Flush {
    /// `None` for all.
    database: Option<u8>,
    revisions: RangeInclusive<u64>,
}

/// Tells the changes of Redis commands from those that still need events.
struct OwnChanges {
    revisions: HashSet<u64>,
    flushes: Vec<Flush>,
}

impl Flush {
    fn has_caused(&self, change: &KeyChange) -> bool {
        self.revisions.contains(&change.visible_revision) && self.database.is_none_or(|database| database == database_of(&change.key))
    }
}

impl OwnChanges {
    fn missing_events(&self, change: &KeyChange) -> Vec<Event> {
        let mut names = Vec::from_iter(change.replaces_expired.then_some((Class::Expired, "expired")));
        match (change.kind, change.written) {
            _ if self.revisions.contains(&change.revision) => {}
            (ChangeKind::Expire, _) => names.push((Class::Expired, "expired")),
            (ChangeKind::Evict, _) => names.push((Class::Evicted, "evicted")),
            (ChangeKind::Delete, _) if self.flushes.iter().any(|flush| flush.has_caused(change)) => {}
            (ChangeKind::Delete, _) | (ChangeKind::Put, None) => names.push((Class::Generic, "del")),
            (ChangeKind::Put, Some(written)) => {
                names.extend(written.is_new.then_some((Class::New, "new")));
                names.push((written.value_type.into(), "set"));
                names.extend(written.has_expiry.then_some((Class::Generic, "expire")));
            }
        }
        let flags = change.flags;
        let event = |(_, name)| {
            let (database, key) = redis_key(&change.key)?;
            Some(Event {
                name,
                database,
                key: Vec::from(key).into(),
                flags,
            })
        };
        names
            .into_iter()
            .filter(|(class, _)| flags.sends(*class))
            .filter_map(event)
            .collect()
    }
}

impl Notifier {
    pub(crate) fn new(state: &TenantState) -> Self {
        let tenant = state.tenant;
        Notifier {
            app: state.app.clone(),
            tenant,
            watch: state.app.views().watch_tenant(tenant),
            channels: Arc::clone(&state.shared.channels),
            tracker: Arc::clone(&state.shared.tracker),
            threads: Arc::clone(&state.pools.threads),
            memory: Arc::new(EventMemory::new(&state.pools.events, tenant)),
            flushes: Locked::default(),
        }
    }

    /// Waits until [`Notifier::send_pending`] has work. Cancel-safe.
    pub(crate) async fn pending(&self) {
        self.watch.pending().await;
    }

    /// Sends the events and invalidations of all applied changes. Call it between two rounds.
    pub(crate) async fn send_pending(&self) {
        if self.watch.is_pending() {
            let mut work = self.app.begin_tenant_work(self.tenant);
            work.run(Box::pin(self.send_changes()).as_mut()).await;
        }
    }

    async fn send_changes(&self) {
        let changes = self.take(|_| true);
        invalidate::apply_changes(&self.tracker, &changes).await;
        self.send(changes, HashSet::new(), &mut Vec::new()).await;
        self.channels.end_round();
    }

    /// Sweeps the expired keys that a round has accessed, except those that its write replaces.
    pub(crate) async fn before_commit(&self, round: &Round, write: &Write) {
        if write.notifications.is_some() {
            tokio::time::sleep(SETTING_DELAY).await;
        }
        if round.events.unswept.is_empty() {
            return;
        }
        let puts = write
            .operations
            .iter()
            .filter(|operation| !matches!(operation, Operation::Delete(_)));
        let replaced: HashSet<_> = puts.map(Operation::key).collect();
        let keys: Vec<_> = round
            .events
            .unswept
            .iter()
            .filter(|key| !replaced.contains(key.as_str()))
            .cloned()
            .collect();
        let deadline = self.deadline();
        for part in keys.chunks(SWEEP_KEYS) {
            if Box::pin(self.app.sweep_keys(write.tenant, part.to_vec(), deadline)).await.is_err() {
                return self.channels.disconnect_event_subscribers();
            }
        }
    }

    /// Sends the events and invalidations up to the end of a committed round. If there are events, it also sends the round's messages,
    /// which keeps their order.
    pub(crate) async fn after_commit(&self, round: &mut Round, results: &[OpOutcome]) {
        if !self.watch.is_pending() && !has_events(&round.effects) && round.events.tracked_reads.is_empty() {
            return;
        }
        let own: HashSet<_> = results.iter().flatten().filter_map(OpResponse::revision).collect();
        let last = own.iter().copied().fold(round.overlay.view.revision(), u64::max);
        let is_swept = |change: &KeyChange| change.kind == ChangeKind::Expire && round.events.unswept.contains(&*change.key);
        let mut changes = self.take(|change| change.revision <= last || is_swept(change));
        if self.tracker.is_active() {
            Box::pin(invalidate::apply_round(&self.tracker, round, &changes, &own)).await;
        }
        changes.retain(|change| change.replaces_expired || !own.contains(&change.revision));
        Box::pin(self.send(changes, own, &mut round.effects)).await;
    }

    /// The events of a write that may have been applied can be neither sent nor silently dropped.
    pub(crate) fn after_unknown_outcome(&self, round: &Round) {
        if round.events.flags.is_enabled() || has_events(&round.effects) {
            self.channels.disconnect_event_subscribers();
        }
    }

    /// Sends events while a flush or a large DEL runs, so that its changes do not fill the queue.
    pub(crate) async fn during_flush<T, E>(&self, call: &Call, database: u8, flush: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let view = self.app.latest_view();
        let ranges = view.pending_ranges(view.storage_id(self.tenant));
        let first = view.revision() + 1;
        drop(view);
        self.send_changes().await;
        self.flushes
            .lock()
            .retain(|flush| ranges.iter().any(|range| flush.revisions.contains(&range.revision)));
        self.flushes.lock().extend(call.server().map(|command| Flush {
            database: (command == Server::FlushDb).then_some(database),
            revisions: first..=u64::MAX,
        }));
        if call.server().is_some() {
            self.tracker.with_table(Table::begin_flush);
        }
        let mut flush = pin!(flush);
        let result = loop {
            tokio::select! {
                biased;
                result = &mut flush => break result,
                () = self.pending() => self.send_changes().await,
            }
        };
        if call.server().is_some()
            && let Some(running) = self.flushes.lock().last_mut()
        {
            running.revisions = first..=self.app.latest_view().revision();
        }
        self.send_changes().await;
        if call.server().is_some() {
            self.tracker
                .with_table(if result.is_ok() { Table::finish_flush } else { Table::abort_flush });
        }
        result
    }

    /// Returns the selected changes of keys. Passes all changes of prefixes to client tracking, which alone needs them.
    fn take(&self, select: impl Fn(&KeyChange) -> bool) -> Vec<KeyChange> {
        let changes = self.watch.take(select).unwrap_or_else(|| {
            self.channels.disconnect_event_subscribers();
            Vec::new()
        });
        for change in self.watch.take_prefixes() {
            self.tracker.with_table(|table| table.apply_prefix_change(&change));
        }
        changes
    }

    /// Leaves half of the request timeout to the commands that wait meanwhile.
    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.app.latest_view().settings().request_timeout_ms / 2)
    }

    /// Sends the events of `changes`, and then those of `effects`. Removes the effects that it has applied.
    async fn send(&self, mut changes: Vec<KeyChange>, revisions: HashSet<u64>, effects: &mut Vec<Effect>) {
        changes.retain(|change| change.flags.is_enabled());
        if !self.channels.has_event_subscribers() || (changes.is_empty() && !has_events(effects)) {
            return;
        }
        let deadline = self.deadline();
        let Ok(_slot) = self.threads.acquire(self.tenant, 1, deadline).await else {
            return self.channels.disconnect_event_subscribers();
        };
        let own = OwnChanges {
            revisions,
            flushes: self.flushes.lock().clone(),
        };
        let view = self.app.latest_view();
        let channels = Arc::clone(&self.channels);
        let memory = Arc::clone(&self.memory);
        let later = std::mem::take(effects);
        let task = tokio::task::spawn_blocking(scheduler::charged(move || {
            let earlier = changes
                .into_iter()
                .flat_map(|change| own.missing_events(&change))
                .map(Effect::Notify);
            Fanout::new(&view, &channels, &memory, deadline.into_std()).run(earlier.chain(later))
        }));
        match task.await {
            Ok(remaining) => *effects = remaining,
            // The member is shutting down.
            Err(_) => self.channels.disconnect_event_subscribers(),
        }
    }
}

fn has_events(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Notify(_)))
}
