//! Limits the concurrent admin calls to each cluster, so that the Tenants of a slow or unreachable cluster do not delay those of others. A
//! shard gets at most a [`max_share`] of its cluster's permits, and a namespace a share of that.
//!
//! A Tenant without a permit does not occupy a controller worker. It is queued and triggered when a permit is free, round-robin by
//! namespace.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_sync::backoff::doubled;

use super::{
    caches::triggers::Triggers,
    fair_queue::{FairQueue, max_share},
    key::{Key, reference},
    locked::Locked,
};

/// Permits per cluster. One shard gets at most 11, and one namespace 8 of those. Members respond within milliseconds, so this allows a few
/// thousand Tenants per second.
const MAX_IN_FLIGHT: usize = 16;
/// Initial and maximum backoff after a failed call. When it expires, one Tenant probes the target for all.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// Number of consecutive failures after which the target is reported as unavailable. Until then, Tenants keep their status.
const FAILURE_THRESHOLD: u32 = 2;
/// A queued Tenant is reconciled again after this time, in case its wakeup went to a Tenant that has since been deleted.
pub const REQUEUE_DELAY: Duration = Duration::from_secs(15);

/// The permits and wait queues of all clusters. A Tenant has at most one entry in each queue.
pub struct CallLimiter {
    clusters: Locked<HashMap<Key, ClusterCalls>>,
    triggers: Arc<Triggers>,
}

/// The shards that a Tenant needs to call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CallTarget {
    Shard(u32),
    /// Every shard, as for a Tenant that is not placed yet.
    All,
}

/// A call in flight: its target and the calling Tenant.
type Call = (CallTarget, Arc<Key>);

#[derive(Default)]
struct ClusterCalls {
    in_flight: Vec<Call>,
    queues: HashMap<CallTarget, Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: FairQueue,
    /// The enqueue time of each waiting Tenant.
    since: HashMap<Arc<Key>, Instant>,
    failures: u32,
    /// The end of the backoff, and the error that caused it.
    paused: Option<(Instant, String)>,
}

/// The result of a request for a permit.
pub enum PermitResult {
    /// The Tenant may call the members while it holds the permit.
    Granted(CallPermit),
    /// No permit is free, or a call has just failed. The Tenant is triggered when a permit is free, or retries after this delay.
    Wait(Duration),
    /// Calls of other Tenants failed repeatedly. Holds the last error and the remaining backoff.
    Unavailable(String, Duration),
}

/// Permission to call a target. Released on drop.
pub struct CallPermit {
    limiter: Arc<CallLimiter>,
    cluster: Key,
    call: Call,
}

impl CallLimiter {
    /// Creates a limiter that wakes queued Tenants through `triggers`.
    pub fn new(triggers: Arc<Triggers>) -> Arc<Self> {
        Arc::new(CallLimiter {
            clusters: Locked::default(),
            triggers,
        })
    }

    /// Tries to acquire a permit for a Tenant, and queues the Tenant if none is free.
    #[must_use]
    pub fn acquire(self: &Arc<Self>, cluster: &Key, target: CallTarget, tenant: Key, now: Instant) -> PermitResult {
        let mut clusters = self.clusters.lock();
        let ClusterCalls { in_flight, queues } = clusters.entry(cluster.clone()).or_default();
        let queue = queues.entry(target).or_default();
        let tenant = Arc::new(tenant);
        if let Some((until, reason)) = &queue.paused
            && now < *until
        {
            let delay = *until - now;
            return match queue.failures {
                failures if failures < FAILURE_THRESHOLD => PermitResult::Wait(delay),
                _ => PermitResult::Unavailable(reason.clone(), delay),
            };
        }
        if has_capacity(in_flight, target, &tenant.0, queue.free(in_flight, target)) {
            if let Some(since) = queue.since.remove(&tenant) {
                queue.waiting.remove(tenant.clone(), since);
            }
            in_flight.push((target, tenant.clone()));
            return PermitResult::Granted(CallPermit {
                limiter: self.clone(),
                cluster: cluster.clone(),
                call: (target, tenant),
            });
        }
        let since = *queue.since.entry(tenant.clone()).or_insert(now);
        queue.waiting.insert(tenant, since);
        PermitResult::Wait(REQUEUE_DELAY)
    }

    /// Ends the target's backoff and wakes the queued Tenants.
    pub fn record_success(&self, cluster: &Key, target: CallTarget) {
        let mut clusters = self.clusters.lock();
        let Some(cluster) = clusters.get_mut(cluster) else { return };
        if let Some(queue) = cluster.queues.get_mut(&target).filter(|queue| queue.failures > 0) {
            queue.failures = 0;
            queue.paused = None;
            self.wake(cluster);
        }
    }

    /// Records that no member responded, and returns the backoff.
    pub fn record_failure(&self, cluster: &Key, target: CallTarget, reason: &str, now: Instant) -> Duration {
        let mut clusters = self.clusters.lock();
        let queue = clusters.entry(cluster.clone()).or_default().queues.entry(target).or_default();
        let (min, max) = BACKOFF;
        let backoff = doubled(min, queue.failures, max);
        // Concurrent failures count once.
        if queue.paused.as_ref().is_none_or(|(until, _)| *until <= now) {
            queue.failures = queue.failures.saturating_add(1);
            queue.paused = Some((now + backoff, reason.to_owned()));
        }
        backoff
    }

    /// Wakes all queued Tenants of a cluster that was deleted or recreated, and drops its queues.
    pub fn remove(&self, cluster: &Key) {
        let mut clusters = self.clusters.lock();
        let Some(ClusterCalls { in_flight, queues }) = clusters.get_mut(cluster) else {
            return;
        };
        for tenant in queues.drain().flat_map(|(_, queue)| queue.since.into_keys()) {
            self.triggers.tenant(reference(&tenant));
        }
        if in_flight.is_empty() {
            clusters.remove(cluster);
        }
    }

    /// Triggers one queued Tenant per free permit, starting with the shard that holds the fewest.
    fn wake(&self, cluster: &mut ClusterCalls) {
        let mut in_flight = cluster.in_flight.clone();
        let mut queues: Vec<_> = cluster.queues.iter_mut().collect();
        queues.sort_by_key(|(target, _)| holders(&in_flight, **target).count());
        for (&target, queue) in queues {
            while let free @ 1.. = queue.free(&in_flight, target)
                && let Some((tenant, _)) = queue.waiting.pop(|namespace| has_capacity(&in_flight, target, namespace, free))
            {
                queue.since.remove(&tenant);
                self.triggers.tenant(reference(&tenant));
                in_flight.push((target, tenant));
            }
        }
    }
}

impl Queue {
    /// Returns the number of free permits. After a failure, only one call at a time is allowed until one succeeds.
    fn free(&self, in_flight: &[Call], target: CallTarget) -> usize {
        let held = holders(in_flight, target).count();
        let available = held + MAX_IN_FLIGHT.saturating_sub(in_flight.len());
        let limit = if self.failures > 0 {
            available.min(1)
        } else {
            max_share(available)
        };
        limit.saturating_sub(held)
    }
}

fn holders(in_flight: &[Call], target: CallTarget) -> impl Iterator<Item = &Key> {
    in_flight
        .iter()
        .filter(move |(other, _)| *other == target)
        .map(|(_, tenant)| &**tenant)
}

/// Whether a namespace may take one of the `free` permits.
fn has_capacity(in_flight: &[Call], target: CallTarget, namespace: &str, free: usize) -> bool {
    let held = holders(in_flight, target).filter(|tenant| tenant.0 == namespace).count();
    held < max_share(held + free)
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        let mut clusters = self.limiter.clusters.lock();
        let Some(cluster) = clusters.get_mut(&self.cluster) else { return };
        cluster.in_flight.retain(|call| *call != self.call);
        self.limiter.wake(cluster);
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::UnboundedReceiver;
    use kube::runtime::reflector::ObjectRef;
    use kvfleet_crds::Tenant;

    use super::*;
    use crate::runtime::caches::{scope::Scope, triggers};

    const FIRST: CallTarget = CallTarget::Shard(0);
    const PER_NAMESPACE: usize = 8;
    const SECOND: Duration = Duration::from_secs(1);

    fn setup() -> (Arc<CallLimiter>, UnboundedReceiver<ObjectRef<Tenant>>) {
        let (triggers, mut receivers) = triggers::open(&[Scope::All]);
        (CallLimiter::new(triggers), receivers.tenants.pop().unwrap())
    }

    fn cluster(name: &str) -> Key {
        ("apps".to_owned(), name.to_owned())
    }

    fn tenant(name: impl AsRef<str>) -> Key {
        ("apps".to_owned(), name.as_ref().to_owned())
    }

    fn granted(result: PermitResult) -> CallPermit {
        match result {
            PermitResult::Granted(permit) => permit,
            PermitResult::Wait(_) | PermitResult::Unavailable(..) => panic!("no permit"),
        }
    }

    #[test]
    fn clusters_are_isolated_and_waiters_wake_in_order() {
        let (limiter, mut triggers) = setup();
        let now = Instant::now();
        let slow = cluster("slow");
        let mut permits: Vec<CallPermit> = (0..PER_NAMESPACE)
            .map(|number| granted(limiter.acquire(&slow, FIRST, tenant(number.to_string()), now)))
            .collect();
        for name in ["x", "y", "x"] {
            assert!(matches!(limiter.acquire(&slow, FIRST, tenant(name), now), PermitResult::Wait(_)));
        }
        let _other = granted(limiter.acquire(&cluster("other"), FIRST, tenant("z"), now));
        assert!(triggers.try_recv().is_err(), "no permit was released");
        permits.pop();
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("x")));
        assert!(triggers.try_recv().is_err(), "only one permit was released");
        drop(permits);
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("y")));
        assert!(triggers.try_recv().is_err(), "each Tenant is triggered once");
    }

    #[test]
    fn failure_allows_one_probe_and_success_reopens() {
        let (limiter, mut triggers) = setup();
        let start = Instant::now();
        let lost = cluster("lost");
        let _permit = granted(limiter.acquire(&lost, FIRST, tenant("a"), start));
        assert_eq!(limiter.record_failure(&lost, FIRST, "no quorum", start), SECOND);
        // A single failure may be a blip, so the other Tenants keep their status.
        assert!(matches!(limiter.acquire(&lost, FIRST, tenant("b"), start), PermitResult::Wait(_)));
        drop(_permit);
        let later = start + SECOND;
        let permit = granted(limiter.acquire(&lost, FIRST, tenant("a"), later));
        assert!(
            matches!(limiter.acquire(&lost, FIRST, tenant("b"), later), PermitResult::Wait(_)),
            "only one call probes the target"
        );
        assert_eq!(limiter.record_failure(&lost, FIRST, "no quorum", later), 2 * SECOND);
        drop(permit);
        while triggers.try_recv().is_ok() {}
        let PermitResult::Unavailable(reason, delay) = limiter.acquire(&lost, FIRST, tenant("b"), later) else {
            panic!("two consecutive failures are reported");
        };
        assert_eq!((reason.as_str(), delay), ("no quorum", 2 * SECOND));
        let later = later + 2 * SECOND;
        let _permit = granted(limiter.acquire(&lost, FIRST, tenant("a"), later));
        assert!(matches!(limiter.acquire(&lost, FIRST, tenant("b"), later), PermitResult::Wait(_)));
        limiter.record_success(&lost, FIRST);
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("b")));
        let _second = granted(limiter.acquire(&lost, FIRST, tenant("b"), later));
    }

    #[test]
    fn concurrent_failures_count_once() {
        let (limiter, _triggers) = setup();
        let now = Instant::now();
        let lost = cluster("lost");
        for _ in 0..PER_NAMESPACE {
            limiter.record_failure(&lost, FIRST, "no quorum", now);
        }
        let _permit = granted(limiter.acquire(&lost, FIRST, tenant("a"), now + SECOND));
    }

    #[test]
    fn removing_a_cluster_wakes_its_waiters() {
        let (limiter, mut triggers) = setup();
        let now = Instant::now();
        let deleted = cluster("gone");
        let permits: Vec<CallPermit> = (0..PER_NAMESPACE)
            .map(|number| granted(limiter.acquire(&deleted, FIRST, tenant(number.to_string()), now)))
            .collect();
        assert!(matches!(limiter.acquire(&deleted, FIRST, tenant("x"), now), PermitResult::Wait(_)));
        limiter.remove(&deleted);
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("x")));
        drop(permits);
        limiter.remove(&deleted);
        assert!(limiter.clusters.lock().is_empty(), "the cluster's state is dropped");
    }

    /// Requests permits for a hundred Tenants of one namespace, and returns those that are granted.
    fn flood(limiter: &Arc<CallLimiter>, target: CallTarget, namespace: &str) -> Vec<PermitResult> {
        let acquire = |number: u32| limiter.acquire(&cluster("prod"), target, (namespace.to_owned(), number.to_string()), Instant::now());
        (0..100)
            .map(acquire)
            .filter(|result| matches!(result, PermitResult::Granted(_)))
            .collect()
    }

    #[test]
    fn flooding_namespace_leaves_permits_for_others() {
        let (limiter, mut triggers) = setup();
        let mut held = ["a", "b", "c", "d"].map(|namespace| flood(&limiter, FIRST, namespace));
        assert_eq!(held.each_ref().map(Vec::len), [8, 2, 1, 0]);
        held[0].pop();
        assert_ne!(triggers.try_recv().unwrap().namespace.unwrap(), "a");
    }

    #[test]
    fn a_shard_that_hangs_or_fails_delays_no_other() {
        let (limiter, _triggers) = setup();
        let prod = cluster("prod");
        let now = Instant::now();
        let bad = CallTarget::Shard(1);
        let _hanging = ["apps", "b", "c", "d"].map(|namespace| flood(&limiter, bad, namespace));
        limiter.record_failure(&prod, bad, "no quorum", now);
        limiter.record_failure(&prod, CallTarget::All, "no quorum", now);
        limiter.record_failure(&prod, bad, "no quorum", now + SECOND);
        assert_eq!(flood(&limiter, FIRST, "apps").len(), 3);
        limiter.record_success(&prod, FIRST);
        assert!(matches!(
            limiter.acquire(&prod, bad, tenant("x"), now + SECOND),
            PermitResult::Unavailable(..)
        ));
    }

    #[test]
    fn shards_share_the_cluster_limit() {
        let (limiter, _triggers) = setup();
        let held: Vec<_> = (0..16)
            .flat_map(|shard| flood(&limiter, CallTarget::Shard(shard), "apps"))
            .collect();
        assert_eq!(held.len(), MAX_IN_FLIGHT);
    }
}
