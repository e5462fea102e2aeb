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

use self::queue::{Cause, Queue};
use super::{
    caches::kept::Kept,
    context::Context,
    key::{Key, key, reference},
    memory::{Memories, Memory},
    metrics::controller::ControllerMetrics,
    retry, terminating,
    watchdog::{Known, Looks},
};
use crate::error::{Error, chain};

/// Timers that are due within this of each other wake the process once: at rest, waking costs as much as the work.
const TIMER_SLACK: Duration = Duration::from_millis(50);

/// A kind whose status says which spec it speaks of.
pub trait Reconciled: Resource<DynamicType = ()> + Clone + Send + Sync + 'static {
    fn observed_generation(&self) -> Option<i64>;
}

impl Reconciled for KvCluster {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }
}

impl Reconciled for Tenant {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }
}

/// What a controller does with an object of its kind.
pub trait Reconciler: Send + Sync + 'static {
    const KIND: &'static str;
    type Object: Reconciled;
    /// What is remembered of an object between looks.
    type Notes: Default + Send + 'static;

    /// One look at an object, and when the next is due; none: when it changes.
    fn reconcile(
        &self,
        object: &Arc<Self::Object>,
        memory: &mut Memory<Self::Notes>,
    ) -> impl Future<Output = Result<Option<Duration>, Error>> + Send;

    /// How long the pause after a failed look may be at most.
    fn longest_pause(&self, _object: &Self::Object, _notes: &Self::Notes) -> Duration {
        Duration::MAX
    }
}

/// What the looks at the objects of one kind share.
struct Work<R: Reconciler> {
    context: Arc<Context>,
    reconciler: R,
    stores: Vec<Store<R::Object>>,
    looks: Arc<Looks>,
    memories: Memories<R::Notes>,
    metrics: ControllerMetrics,
}

/// Looks at objects for as long as it is polled; looks under way end when it is dropped. No look begins before the caches are filled.
pub async fn run<R: Reconciler>(
    context: &Arc<Context>,
    reconciler: R,
    scopes: Vec<Kept<R::Object>>,
    triggers: Vec<UnboundedReceiver<ObjectRef<R::Object>>>,
) {
    let workers = context.config.max_concurrent_reconciles;
    let work = Arc::new(Work {
        context: context.clone(),
        reconciler,
        stores: scopes.iter().map(|kept| kept.store.clone()).collect(),
        looks: context.watchdog.add(R::KIND, there(scopes, context.caches.are_filled())),
        memories: Memories::default(),
        metrics: context.metrics.controller(R::KIND, workers),
    });
    let mut triggers = stream::select_all(triggers).ready_chunks(1_024);
    let mut filled = std::pin::pin!(context.caches.filled());
    let mut is_filled = false;
    let mut queue = Queue::new(usize::from(workers));
    let mut running = JoinSet::new();
    loop {
        let now = Instant::now();
        while is_filled && let Some((key, cause, due)) = queue.take(now) {
            work.metrics.adds.inc();
            work.metrics.waited.observe(now.duration_since(due).as_secs_f64());
            running.spawn(work.clone().look(key.clone(), cause).map(|again| (key, again)));
        }
        work.metrics.depth.set(queue.depth(now) as i64);
        work.metrics.workers.set(running.len() as i64);
        let timer = queue.next_timer();
        tokio::select! {
            () = &mut filled, if !is_filled => is_filled = true,
            () = tokio::time::sleep_until((timer.unwrap_or(now) + TIMER_SLACK).into()), if timer.is_some() => {}
            Some(ended) = running.join_next() => {
                // A look has panicked, which ends the operator.
                let Ok((key, again)) = ended else { return };
                let now = Instant::now();
                queue.done(key, again.and_then(|again| now.checked_add(again)), now);
            }
            changed = triggers.next() => {
                let Some(changed) = changed else { return };
                for object in changed {
                    let key = (object.namespace.unwrap_or_default(), object.name);
                    let cause = work.cause(&key);
                    queue.add(key, cause, Instant::now());
                }
            }
        }
    }
}

/// Tells the watchdog which objects there are, once that is known.
fn there<K: Reconciled>(scopes: Vec<Kept<K>>, are_filled: impl Fn() -> bool) -> impl Fn() -> Option<Vec<Known>> {
    move || {
        let all_are_listed = scopes.iter().all(|kept| kept.listed.load(Ordering::Relaxed)) && are_filled();
        let known = scopes.iter().flat_map(|kept| kept.store.state()).map(|object| Known {
            key: key(&*object),
            generation: object.meta().generation.unwrap_or_default(),
        });
        all_are_listed.then(|| known.collect())
    }
}

impl<R: Reconciler> Work<R> {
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
    async fn look(self: Arc<Self>, key: Key, cause: Cause) -> Option<Duration> {
        let object = self.get(&key)?;
        let begun = Instant::now();
        self.looks.begin(key.clone(), object.meta().generation.unwrap_or_default(), begun);
        if let Some(rest) = self.context.terminating.rest(&*object, begun) {
            self.looks.end(&key, Some(rest), begun);
            return Some(rest);
        }
        let mut memory = self.memories.take(&key, object.meta().uid.clone());
        // What changed during a rest has had no look.
        memory.has_changed = cause != Cause::Timer || self.context.terminating.holds(&*object);
        // Boxed, as its steps are: a future that holds all of them would be copied as a whole at each spawn.
        let again = match Box::pin(self.reconciler.reconcile(&object, &mut memory)).await {
            Ok(again) => {
                memory.failures = 0;
                again.map_or(&self.metrics.succeeded, |_| &self.metrics.requeued).inc();
                again
            }
            Err(error) => {
                let again = self.pause(&object, &error, &memory);
                memory.failures = memory.failures.saturating_add(1);
                self.metrics.count_failure();
                Some(again)
            }
        };
        self.metrics.time_work(begun.elapsed());
        self.looks.end(&key, again, Instant::now());
        let objects = self.stores.iter().map(Store::len).sum();
        self.memories.put(key, memory, objects, |key| self.get(key).is_some());
        again
    }

    /// Tells of a look that failed, and says when to try again.
    fn pause(&self, object: &R::Object, error: &Error, memory: &Memory<R::Notes>) -> Duration {
        let (context, key) = (&self.context, key(object));
        if error.is_namespace_terminating() {
            context.terminating.note(object, &context.caches, Instant::now());
        }
        if context.terminating.holds(object) && object.meta().deletion_timestamp.is_none() {
            tracing::debug!(namespace = key.0, name = key.1, error = chain(error), "goes with its namespace");
            return terminating::REST;
        }
        retry::log(R::KIND, &key, error, memory.failures);
        retry::pause(error, memory.failures).min(self.reconciler.longest_pause(object, &memory.notes))
    }
}

#[cfg(test)]
mod tests;
