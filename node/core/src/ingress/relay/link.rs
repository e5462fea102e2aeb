//! Selects the member of another shard that requests go to, pools the connections to it, and checks its health.
//!
//! A feed or an import may be silent for a long time, so requests have no timeout here. The serving member enforces their deadlines, and
//! the health check of the [`Link`] aborts them if that member is lost.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep, timeout},
};

use super::connection::Connection;
use crate::{locked::Locked, logging::LogSampler, net::tls::TlsDirectory};

/// Time limit for connecting and probing.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Head start of each address over the next one (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);
/// Interval of the health check. A failed discovery is cached for the same time.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A member that does not respond for this long is lost.
const LOST_TIMEOUT: Duration = Duration::from_secs(4);
/// A member that has closed its port finishes its requests within this time (`lifecycle::draining`).
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
/// Lifetime of an idle connection. Shorter than the server's, so that the server does not close it just as a request is sent.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Links {
    addresses: ShardAddresses,
    tls: TlsDirectory,
    /// One permit per idle connection.
    idle_permits: Arc<Semaphore>,
    /// Keyed by shard. Only a signed token or a configured shard can add an entry.
    selections: Locked<HashMap<u32, Arc<tokio::sync::Mutex<Selection>>>>,
    error_log: LogSampler,
}

#[derive(Default)]
struct Selection {
    link: Weak<Link>,
    failed_at: Option<Instant>,
}

/// A selected member and its idle connections. Held by its health check and by each request in flight.
pub(super) struct Link {
    pub(super) address: SocketAddr,
    tls: TlsDirectory,
    idle_permits: Arc<Semaphore>,
    /// The most recently used connection comes last.
    idle: Locked<Vec<(Connection, Instant, OwnedSemaphorePermit)>>,
    /// A retired link gets no new requests.
    is_retired: AtomicBool,
    lost: watch::Sender<bool>,
}

impl Links {
    pub(super) fn new(addresses: ShardAddresses, tls: TlsDirectory, idle: usize) -> Self {
        Links {
            addresses,
            tls,
            idle_permits: Arc::new(Semaphore::new(idle)),
            selections: Locked::default(),
            error_log: LogSampler::new(),
        }
    }

    /// Returns the link to `shard`, or `None` if no member responds. One request runs the discovery, and the others for that shard wait.
    pub(super) async fn get(&self, shard: u32) -> Option<Arc<Link>> {
        let selection = Arc::clone(self.selections.lock().entry(shard).or_default());
        let mut selection = selection.lock().await;
        if let Some(link) = selection.link.upgrade().filter(|link| !link.is_retired.load(Ordering::SeqCst)) {
            return Some(link);
        }
        if selection.failed_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return None;
        }
        let Some((connection, is_first_choice)) = self.discover(shard).await else {
            selection.failed_at = Some(Instant::now());
            return None;
        };
        let link = Arc::new(Link {
            address: connection.address,
            tls: self.tls.clone(),
            idle_permits: Arc::clone(&self.idle_permits),
            idle: Locked::default(),
            is_retired: AtomicBool::new(false),
            lost: watch::Sender::new(false),
        });
        selection.link = Arc::downgrade(&link);
        // A fallback link expires. Otherwise, after a rolling restart, all members would stay with the one that restarted first.
        let expires_at = (!is_first_choice).then(|| Instant::now() + IDLE_TIMEOUT);
        tokio::spawn(Arc::clone(&link).check_health(shard, connection, expires_at));
        Some(link)
    }

    /// Connects to the first ready member, and returns whether it is the preferred one. Falls back to an unready member, as during an
    /// election: that member waits for a leader as it does for its own clients.
    async fn discover(&self, shard: u32) -> Option<(Connection, bool)> {
        let mut attempts = FuturesUnordered::new();
        for (rank, address) in (0u32..).zip((self.addresses)(shard)) {
            attempts.push(async move {
                sleep(ATTEMPT_DELAY * rank).await;
                let probed = with_timeout(async {
                    let mut connection = Connection::open(address.as_str(), &self.tls).await?;
                    Ok((connection.probe(shard).await?, connection))
                });
                (rank, probed.await.map_err(|error| format!("{address}: {error}")))
            });
        }
        let mut unready = None;
        let mut errors = Vec::new();
        while let Some((rank, probed)) = attempts.next().await {
            match probed {
                Ok((true, connection)) => return Some((connection, rank == 0)),
                Ok((false, connection)) => unready = Some((connection, false)),
                Err(error) => errors.push(error),
            }
        }
        if unready.is_none()
            && let Some(left_out) = self.error_log.sample()
        {
            tracing::warn!(
                shard,
                errors = errors.join("; "),
                left_out,
                "no member of another shard responds on its data port"
            );
        }
        unready
    }
}

impl Link {
    /// Returns an idle or new connection. If connecting fails, retires the link so that another member is selected, and returns `None`.
    pub(super) async fn connection(&self) -> Option<Connection> {
        {
            let mut idle = self.idle.lock();
            if let Some(index) = idle.iter().rposition(|(connection, ..)| connection.sender.is_ready()) {
                return Some(idle.remove(index).0);
            }
        }
        let opened = Box::pin(with_timeout(Connection::open(self.address, &self.tls))).await;
        opened.inspect_err(|_| self.retire()).ok()
    }

    /// Returns a connection to the pool. Its response must have been read to the end.
    pub(super) fn release(&self, connection: Connection) {
        if let Ok(permit) = Arc::clone(&self.idle_permits).try_acquire_owned() {
            self.idle.lock().push((connection, Instant::now(), permit));
        }
    }

    /// Resolves when the member is considered lost.
    pub(super) fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut lost = self.lost.subscribe();
        async move {
            let _ = lost.wait_for(|lost| *lost).await;
        }
    }

    fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
        self.idle.lock().clear();
    }

    /// Runs until the member is lost or the link is unused.
    async fn check_health(self: Arc<Self>, shard: u32, connection: Connection, expires_at: Option<Instant>) {
        let mut cached = Some(connection);
        let mut last_seen = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            self.idle
                .lock()
                .retain(|(connection, since, _)| since.elapsed() < IDLE_TIMEOUT && !connection.sender.is_closed());
            let is_unused = Arc::strong_count(&self) == 1 && self.idle.lock().is_empty();
            if is_unused || self.is_retired.load(Ordering::SeqCst) || expires_at.is_some_and(|expires_at| expires_at <= Instant::now()) {
                // Order matters: a request first takes a reference to the link, then checks whether it is retired.
                self.retire();
                if Arc::strong_count(&self) == 1 {
                    return;
                }
            }
            let probed = Box::pin(with_timeout(self.probe(shard, &mut cached))).await;
            if !matches!(probed, Ok(true)) {
                self.retire();
            }
            match probed {
                Ok(_) => last_seen = Instant::now(),
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && last_seen.elapsed() < DRAIN_TIMEOUT => {}
                Err(_) if last_seen.elapsed() < LOST_TIMEOUT => {}
                Err(error) => {
                    tracing::warn!(shard, address = %self.address, %error, "lost a member of another shard; aborting the requests to it");
                    self.lost.send_replace(true);
                    return;
                }
            }
        }
    }

    async fn probe(&self, shard: u32, cached: &mut Option<Connection>) -> io::Result<bool> {
        let mut connection = match cached.take().filter(|connection| !connection.sender.is_closed()) {
            Some(connection) => connection,
            None => Connection::open(self.address, &self.tls).await?,
        };
        let is_ready = connection.probe(shard).await?;
        *cached = Some(connection);
        Ok(is_ready)
    }
}

async fn with_timeout<T>(future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(PROBE_TIMEOUT, future).await?
}

/// Maximum number of members in a shard.
const MAX_MEMBERS: u32 = 7;

/// Returns the possible data ports of a shard's members as `host:port`, in the order to try them.
pub type ShardAddresses = Box<dyn Fn(u32) -> Vec<String> + Send + Sync>;

/// Derives the addresses of other shards' members from this member's own. They differ only in shard and ordinal, so a shard can be added
/// without reconfiguring running members. Host names are not trusted: the certificate and the probe identify the peer.
///
/// Returns `None` unless the member is advertised as `<cluster>-s<shard>-<ordinal>.<domain>:<port>`.
pub fn derive_addresses(advertised: &str, own_shard: u32, data_port: u16) -> Option<ShardAddresses> {
    let (host, _) = advertised.rsplit_once(':')?;
    let (pod, domain) = host.split_once('.')?;
    let (stateful_set, own_ordinal) = pod.rsplit_once('-')?;
    let own_ordinal: u32 = own_ordinal.parse().ok()?;
    let cluster = stateful_set.strip_suffix(&format!("-s{own_shard}"))?.to_owned();
    let domain = domain.to_owned();
    Some(Box::new(move |shard| {
        // Each member prefers the one with its own ordinal, which preserves the load distribution of the Service.
        let ordinals = std::iter::once(own_ordinal).chain((0..MAX_MEMBERS).filter(|ordinal| *ordinal != own_ordinal));
        ordinals
            .map(|ordinal| format!("{cluster}-s{shard}-{ordinal}.{domain}:{data_port}"))
            .collect()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_derived_from_the_advertised_name() {
        let addresses = derive_addresses("a-s1-s1-2.a-s1-peers.ns.svc:7400", 1, 8080).unwrap()(12);
        assert_eq!(
            addresses[..2],
            ["a-s1-s12-2.a-s1-peers.ns.svc:8080", "a-s1-s12-0.a-s1-peers.ns.svc:8080"]
        );
        assert_eq!(addresses.len(), 7);
        for other in ["127.0.0.1:7400", "[::1]:7400", "db-1.example:7400", "a-s0-2.example:7400"] {
            assert!(derive_addresses(other, 1, 8080).is_none(), "{other}");
        }
    }
}
