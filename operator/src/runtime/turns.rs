//! Whose turn it is to ask a cluster's members: each cluster gets a few, so that the Tenants of one that answers slowly, or not at all,
//! keep those of no other cluster waiting. A shard has a [`share`] of its cluster's turns, and a namespace a share of that.
//!
//! In: Tenants that want to ask, and whether members answered. Out: a [`Turn`]; and word to those that wait, one namespace after the other.
//! Absent: what is asked. A Tenant that waits holds none of the controller's places: it is looked at again when its turn comes.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::runtime::{
    key::{Key, reference},
    line::{Line, share},
    locked::Locked,
    triggers::Triggers,
};

/// How many Tenants of one cluster ask at a time: 11 at most of one shard, 8 of them of one namespace. Members answer within milliseconds,
/// so this is some thousand Tenants a second.
const AT_A_TIME: usize = 16;
/// How long no Tenant asks after a failure, and at most after many: then one asks for all.
const BACK_OFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// After so many failures in a row it is said that the shard cannot be asked; before, what was said stands.
const TOLD_AFTER: u32 = 2;
/// A Tenant that waits is looked at again by itself after this, should its turn have been lost with another Tenant that went.
pub const PATIENCE: Duration = Duration::from_secs(15);

/// The turns of all clusters: in each queue at most one name for each Tenant.
pub struct Turns {
    clusters: Locked<HashMap<Key, Cluster>>,
    triggers: Arc<Triggers>,
}

/// Whose answer a Tenant needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Asked {
    Shard(u32),
    /// That of every shard, as one does that is not placed yet.
    All,
}

/// A turn that is taken, and by which Tenant.
type Asking = (Asked, Arc<Key>);

#[derive(Default)]
struct Cluster {
    asking: Vec<Asking>,
    queues: HashMap<Asked, Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: Line,
    /// Of each that waits.
    since: HashMap<Arc<Key>, Instant>,
    failures: u32,
    /// Until when no Tenant asks, and what the last one was told.
    paused: Option<(Instant, String)>,
}

/// Whether a Tenant may ask now.
pub enum Turn {
    /// It may, for as long as it holds this.
    Taken(Pass),
    /// Others ask, or one has just failed. It is triggered in its turn, or looks again after this long.
    Waits(Duration),
    /// The members did not answer others, and why; they are asked again after this long.
    Closed(String, Duration),
}

/// One turn. It ends when this is dropped.
pub struct Pass {
    turns: Arc<Turns>,
    cluster: Key,
    turn: Asking,
}

impl Turns {
    /// Sends word through `triggers`.
    pub fn new(triggers: Arc<Triggers>) -> Arc<Self> {
        Arc::new(Turns {
            clusters: Locked::default(),
            triggers,
        })
    }

    /// A turn for a Tenant, if there is one.
    #[must_use]
    pub fn take(self: &Arc<Self>, cluster: &Key, asked: Asked, tenant: Key, now: Instant) -> Turn {
        let mut clusters = self.clusters.lock();
        let Cluster { asking, queues } = clusters.entry(cluster.clone()).or_default();
        let (queue, tenant) = (queues.entry(asked).or_default(), Arc::new(tenant));
        if let Some((until, why)) = &queue.paused
            && now < *until
        {
            let again = *until - now;
            return match queue.failures {
                failures if failures < TOLD_AFTER => Turn::Waits(again),
                _ => Turn::Closed(why.clone(), again),
            };
        }
        if has_room(asking, asked, &tenant.0, queue.free(asking, asked)) {
            if let Some(since) = queue.since.remove(&tenant) {
                queue.waiting.remove(tenant.clone(), since);
            }
            asking.push((asked, tenant.clone()));
            return Turn::Taken(Pass {
                turns: self.clone(),
                cluster: cluster.clone(),
                turn: (asked, tenant),
            });
        }
        let since = *queue.since.entry(tenant.clone()).or_insert(now);
        queue.waiting.insert(tenant, since);
        Turn::Waits(PATIENCE)
    }

    /// Members answered.
    pub fn answered(&self, cluster: &Key, asked: Asked) {
        let mut clusters = self.clusters.lock();
        let Some(cluster) = clusters.get_mut(cluster) else { return };
        if let Some(queue) = cluster.queues.get_mut(&asked).filter(|queue| queue.failures > 0) {
            queue.failures = 0;
            queue.paused = None;
            self.wake(cluster);
        }
    }

    /// No member answered. Says how long no Tenant asks them now.
    pub fn asked_in_vain(&self, cluster: &Key, asked: Asked, why: &str, now: Instant) -> Duration {
        let mut clusters = self.clusters.lock();
        let queue = clusters.entry(cluster.clone()).or_default().queues.entry(asked).or_default();
        let (first, longest) = BACK_OFF;
        let rest = first.saturating_mul(1 << queue.failures.min(8)).min(longest);
        // Of several that asked at the same time the first to fail counts.
        if queue.paused.as_ref().is_none_or(|(until, _)| *until <= now) {
            queue.failures = queue.failures.saturating_add(1);
            queue.paused = Some((now + rest, why.to_owned()));
        }
        rest
    }

    /// The cluster is gone or is another: those that wait look for themselves.
    pub fn forget(&self, cluster: &Key) {
        let mut clusters = self.clusters.lock();
        let Some(Cluster { asking, queues }) = clusters.get_mut(cluster) else {
            return;
        };
        for tenant in queues.drain().flat_map(|(_, queue)| queue.since.into_keys()) {
            self.triggers.tenant(reference(&tenant));
        }
        if asking.is_empty() {
            clusters.remove(cluster);
        }
    }

    /// Has as many looked at as there are turns, first for the shard that holds the fewest.
    fn wake(&self, cluster: &mut Cluster) {
        let mut asking = cluster.asking.clone();
        let mut queues: Vec<_> = cluster.queues.iter_mut().collect();
        queues.sort_by_key(|(asked, _)| holders(&asking, **asked).count());
        for (&asked, queue) in queues {
            while let free @ 1.. = queue.free(&asking, asked)
                && let Some((tenant, _)) = queue.waiting.pop(|namespace| has_room(&asking, asked, namespace, free))
            {
                queue.since.remove(&tenant);
                self.triggers.tenant(reference(&tenant));
                asking.push((asked, tenant));
            }
        }
    }
}

impl Queue {
    /// How many more may ask. One asks for all while it is not known whether members answer.
    fn free(&self, asking: &[Asking], asked: Asked) -> usize {
        let held = holders(asking, asked).count();
        let left = held + AT_A_TIME.saturating_sub(asking.len());
        let most = if self.failures > 0 { left.min(1) } else { share(left) };
        most.saturating_sub(held)
    }
}

fn holders(asking: &[Asking], asked: Asked) -> impl Iterator<Item = &Key> {
    asking.iter().filter(move |(other, _)| *other == asked).map(|(_, tenant)| &**tenant)
}

/// Whether a namespace may have one of the `free` turns.
fn has_room(asking: &[Asking], asked: Asked, namespace: &str, free: usize) -> bool {
    let held = holders(asking, asked).filter(|tenant| tenant.0 == namespace).count();
    held < share(held + free)
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut clusters = self.turns.clusters.lock();
        let Some(cluster) = clusters.get_mut(&self.cluster) else { return };
        cluster.asking.retain(|turn| *turn != self.turn);
        self.turns.wake(cluster);
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::UnboundedReceiver;
    use kube::runtime::reflector::ObjectRef;
    use kvfleet_crds::Tenant;

    use super::*;
    use crate::runtime::{caches::scope::Scope, triggers};

    const FIRST: Asked = Asked::Shard(0);
    const OF_A_NAMESPACE: usize = 8;
    const SECOND: Duration = Duration::from_secs(1);

    fn turns() -> (Arc<Turns>, UnboundedReceiver<ObjectRef<Tenant>>) {
        let (triggers, mut triggered) = triggers::open(&[Scope::All]);
        (Turns::new(triggers), triggered.tenants.pop().unwrap())
    }

    fn cluster(name: &str) -> Key {
        ("apps".to_owned(), name.to_owned())
    }

    fn tenant(name: impl AsRef<str>) -> Key {
        ("apps".to_owned(), name.as_ref().to_owned())
    }

    fn taken(turn: Turn) -> Pass {
        match turn {
            Turn::Taken(pass) => pass,
            Turn::Waits(_) | Turn::Closed(..) => panic!("no turn"),
        }
    }

    #[test]
    fn a_cluster_that_is_busy_keeps_no_other_waiting_and_its_own_come_in_order() {
        let (turns, mut triggers) = turns();
        let now = Instant::now();
        let slow = cluster("slow");
        let mut passes: Vec<Pass> = (0..OF_A_NAMESPACE)
            .map(|number| taken(turns.take(&slow, FIRST, tenant(number.to_string()), now)))
            .collect();
        for name in ["x", "y", "x"] {
            assert!(matches!(turns.take(&slow, FIRST, tenant(name), now), Turn::Waits(_)));
        }
        let _other = taken(turns.take(&cluster("other"), FIRST, tenant("z"), now));
        assert!(triggers.try_recv().is_err(), "no turn has come");
        passes.pop();
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("x")));
        assert!(triggers.try_recv().is_err(), "one turn ended");
        drop(passes);
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("y")));
        assert!(triggers.try_recv().is_err(), "each name once");
    }

    #[test]
    fn after_a_failure_one_asks_for_all_and_an_answer_lets_all_ask() {
        let (turns, mut triggers) = turns();
        let begun = Instant::now();
        let lost = cluster("lost");
        let _pass = taken(turns.take(&lost, FIRST, tenant("a"), begun));
        assert_eq!(turns.asked_in_vain(&lost, FIRST, "no quorum", begun), SECOND);
        // One failure may be a blip: what was said of the others stands.
        assert!(matches!(turns.take(&lost, FIRST, tenant("b"), begun), Turn::Waits(_)));
        drop(_pass);
        let later = begun + SECOND;
        let pass = taken(turns.take(&lost, FIRST, tenant("a"), later));
        assert!(
            matches!(turns.take(&lost, FIRST, tenant("b"), later), Turn::Waits(_)),
            "one asks for all"
        );
        assert_eq!(turns.asked_in_vain(&lost, FIRST, "no quorum", later), 2 * SECOND);
        drop(pass);
        while triggers.try_recv().is_ok() {}
        let Turn::Closed(why, again) = turns.take(&lost, FIRST, tenant("b"), later) else {
            panic!("two failures in a row are told");
        };
        assert_eq!((why.as_str(), again), ("no quorum", 2 * SECOND));
        let later = later + 2 * SECOND;
        let _pass = taken(turns.take(&lost, FIRST, tenant("a"), later));
        assert!(matches!(turns.take(&lost, FIRST, tenant("b"), later), Turn::Waits(_)));
        turns.answered(&lost, FIRST);
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("b")));
        let _second = taken(turns.take(&lost, FIRST, tenant("b"), later));
    }

    #[test]
    fn those_that_fail_together_count_once() {
        let (turns, _triggers) = turns();
        let now = Instant::now();
        let lost = cluster("lost");
        for _ in 0..OF_A_NAMESPACE {
            turns.asked_in_vain(&lost, FIRST, "no quorum", now);
        }
        let _pass = taken(turns.take(&lost, FIRST, tenant("a"), now + SECOND));
    }

    #[test]
    fn a_cluster_that_goes_leaves_no_tenant_waiting() {
        let (turns, mut triggers) = turns();
        let now = Instant::now();
        let gone = cluster("gone");
        let passes: Vec<Pass> = (0..OF_A_NAMESPACE)
            .map(|number| taken(turns.take(&gone, FIRST, tenant(number.to_string()), now)))
            .collect();
        assert!(matches!(turns.take(&gone, FIRST, tenant("x"), now), Turn::Waits(_)));
        turns.forget(&gone);
        assert_eq!(triggers.try_recv().unwrap(), reference(&tenant("x")));
        drop(passes);
        turns.forget(&gone);
        assert!(turns.clusters.lock().is_empty(), "nothing is kept of it");
    }

    /// A hundred Tenants of a namespace want to ask; the turns that they get.
    fn flood(turns: &Arc<Turns>, asked: Asked, namespace: &str) -> Vec<Turn> {
        let take = |number: u32| turns.take(&cluster("prod"), asked, (namespace.to_owned(), number.to_string()), Instant::now());
        (0..100).map(take).filter(|turn| matches!(turn, Turn::Taken(_))).collect()
    }

    #[test]
    fn a_namespace_that_floods_a_cluster_leaves_turns_to_the_others() {
        let (turns, mut triggers) = turns();
        let mut held = ["a", "b", "c", "d"].map(|namespace| flood(&turns, FIRST, namespace));
        assert_eq!(held.each_ref().map(Vec::len), [8, 2, 1, 0]);
        held[0].pop();
        assert_ne!(triggers.try_recv().unwrap().namespace.unwrap(), "a");
    }

    #[test]
    fn a_shard_that_hangs_or_fails_delays_no_other() {
        let (turns, _triggers) = turns();
        let (prod, now, bad) = (cluster("prod"), Instant::now(), Asked::Shard(1));
        let _hanging = ["apps", "b", "c", "d"].map(|namespace| flood(&turns, bad, namespace));
        turns.asked_in_vain(&prod, bad, "no quorum", now);
        turns.asked_in_vain(&prod, Asked::All, "no quorum", now);
        turns.asked_in_vain(&prod, bad, "no quorum", now + SECOND);
        assert_eq!(flood(&turns, FIRST, "apps").len(), 3);
        turns.answered(&prod, FIRST);
        assert!(matches!(turns.take(&prod, bad, tenant("x"), now + SECOND), Turn::Closed(..)));
    }

    #[test]
    fn all_shards_together_keep_the_budget_of_their_cluster() {
        let (turns, _triggers) = turns();
        let held: Vec<_> = (0..16).flat_map(|shard| flood(&turns, Asked::Shard(shard), "apps")).collect();
        assert_eq!(held.len(), AT_A_TIME);
    }
}
