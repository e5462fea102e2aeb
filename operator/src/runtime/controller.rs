//! The wiring of a controller: from names of objects that have changed to looks at them, each in its time.
//!
//! In: a kind as it is kept, triggers, and a [`Reconciler`]. Out: looks, with what is remembered of the object, noted for the watchdog; a
//! failed one is tried again by the policy of [`retry`]. Absent: what a look does.

pub mod queue;

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, channel::mpsc::UnboundedReceiver, stream};
use kube::{
    Resource,
    runtime::reflector::{ObjectRef, Store},
};
use kvfleet_crds::{KvCluster, Tenant};
use tokio::task::JoinSet;

use self::queue::{Cause, WorkQueue};
use super::{
    caches::typed::TypedCache,
    context::Context,
    key::{Key, key, reference},
    object_state::{ObjectStates, ObjectState},
    metrics::controller::ControllerMetrics,
    retry, terminating,
    watchdog::{CachedObject, ReconcileTracker},
};
use crate::error::{Error, chain};

/// Timers that are due within this of each other wake the process once: at rest, waking costs as much as the work.
const TIMER_SLACK: Duration = Duration::from_millis(50);

/// A kind whose status says which spec it speaks of.
pub trait Reconcilable: Resource<DynamicType = ()> + Clone + Send + Sync + 'static {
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

/// What a controller does with an object of its kind.
pub trait Reconciler: Send + Sync + 'static {
    const KIND: &'static str;
    type Object: Reconcilable;
    /// What is remembered of an object between looks.
    type State: Default + Send + 'static;

    /// One look at an object, and when the next is due; none: when it changes.
    fn reconcile(
        &self,
        object: &Arc<Self::Object>,
        state: &mut ObjectState<Self::State>,
    ) -> impl Future<Output = Result<Option<Duration>, Error>> + Send;

    /// How long the pause after a failed look may be at most.
    fn max_backoff(&self, _object: &Self::Object, _state: &Self::State) -> Duration {
        Duration::MAX
    }
}

/// What the looks at the objects of one kind share.
struct Controller<R: Reconciler> {
    context: Arc<Context>,
    reconciler: R,
    stores: Vec<Store<R::Object>>,
    tracker: Arc<ReconcileTracker>,
    states: ObjectStates<R::State>,
    metrics: ControllerMetrics,
}

/// Looks at objects for as long as it is polled; looks under way end when it is dropped. No look begins before the caches are filled.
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
        tracker: context.watchdog.register(R::KIND, object_lister(scopes, context.caches.sync_probe())),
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
                // A look has panicked, which ends the operator.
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

/// Tells the watchdog which objects there are, once that is known.
fn object_lister<K: Reconcilable>(scopes: Vec<TypedCache<K>>, has_synced: impl Fn() -> bool) -> impl Fn() -> Option<Vec<CachedObject>> {
    move || {
        let all_listed = scopes.iter().all(|cache| cache.listed.load(Ordering::Relaxed)) && has_synced();
        let objects = scopes.iter().flat_map(|cache| cache.store.state()).map(|object| CachedObject {
            key: key(&*object),
            generation: object.meta().generation.unwrap_or_default(),
        });
        all_listed.then(|| objects.collect())
    }
}

impl<R: Reconciler> Controller<R> {
    fn get(&self, key: &Key) -> Option<Arc<R::Object>> {
        let reference = reference(key);
        self.stores.iter().find_map(|store| store.get(&reference))
    }

    fn cause(&self, key: &Key) -> Cause {
        match self.get(key) {
            Some(object) if object.observed_generation() != object.meta().generation => Cause::Edit,
            _ => Cause::Change,
        }
    }

    /// One look, and when the next is due. An object that went while it was waiting needs none.
    async fn process(self: Arc<Self>, key: Key, cause: Cause) -> Option<Duration> {
        let object = self.get(&key)?;
        let start = Instant::now();
        self.tracker.begin(key.clone(), object.meta().generation.unwrap_or_default(), start);
        if let Some(delay) = self.context.terminating.remaining_pause(&*object, start) {
            self.tracker.end(&key, Some(delay), start);
            return Some(delay);
        }
        let mut state = self.states.take(&key, object.meta().uid.clone());
        // What changed during a rest has had no look.
        state.has_changed = cause != Cause::Timer || self.context.terminating.contains(&*object);
        // Boxed, as its steps are: a future that holds all of them would be copied as a whole at each spawn.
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
        let objects = self.stores.iter().map(Store::len).sum();
        self.states.put(key, state, objects, |key| self.get(key).is_some());
        requeue
    }

    /// Tells of a look that failed, and says when to try again.
    fn handle_error(&self, object: &R::Object, error: &Error, state: &ObjectState<R::State>) -> Duration {
        let (context, key) = (&self.context, key(object));
        if error.is_namespace_terminating() {
            context.terminating.record(object, &context.caches, Instant::now());
        }
        if context.terminating.contains(object) && object.meta().deletion_timestamp.is_none() {
            tracing::debug!(namespace = key.0, name = key.1, error = chain(error), "goes with its namespace");
            return terminating::PAUSE;
        }
        retry::log(R::KIND, &key, error, state.failures);
        retry::backoff(error, state.failures).min(self.reconciler.max_backoff(object, &state.data))
    }
}

#[cfg(test)]
mod tests;
