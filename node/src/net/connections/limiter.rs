//! All connections of one port. In: a listener. Out: accepted streams, each with a seat, at once even when the port is full: then the connection
//! that is of least use goes. A client address that holds more than a quarter of the port is a crowd: its connections go before those of others
//! that are idle, slow or new. Of equals the oldest goes. So an address may fill a port that no other wants, and is the first to give.
//!
//! What it costs: a lock when a connection comes and when it goes; when the port is full, a look at all connections (at most 8,192: half a
//! millisecond) for up to [`MAX_CANDIDATES`] of them that go.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    task::AbortHandle,
    time::Instant,
};

use super::activity::{ConnectionActivity, ShedClass};
use crate::{logging::LogSampler, runtime::descriptors};

/// How many are chosen at a look.
const MAX_CANDIDATES: usize = 128;
/// For how long a choice holds: others may be of less use by then.
const CANDIDATE_TTL: Duration = Duration::from_millis(100);
/// A connection that was let go leaves its seat when its task is next scheduled. After this time another one has to go.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// When every request of a full port makes progress: how soon that is looked at again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long after a failed `accept` (no file descriptors left, usually) the next is tried.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// An address that holds more than one part in so many of a port goes first.
const HEAVY_DIVISOR: usize = 4;

/// A port's connections.
#[derive(Debug)]
pub struct ConnectionLimiter {
    port: &'static str,
    limit: usize,
    permits: Arc<Semaphore>,
    epoch: Instant,
    state: Mutex<State>,
    shed: AtomicU64,
    error_log: LogSampler,
}

#[derive(Debug, Default)]
struct State {
    last_id: u64,
    entries: HashMap<u64, Entry>,
    addresses: HashMap<IpAddr, usize>,
    /// The least useful last.
    candidates: Vec<(ShedClass, u64, u64)>,
    selected_at: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    activity: Arc<ConnectionActivity>,
    address: IpAddr,
    /// None before its task has begun.
    task: Option<AbortHandle>,
}

/// What a port's metrics show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionStats {
    /// `data`, `health`, …
    pub port: &'static str,
    /// Connections now.
    pub open: u64,
    /// The most at a time.
    pub limit: u64,
    /// Let go to make room, since the start.
    pub shed: u64,
}

/// A connection's place; dropping it gives the place up.
#[derive(Debug)]
pub struct ConnectionSlot {
    limiter: Arc<ConnectionLimiter>,
    id: u64,
    activity: Arc<ConnectionActivity>,
    // After the number is struck off: fields are dropped after `drop`.
    _permit: OwnedSemaphorePermit,
}

impl ConnectionSlot {
    /// What happens on the connection.
    pub fn activity(&self) -> &Arc<ConnectionActivity> {
        &self.activity
    }

    /// The name by which [`ConnectionLimiter::set_task`] knows it.
    pub fn id(&self) -> u64 {
        self.id
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limiter.state().remove(self.id);
    }
}

impl ConnectionLimiter {
    /// A port without connections. `limit` is at least 1.
    pub fn new(port: &'static str, limit: usize) -> Arc<Self> {
        Arc::new(ConnectionLimiter {
            port,
            limit,
            permits: Arc::new(Semaphore::new(limit)),
            epoch: Instant::now(),
            state: Mutex::default(),
            shed: AtomicU64::new(0),
            error_log: LogSampler::new(),
        })
    }

    /// What the metrics show.
    pub fn stats(&self) -> ConnectionStats {
        ConnectionStats {
            port: self.port,
            open: self.limit.saturating_sub(self.permits.available_permits()) as u64,
            limit: self.limit as u64,
            shed: self.shed.load(Ordering::Relaxed),
        }
    }

    /// The next connection. May be dropped at any moment; one that was accepted and has no seat yet is closed then.
    pub async fn accept(self: &Arc<Self>, listener: &TcpListener) -> (TcpStream, std::net::SocketAddr, ConnectionSlot) {
        loop {
            match listener.accept().await {
                Ok((stream, address)) => {
                    let slot = self.acquire_slot(address.ip()).await;
                    return (stream, address, slot);
                }
                Err(error) => {
                    if descriptors::is_exhausted(&error) {
                        self.shed_one();
                    }
                    if let Some(left_out) = self.error_log.sample() {
                        tracing::warn!(%error, port = self.port, left_out, "a connection could not be accepted");
                    }
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    /// A place for a connection from this address.
    async fn acquire_slot(self: &Arc<Self>, address: IpAddr) -> ConnectionSlot {
        let permit = loop {
            if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
                break permit;
            }
            let wait = if self.shed_one() { RELEASE_TIMEOUT } else { RETRY_INTERVAL };
            if let Ok(Ok(permit)) = tokio::time::timeout(wait, Arc::clone(&self.permits).acquire_owned()).await {
                break permit;
            }
        };
        let activity = Arc::new(ConnectionActivity::new(self.epoch));
        let id = self.state().insert(Arc::clone(&activity), network(address));
        ConnectionSlot {
            limiter: Arc::clone(self),
            id,
            activity,
            _permit: permit,
        }
    }

    /// Tells which task a seat's connection runs in: it is aborted when the connection has to go.
    pub fn set_task(&self, id: u64, task: AbortHandle) {
        // A connection that has ended meanwhile has left.
        if let Some(entry) = self.state().entries.get_mut(&id) {
            entry.task = Some(task);
        }
    }

    /// Whether there was one that may go.
    fn shed_one(&self) -> bool {
        let mut state = self.state();
        let was_shed = state.shed(self.limit);
        drop(state);
        if was_shed {
            self.shed.fetch_add(1, Ordering::Relaxed);
        }
        was_shed
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it holds this lock")
    }
}

/// A network that one client may have whole: an IPv6 client chooses among 2^64 addresses.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX))),
        address => address,
    }
}

impl State {
    fn insert(&mut self, activity: Arc<ConnectionActivity>, address: IpAddr) -> u64 {
        self.last_id += 1;
        *self.addresses.entry(address).or_default() += 1;
        let entry = Entry {
            activity,
            address,
            task: None,
        };
        self.entries.insert(self.last_id, entry);
        self.last_id
    }

    fn remove(&mut self, id: u64) {
        let Some(Entry { address, .. }) = self.entries.remove(&id) else {
            return;
        };
        if let Some(count) = self.addresses.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.addresses.remove(&address);
            }
        }
    }

    fn shed(&mut self, limit: usize) -> bool {
        if self.selected_at.is_none_or(|time| time.elapsed() >= CANDIDATE_TTL) {
            self.candidates.clear();
        }
        for attempt in 0..2 {
            while let Some((class, since, id)) = self.candidates.pop() {
                if let Some(Entry {
                    activity,
                    task: Some(task),
                    ..
                }) = self.entries.get(&id)
                    && activity.shed(class, since)
                {
                    task.abort();
                    return true;
                }
            }
            if attempt == 0 {
                self.select_candidates(limit);
            }
        }
        false
    }

    fn select_candidates(&mut self, limit: usize) {
        let is_heavy = |address| self.addresses.get(address).is_some_and(|count| count * HEAVY_DIVISOR > limit);
        let mut ranked: Vec<_> = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.task.is_some())
            .filter_map(|(id, entry)| {
                let (class, since) = entry.activity.shed_rank()?;
                let is_heavy = is_heavy(&entry.address);
                Some((class >= ShedClass::Idle && !is_heavy, class, !is_heavy, since, *id))
            })
            .collect();
        if ranked.len() > MAX_CANDIDATES {
            ranked.select_nth_unstable(MAX_CANDIDATES);
            ranked.truncate(MAX_CANDIDATES);
        }
        ranked.sort_unstable();
        // While there are some of a crowd, or of no use, those of others are not even considered: more of the former may come before they all are gone.
        if let Some((spared, ..)) = ranked.first().copied() {
            ranked.retain(|candidate| candidate.0 == spared);
        }
        self.candidates = ranked
            .into_iter()
            .rev()
            .map(|(_, class, _, since, id)| (class, since, id))
            .collect();
        self.selected_at = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests;
