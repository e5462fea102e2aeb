//! The controller loop. It queues the keys of changed objects and runs a [`Reconciler`] on each, with the object's in-memory state. Every
//! reconcile is reported to the watchdog, and failures are retried after a [`backoff`].

pub mod object_state;
pub mod queue;

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, channel::mpsc::UnboundedReceiver, stream};
use kube::{Resource, runtime::reflector::ObjectRef};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, Tenant};
use kvfleet_sync::backoff::doubled;
use tokio::task::JoinSet;

use self::{
    object_state::{ObjectState, ObjectStates},
    queue::{Cause, WorkQueue},
};
use super::{
    caches::{
        store::{Storable, Store},
        typed::TypedCache,
    },
    context::{Context, terminating},
    key::{Key, key},
    metrics::controller::ControllerMetrics,
    watchdog::{CachedObject, ReconcileTracker},
};
use crate::error::{Error, ErrorKind, chain};

/// Timers that expire within this window share one wakeup. When the operator is idle, a wakeup costs as much as the work itself.
const TIMER_SLACK: Duration = Duration::from_millis(50);
const LIST_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Number of consecutive failures for which a retryable error is logged only at debug level, and a conflict is retried without backoff.
const QUIET_FAILURES: u32 = 5;

/// A custom resource whose status has an `observedGeneration`.
pub trait Reconcilable: Storable {
    fn observed_generation(&self) -> Option<i64>;
}

impl Reconcilable for KvCluster {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }
}

impl Reconcilable for Tenant {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }
}

impl Reconcilable for KvBackup {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }
}

impl Reconcilable for KvRestore {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }
}

/// The reconcile logic for one kind.
pub trait Reconciler: Send + Sync + 'static {
    const KIND: &'static str;
    type Object: Reconcilable;
    /// In-memory state kept for each object between reconciles.
    type State: Default + Send + 'static;

    /// Reconciles an object. Returns the requeue delay, or `None` to wait for the next change.
    fn reconcile(
        &self,
        object: &Arc<Self::Object>,
        state: &mut ObjectState<Self::State>,
    ) -> impl Future<Output = Result<Option<Duration>, Error>> + Send;

    /// Upper bound of the retry delay after a failed reconcile.
    fn max_backoff(&self, _object: &Self::Object, _state: &Self::State) -> Duration {
        Duration::MAX
    }
}

/// State shared by all reconciles of one kind.
struct Controller<R: Reconciler> {
    context: Arc<Context>,
    reconciler: R,
    stores: Vec<Store<R::Object>>,
    tracker: Arc<ReconcileTracker>,
    states: ObjectStates<R::State>,
    metrics: ControllerMetrics,
}

/// Runs the controller. No reconcile starts before the caches have synced. Dropping the future aborts the reconciles in progress.
pub async fn run<R: Reconciler>(
    context: &Arc<Context>,
    reconciler: R,
    scopes: Vec<TypedCache<R::Object>>,
    triggers: Vec<UnboundedReceiver<ObjectRef<R::Object>>>,
) {
    let workers = context.config.max_concurrent_reconciles;
    let controller = Arc::new(Controller {
        context: context.clone(),
        reconciler,
        stores: scopes.iter().map(|cache| cache.store.clone()).collect(),
        tracker: context
            .watchdog
            .register(R::KIND, object_lister(scopes, context.caches.sync_probe())),
        states: ObjectStates::default(),
        metrics: context.metrics.controller(R::KIND, workers),
    });
    let mut triggers = stream::select_all(triggers).ready_chunks(1_024);
    let mut synced = std::pin::pin!(context.caches.wait_for_sync());
    let mut is_synced = false;
    let mut queue = WorkQueue::new(usize::from(workers));
    let mut running = JoinSet::new();
    loop {
        let now = Instant::now();
        while is_synced && let Some((key, cause, due)) = queue.take(now) {
            controller.metrics.adds.inc();
            controller.metrics.queue_time.observe(now.duration_since(due).as_secs_f64());
            running.spawn(controller.clone().process(key.clone(), cause).map(|requeue| (key, requeue)));
        }
        controller.metrics.depth.set(queue.depth(now) as i64);
        controller.metrics.workers.set(running.len() as i64);
        let timer = queue.next_timer();
        tokio::select! {
            () = &mut synced, if !is_synced => is_synced = true,
            () = tokio::time::sleep_until((timer.unwrap_or(now) + TIMER_SLACK).into()), if timer.is_some() => {}
            Some(joined) = running.join_next() => {
                // A reconcile panicked, which stops the operator.
                let Ok((key, requeue)) = joined else { return };
                let now = Instant::now();
                queue.done(key, requeue.and_then(|requeue| now.checked_add(requeue)), now);
            }
            changed = triggers.next() => {
                let Some(changed) = changed else { return };
                for object in changed {
                    let key = (object.namespace.unwrap_or_default(), object.name);
                    let cause = controller.cause(&key);
                    queue.add(key, cause, Instant::now());
                }
            }
        }
    }
}

/// Like [`run`], for a kind whose CRD or RBAC permission may be missing. The watchdog ignores the kind until it is listed in some scope.
pub async fn run_optional<R: Reconciler>(
    context: &Arc<Context>,
    reconciler: R,
    scopes: Vec<TypedCache<R::Object>>,
    triggers: Vec<UnboundedReceiver<ObjectRef<R::Object>>>,
) {
    while !scopes.iter().any(|cache| cache.listed.load(Ordering::Relaxed)) {
        tokio::time::sleep(LIST_POLL_INTERVAL).await;
    }
    run(context, reconciler, scopes, triggers).await;
}

/// Returns a function that lists the cached objects for the watchdog, or `None` until the caches have synced.
fn object_lister<K: Reconcilable>(scopes: Vec<TypedCache<K>>, has_synced: impl Fn() -> bool) -> impl Fn() -> Option<Vec<CachedObject>> {
    move || {
        let all_listed = scopes.iter().all(|cache| cache.listed.load(Ordering::Relaxed)) && has_synced();
        let mut objects = Vec::new();
        for cache in &scopes {
            cache
                .store
                .list_generations(&mut objects, |key, generation| CachedObject { key, generation });
        }
        all_listed.then_some(objects)
    }
}

impl<R: Reconciler> Controller<R> {
    fn get(&self, key: &Key) -> Option<Arc<R::Object>> {
        self.stores.iter().find_map(|store| store.get(key))
    }

    fn cause(&self, key: &Key) -> Cause {
        match self.get(key) {
            Some(object) if object.observed_generation() != object.meta().generation => Cause::Edit,
            _ => Cause::Change,
        }
    }

    /// Reconciles one object and returns its requeue delay. An object that was deleted while it was queued is skipped.
    async fn process(self: Arc<Self>, key: Key, cause: Cause) -> Option<Duration> {
        let object = self.get(&key)?;
        let start = Instant::now();
        self.tracker.begin(key.clone(), object.meta().generation.unwrap_or_default(), start);
        if let Some(delay) = self.context.terminating.remaining_pause(&*object, start) {
            self.tracker.end(&key, Some(delay), start);
            return Some(delay);
        }
        let mut state = self.states.take(&key, object.meta().uid.clone());
        // Changes during the pause for a terminating namespace have not been reconciled.
        state.has_changed = cause != Cause::Timer || self.context.terminating.contains(&*object);
        // Boxed, like its steps: a future that contained them all inline would be copied in full on each spawn.
        let requeue = match Box::pin(self.reconciler.reconcile(&object, &mut state)).await {
            Ok(requeue) => {
                state.failures = 0;
                requeue.map_or(&self.metrics.succeeded, |_| &self.metrics.requeued).inc();
                requeue
            }
            Err(error) => {
                let requeue = self.handle_error(&object, &error, &state);
                state.failures = state.failures.saturating_add(1);
                self.metrics.count_failure();
                Some(requeue)
            }
        };
        self.metrics.observe_duration(start.elapsed());
        self.tracker.end(&key, requeue, Instant::now());
        let objects = self.stores.iter().map(Store::count).sum();
        self.states
            .put(key, state, objects, |key| self.stores.iter().any(|store| store.contains(key)));
        requeue
    }

    /// Logs a failed reconcile and returns the retry delay.
    fn handle_error(&self, object: &R::Object, error: &Error, state: &ObjectState<R::State>) -> Duration {
        let context = &self.context;
        let key = key(object);
        if error.is_namespace_terminating() {
            context.terminating.record(object, &context.caches, Instant::now());
        }
        if context.terminating.contains(object) && object.meta().deletion_timestamp.is_none() {
            tracing::debug!(
                namespace = key.0,
                name = key.1,
                error = chain(error),
                "will be deleted with its namespace"
            );
            return terminating::PAUSE;
        }
        log_failure(R::KIND, &key, error, state.failures);
        backoff(error, state.failures).min(self.reconciler.max_backoff(object, &state.data))
    }
}

/// Returns the delay before the next attempt.
pub fn backoff(error: &Error, failures: u32) -> Duration {
    match error.kind() {
        ErrorKind::Conflict if failures < QUIET_FAILURES => Duration::from_millis(50),
        ErrorKind::Conflict | ErrorKind::Transient => doubled(Duration::from_millis(100), failures, Duration::from_secs(10)),
        ErrorKind::Pending => Duration::from_secs(2),
        ErrorKind::Permanent => Duration::from_secs(15),
    }
}

fn log_failure(kind: &str, key: &Key, error: &Error, failures: u32) {
    // Log a persistent error with decreasing frequency. The status always shows it.
    if failures > QUIET_FAILURES && !failures.is_power_of_two() {
        return;
    }
    let (namespace, name) = key;
    let error_kind = error.kind();
    let error = chain(error);
    match error_kind {
        ErrorKind::Permanent => tracing::warn!(kind, namespace, name, error, "user action required"),
        ErrorKind::Conflict | ErrorKind::Transient if failures < QUIET_FAILURES => {
            tracing::debug!(kind, namespace, name, error, "retrying")
        }
        ErrorKind::Pending if failures < QUIET_FAILURES => tracing::debug!(kind, namespace, name, error, "waiting"),
        ErrorKind::Conflict | ErrorKind::Transient | ErrorKind::Pending => {
            tracing::warn!(kind, namespace, name, failures, error, "not reconciled yet")
        }
    }
}

#[cfg(test)]
mod tests;
