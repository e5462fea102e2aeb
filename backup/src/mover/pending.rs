//! Takes each move that the shards list to its commit, and retries those that are blocked.
//!
//! One worker copies the tenants that are still served, one at a time. A tenant that has left is unavailable, so it has a second worker.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{join_all, join3};
use kvfleet_api::moves::{BlockedMove, MoverStatus};
use kvfleet_sync::{backoff::doubled, locked::Locked};
use tokio::time::sleep;

use super::{
    attempt,
    blocked::{Blocked, Cause, MoveResult},
    steps::{self, ELECTION_TIMEOUT, Listed, Move},
};
use crate::members::Members;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Also the least delay after `WritesTooFast`, whose freezes disturb the tenant.
const LONG_RETRY_DELAY: Duration = Duration::from_secs(30);
/// A commit is checked again at this interval until the move is finished, because the target may lose its data.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Cheap to clone.
#[derive(Clone)]
pub struct PendingMoves {
    members: Members,
    freeze: Duration,
    state: Arc<Locked<State>>,
}

/// A tenant's name and the id of its move.
type Key = (String, String);

#[derive(Default)]
struct State {
    /// The result of the last poll of each shard that has a responding member.
    shards: BTreeMap<u32, MoveResult<()>>,
    moves: BTreeMap<Key, Entry>,
}

struct Entry {
    moving: Move,
    listed: Listed,
    due: Instant,
    running_since: Option<Instant>,
    retry_delay: Duration,
    /// The failure of the last attempt, and that attempt's duration.
    failure: Option<(Blocked, Duration)>,
}

fn key(moving: &Move) -> Key {
    (moving.tenant.clone(), moving.id.clone())
}

impl PendingMoves {
    pub fn new(members: Members, freeze: Duration) -> Self {
        let state = Arc::default();
        PendingMoves { members, freeze, state }
    }

    pub fn status(&self) -> MoverStatus {
        let describe = |entry: &Entry| {
            let (Blocked { cause, message }, duration) = entry.failure.clone()?;
            // A long copy that has got much further than the last one is no longer blocked.
            let has_recovered = |since: Instant| since.elapsed() > 2 * (duration + LONG_RETRY_DELAY);
            (!entry.running_since.is_some_and(has_recovered)).then(|| BlockedMove {
                id: entry.moving.id.clone(),
                tenant: entry.moving.tenant.clone(),
                reason: format!("{cause:?}"),
                message,
            })
        };
        let blocked = self.state.lock().moves.values().filter_map(describe).collect();
        MoverStatus { blocked }
    }

    pub async fn run(&self, stop: impl Future<Output = ()>) {
        let urgent = self.work(&[Listed::Left]);
        let others = self.work(&[Listed::Departing, Listed::Staged]);
        tokio::select! {
            _ = Box::pin(join3(self.watch(), urgent, others)) => {}
            () = stop => {}
        }
        let moves = std::mem::take(&mut self.state.lock().moves);
        let running = moves.values().filter(|entry| entry.running_since.is_some());
        join_all(running.map(|entry| entry.moving.interrupt())).await;
    }

    async fn watch(&self) {
        let mut was_complete = true;
        loop {
            let topology = self.members.discover().await;
            let discovered = Instant::now();
            if was_complete && let Some(error) = &topology.incomplete {
                tracing::warn!("continuing with the shards that respond: {error}");
            }
            was_complete = topology.incomplete.is_none();
            let responding = topology.members.iter().filter(|member| member.responded);
            let shards: BTreeSet<u32> = responding.map(|member| member.report.shard).collect();
            {
                let mut state = self.state.lock();
                state.shards.retain(|shard, _| shards.contains(shard));
                let is_known = |entry: &Entry| topology.shards.contains(&entry.moving.source.number());
                state.moves.retain(|_, entry| entry.running_since.is_some() || is_known(entry));
            }
            loop {
                self.poll(&shards).await;
                sleep(POLL_INTERVAL).await;
                if discovered.elapsed() >= DISCOVERY_INTERVAL {
                    break;
                }
            }
        }
    }

    async fn poll(&self, shards: &BTreeSet<u32>) {
        let list = async |shard: &u32| steps::list(&self.members, &self.members.shard(*shard).with_retry_timeout(ELECTION_TIMEOUT)).await;
        let results = join_all(shards.iter().map(list)).await;
        let state = &mut *self.state.lock();
        let mut listed = Vec::new();
        let mut keys = BTreeSet::new();
        for (shard, result) in shards.iter().zip(results) {
            state.shards.insert(*shard, result.map(|moves| listed.extend(moves)));
        }
        // Only the source can tell that a move has ended, or how far it is.
        let has_source = |moving: &Move| matches!(state.shards.get(&moving.source.number()), Some(Ok(())));
        listed.sort_by_key(|(listed, _)| *listed);
        listed.retain(|(_, moving)| has_source(moving) && keys.insert(key(moving)));
        let is_kept = |key: &Key, entry: &mut Entry| keys.contains(key) || entry.running_since.is_some() || !has_source(&entry.moving);
        state.moves.retain(is_kept);
        for (listed, moving) in listed {
            let entry = state.moves.entry(key(&moving)).or_insert(Entry {
                moving,
                listed,
                due: Instant::now(),
                running_since: None,
                retry_delay: FIRST_RETRY_DELAY,
                failure: None,
            });
            if std::mem::replace(&mut entry.listed, listed) != listed {
                entry.due = Instant::now();
            }
        }
    }

    async fn work(&self, kinds: &[Listed]) {
        loop {
            let Some(moving) = self.start_next(kinds) else {
                sleep(POLL_INTERVAL / 5).await;
                continue;
            };
            let result = match self.check_shards(&moving) {
                Ok(()) => attempt::run(&moving, self.freeze).await.map(drop),
                blocked => blocked,
            };
            if let Some(entry) = self.state.lock().moves.get_mut(&key(&moving)) {
                entry.record(result);
            }
        }
    }

    /// Chooses the move that has been due for the longest time.
    fn start_next(&self, kinds: &[Listed]) -> Option<Move> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let idle = state.moves.values_mut().filter(|entry| entry.running_since.is_none());
        let due = idle.filter(|entry| kinds.contains(&entry.listed) && entry.due <= now);
        let entry = due.min_by_key(|entry| entry.due)?;
        entry.running_since = Some(now);
        Some(entry.moving.clone())
    }

    /// Fails at once if a shard is unavailable, so that its moves do not each wait for a timeout.
    fn check_shards(&self, moving: &Move) -> MoveResult<()> {
        [&moving.source, &moving.target].into_iter().try_for_each(|shard| {
            let polled = self.state.lock().shards.get(&shard.number()).cloned();
            polled.unwrap_or_else(|| Err(shard.no_member().into()))
        })
    }
}

impl Entry {
    fn record(&mut self, result: MoveResult<()>) {
        let duration = self.running_since.take().map(|since| since.elapsed()).unwrap_or_default();
        let previous = self.failure.take().map(|(blocked, _)| blocked.cause);
        let Err(blocked) = result else {
            self.due = Instant::now() + RECHECK_INTERVAL;
            return;
        };
        if previous != Some(blocked.cause) {
            let tenant = &self.moving.tenant;
            let reason = blocked.cause;
            tracing::warn!(%tenant, ?reason, "the move is blocked and will be retried: {}", blocked.message);
        }
        let delay = match (self.listed, blocked.cause) {
            (Listed::Left, _) | (_, Cause::ClusterUnavailable) => FIRST_RETRY_DELAY,
            // A move that keeps failing takes at most half of the time.
            (_, Cause::WritesTooFast) => LONG_RETRY_DELAY.max(duration),
            _ => self.retry_delay.max(duration),
        };
        self.retry_delay = doubled(delay, 1, LONG_RETRY_DELAY);
        self.due = Instant::now() + delay;
        self.failure = Some((blocked, duration));
    }
}
