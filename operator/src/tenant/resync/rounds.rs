//! When each cluster is surveyed: soon after a Tenant went or the cluster changed, and otherwise at a calm pace.
//!
//! In: changes, and time. Out: surveys, each cluster by itself, so that one whose members are slow holds up no other. Absent: what a survey
//! does.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, channel::mpsc::UnboundedReceiver, future::BoxFuture, stream::FuturesUnordered};
use kube::runtime::reflector::ObjectRef;

use super::{
    concerns::Concerns,
    survey::{Surveyed, follow, survey},
};
use crate::{
    error::chain,
    runtime::{key::Key, triggers::Change},
    tenant::{observe::standing::ShardKey, shared::Shared},
};

/// Between two surveys of a cluster: after one that failed or found a change, and after one that found none.
const BUSY: Duration = Duration::from_secs(10);
const CALM: Duration = Duration::from_secs(20);
/// How often due surveys are begun, and members are asked what they have applied while a Tenant waits for one of them.
const TICK: Duration = Duration::from_millis(500);
/// Surveys that one tick begins. After a start all are due at once: this spreads them, and they stay spread.
const PER_TICK: usize = 32;

/// One thing to do. Each is under way at most once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Task {
    /// Compare a cluster's tenants with the Tenants.
    Survey(Key),
    /// See whether every member has applied what Tenants wait for.
    Follow(ShardKey),
    /// Give rights back where no Tenant is.
    Withdraw,
}

struct Rounds<'a> {
    shared: &'a Shared,
    running: FuturesUnordered<BoxFuture<'a, (Task, Option<Surveyed>)>>,
    busy: HashSet<Task>,
    /// The next survey of each cluster. Many Tenants that are deleted together cause one for each tick at most.
    due: HashMap<Key, Instant>,
    /// The fingerprint of each cluster's signing key at its last survey.
    signers: HashMap<Key, String>,
}

/// Surveys for as long as it is polled.
pub async fn run(shared: &Shared, mut changes: UnboundedReceiver<Change>) {
    let caches = &shared.context.caches;
    // No cluster and no pod is missing before all are known. What changes meanwhile waits in its queue.
    caches.filled().await;
    let (mut tick, mut tidy) = (interval(TICK), interval(BUSY));
    let mut concerns = Concerns::default();
    let mut rounds = Rounds {
        shared,
        running: FuturesUnordered::new(),
        busy: HashSet::new(),
        due: HashMap::new(),
        signers: HashMap::new(),
    };
    loop {
        tokio::select! {
            _ = tick.tick() => rounds.tick(),
            _ = tidy.tick() => {
                shared.doubted.lock().retain(|tenant| caches.tenant(tenant).is_some());
                rounds.begin(Task::Withdraw);
            }
            change = changes.next() => match change {
                Some(Change::Cluster(cluster)) if !concerns.changed(shared, &cluster) => {}
                // Anyone can name any number of clusters that do not exist.
                Some(Change::TenantGone(cluster)) if caches.cluster(&cluster).is_none() => {}
                Some(Change::Cluster(cluster) | Change::TenantGone(cluster)) => rounds.plan(cluster, Duration::ZERO),
                None => return,
            },
            Some((task, surveyed)) = rounds.running.next(), if !rounds.running.is_empty() => rounds.ended(task, surveyed),
        }
    }
}

fn interval(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}

/// The surveys that one tick begins: the oldest of each namespace, then the second oldest of each, and so on.
fn first_of<'a>(due: impl Iterator<Item = (&'a Key, &'a Instant)>) -> Vec<Key> {
    let mut due: Vec<_> = due.collect();
    due.sort_unstable_by_key(|&(cluster, due)| (&cluster.0, due));
    let namespaces = due.chunk_by(|(one, _), (other, _)| one.0 == other.0);
    let mut ranked: Vec<_> = namespaces.flat_map(|own| own.iter().copied().enumerate()).collect();
    ranked.sort_unstable_by_key(|&(rank, (_, due))| (rank, due));
    ranked.into_iter().take(PER_TICK).map(|(_, (cluster, _))| cluster.clone()).collect()
}

impl Rounds<'_> {
    /// Has a cluster surveyed after this long at the latest.
    fn plan(&mut self, cluster: Key, pause: Duration) {
        let latest = Instant::now() + pause;
        let due = self.due.entry(cluster).or_insert(latest);
        *due = latest.min(*due);
    }

    fn tick(&mut self) {
        let now = Instant::now();
        let is_due = |(cluster, due): &(&Key, &Instant)| **due <= now && !self.busy.contains(&Task::Survey((*cluster).clone()));
        for cluster in first_of(self.due.iter().filter(is_due)) {
            self.due.remove(&cluster);
            self.begin(Task::Survey(cluster));
        }
        for (shard, _) in self.shared.awaited.lowest() {
            self.begin(Task::Follow(shard));
        }
    }

    /// Unless it is under way.
    fn begin(&mut self, task: Task) {
        if self.busy.insert(task.clone()) {
            self.running.push(carry_out(self.shared, task).boxed());
        }
    }

    fn ended(&mut self, task: Task, surveyed: Option<Surveyed>) {
        self.busy.remove(&task);
        let Task::Survey(cluster) = task else { return };
        let context = &self.shared.context;
        if context.caches.cluster(&cluster).is_none() {
            self.signers.remove(&cluster);
            self.shared.signers.forget(&cluster);
            return self.shared.forget(&cluster);
        }
        let Some(Surveyed { has_moved, signer }) = surveyed else {
            self.shared.figures.forget(&cluster);
            return self.plan(cluster, BUSY);
        };
        // Tokens that another key signed are signed again.
        if let Some(signer) = signer
            && self
                .signers
                .insert(cluster.clone(), signer.clone())
                .is_some_and(|before| before != signer)
        {
            for tenant in context.caches.tenants(&cluster) {
                context.triggers.tenant(ObjectRef::from_obj(&*tenant));
            }
        }
        self.plan(cluster, if has_moved { BUSY } else { CALM });
    }
}

async fn carry_out(shared: &Shared, task: Task) -> (Task, Option<Surveyed>) {
    match &task {
        Task::Survey(cluster) => match survey(shared, cluster).await {
            Ok(surveyed) => return (task, surveyed),
            Err(error) => {
                tracing::debug!(namespace = cluster.0, name = cluster.1, error = %chain(&error), "a cluster could not be surveyed")
            }
        },
        Task::Follow(shard) => follow(shared, shard).await,
        Task::Withdraw => shared.bindings.withdraw().await,
    }
    (task, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_of_many_clusters_delays_no_survey_of_another() {
        let (now, other) = (Instant::now(), ("other".to_owned(), "prod".to_owned()));
        let mut due: HashMap<_, _> = (0..1_000).map(|number| (("apps".to_owned(), number.to_string()), now)).collect();
        due.insert(other.clone(), now + TICK);
        let first = first_of(due.iter());
        assert_eq!((first.len(), &first[1]), (PER_TICK, &other));
    }
}
