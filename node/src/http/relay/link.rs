//! The member of another shard that requests go to, and whether it is still there.
//!
//! In: a shard. Out: a [`Link`] with its connections. A feed or an import may rightly be silent for long, so requests have no time-out here:
//! the member that answers keeps their deadlines, and a health check beside them ends them when that member is lost.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep, timeout},
};

use super::{addresses::ShardAddresses, connection::Connection};
use crate::{logging::LogSampler, net::tls::TlsDirectory};

/// How long a member may take for a connection and a greeting.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The head start of each address before the next (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);
/// The period of the health check, and how long a search without result holds.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A member that is silent for this long is lost.
const LOST_TIMEOUT: Duration = Duration::from_secs(4);
/// One that has closed its port finishes its requests within this (`lifecycle::draining`).
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
/// How long an unused connection is kept: less than the other side keeps it, so that it is not closed under a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Links {
    addresses: ShardAddresses,
    tls: TlsDirectory,
    /// One for each unused connection.
    idle_permits: Arc<Semaphore>,
    /// By shard. Only a signed token adds one.
    selections: Mutex<HashMap<u32, Arc<tokio::sync::Mutex<Selection>>>>,
    error_log: LogSampler,
}

#[derive(Default)]
struct Selection {
    link: Weak<Link>,
    failed_at: Option<Instant>,
}

/// Held by its health check and by each request under way.
pub(super) struct Link {
    address: SocketAddr,
    tls: TlsDirectory,
    idle_permits: Arc<Semaphore>,
    /// The one used last at the end.
    idle: Mutex<Vec<(Connection, Instant, OwnedSemaphorePermit)>>,
    /// It gets no new requests.
    is_retired: AtomicBool,
    lost: watch::Sender<bool>,
}

impl Links {
    pub(super) fn new(addresses: ShardAddresses, tls: TlsDirectory, idle: usize) -> Self {
        Links {
            addresses,
            tls,
            idle_permits: Arc::new(Semaphore::new(idle)),
            selections: Mutex::default(),
            error_log: LogSampler::new(),
        }
    }

    /// None when no member of the shard answers. One request searches, and the others of that shard wait for it.
    pub(super) async fn get(&self, shard: u32) -> Option<Arc<Link>> {
        let selection = Arc::clone(lock(&self.selections).entry(shard).or_default());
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
            idle: Mutex::default(),
            is_retired: AtomicBool::new(false),
            lost: watch::Sender::new(false),
        });
        selection.link = Arc::downgrade(&link);
        // After a rolling restart all would otherwise stay with the member that was restarted first.
        let expires_at = (!is_first_choice).then(|| Instant::now() + IDLE_TIMEOUT);
        tokio::spawn(Arc::clone(&link).check_health(shard, connection, expires_at));
        Some(link)
    }

    /// The first member that is ready; or else one that is not, as during an election: it waits for a leader as it does for its own clients.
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
        let (mut unready, mut errors) = (None, Vec::new());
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
                "no member of another shard answers at its data port"
            );
        }
        unready
    }
}

impl Link {
    /// A connection on which nothing is under way; none when the member takes none, and then another member is chosen.
    pub(super) async fn connection(&self) -> Option<Connection> {
        {
            let mut idle = lock(&self.idle);
            if let Some(index) = idle.iter().rposition(|(connection, ..)| connection.sender.is_ready()) {
                return Some(idle.remove(index).0);
            }
        }
        let opened = Box::pin(with_timeout(Connection::open(self.address, &self.tls))).await;
        opened.inspect_err(|_| self.retire()).ok()
    }

    /// Keeps a connection whose answer was read to its end.
    pub(super) fn release(&self, connection: Connection) {
        if let Ok(permit) = Arc::clone(&self.idle_permits).try_acquire_owned() {
            lock(&self.idle).push((connection, Instant::now(), permit));
        }
    }

    /// Resolves when no answer is to be expected any more.
    pub(super) fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut lost = self.lost.subscribe();
        async move {
            let _ = lost.wait_for(|lost| *lost).await;
        }
    }

    fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
        lock(&self.idle).clear();
    }

    /// Ends when the member is lost, or the link is no longer used.
    async fn check_health(self: Arc<Self>, shard: u32, connection: Connection, expires_at: Option<Instant>) {
        let (mut cached, mut last_seen) = (Some(connection), Instant::now());
        loop {
            sleep(CHECK_INTERVAL).await;
            lock(&self.idle).retain(|(connection, since, _)| since.elapsed() < IDLE_TIMEOUT && !connection.sender.is_closed());
            let is_unused = Arc::strong_count(&self) == 1 && lock(&self.idle).is_empty();
            if is_unused || self.is_retired.load(Ordering::SeqCst) || expires_at.is_some_and(|expires_at| expires_at <= Instant::now()) {
                // In this order: a request first takes the link and then looks whether it is retired.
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
                    tracing::warn!(shard, address = %self.address, %error, "a member of another shard is lost; its requests are ended");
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
