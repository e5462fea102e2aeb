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

use super::{addresses::Addresses, connection::Connection};
use crate::{logging::Sample, net::tls::TlsDirectory};

/// How long a member may take for a connection and a greeting.
const ANSWER: Duration = Duration::from_secs(2);
/// The head start of each address before the next (RFC 8305).
const STAGGER: Duration = Duration::from_millis(100);
/// The period of the health check, and how long a search without result holds.
const CHECK: Duration = Duration::from_millis(250);
/// A member that is silent for this long is lost.
const SILENT: Duration = Duration::from_secs(4);
/// One that has closed its port finishes its requests within this (`lifecycle::draining`).
const CLOSING: Duration = Duration::from_secs(25);
/// How long an unused connection is kept: less than the other side keeps it, so that it is not closed under a request.
const IDLE: Duration = Duration::from_secs(30);

pub(super) struct Links {
    addresses: Addresses,
    tls: TlsDirectory,
    /// One for each unused connection.
    room: Arc<Semaphore>,
    /// By shard. Only a signed token adds one.
    chosen: Mutex<HashMap<u32, Arc<tokio::sync::Mutex<Choice>>>>,
    failed: Sample,
}

#[derive(Default)]
struct Choice {
    link: Weak<Link>,
    failed: Option<Instant>,
}

/// Held by its health check and by each request under way.
pub(super) struct Link {
    address: SocketAddr,
    tls: TlsDirectory,
    room: Arc<Semaphore>,
    /// The one used last at the end.
    idle: Mutex<Vec<(Connection, Instant, OwnedSemaphorePermit)>>,
    /// It gets no new requests.
    is_retired: AtomicBool,
    lost: watch::Sender<bool>,
}

impl Links {
    pub(super) fn new(addresses: Addresses, tls: TlsDirectory, idle: usize) -> Self {
        Links {
            addresses,
            tls,
            room: Arc::new(Semaphore::new(idle)),
            chosen: Mutex::default(),
            failed: Sample::new(),
        }
    }

    /// None when no member of the shard answers. One request searches, and the others of that shard wait for it.
    pub(super) async fn to(&self, shard: u32) -> Option<Arc<Link>> {
        let choice = Arc::clone(lock(&self.chosen).entry(shard).or_default());
        let mut choice = choice.lock().await;
        if let Some(link) = choice.link.upgrade().filter(|link| !link.is_retired.load(Ordering::SeqCst)) {
            return Some(link);
        }
        if choice.failed.is_some_and(|at| at.elapsed() < CHECK) {
            return None;
        }
        let Some((connection, is_first_choice)) = self.search(shard).await else {
            choice.failed = Some(Instant::now());
            return None;
        };
        let link = Arc::new(Link {
            address: connection.address,
            tls: self.tls.clone(),
            room: Arc::clone(&self.room),
            idle: Mutex::default(),
            is_retired: AtomicBool::new(false),
            lost: watch::Sender::new(false),
        });
        choice.link = Arc::downgrade(&link);
        // After a rolling restart all would otherwise stay with the member that was restarted first.
        let until = (!is_first_choice).then(|| Instant::now() + IDLE);
        tokio::spawn(Arc::clone(&link).check(shard, connection, until));
        Some(link)
    }

    /// The first member that is ready; or else one that is not, as during an election: it waits for a leader as it does for its own clients.
    async fn search(&self, shard: u32) -> Option<(Connection, bool)> {
        let mut attempts = FuturesUnordered::new();
        for (turn, address) in (0u32..).zip((self.addresses)(shard)) {
            attempts.push(async move {
                sleep(STAGGER * turn).await;
                let greeted = within(async {
                    let mut connection = Connection::open(address.as_str(), &self.tls).await?;
                    Ok((connection.greet(shard).await?, connection))
                });
                (turn, greeted.await.map_err(|error| format!("{address}: {error}")))
            });
        }
        let (mut unready, mut errors) = (None, Vec::new());
        while let Some((turn, greeted)) = attempts.next().await {
            match greeted {
                Ok((true, connection)) => return Some((connection, turn == 0)),
                Ok((false, connection)) => unready = Some((connection, false)),
                Err(error) => errors.push(error),
            }
        }
        if unready.is_none()
            && let Some(left_out) = self.failed.due()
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
            if let Some(at) = idle.iter().rposition(|(connection, ..)| connection.sender.is_ready()) {
                return Some(idle.remove(at).0);
            }
        }
        let opened = Box::pin(within(Connection::open(self.address, &self.tls))).await;
        opened.inspect_err(|_| self.retire()).ok()
    }

    /// Keeps a connection whose answer was read to its end.
    pub(super) fn keep(&self, connection: Connection) {
        if let Ok(room) = Arc::clone(&self.room).try_acquire_owned() {
            lock(&self.idle).push((connection, Instant::now(), room));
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
    async fn check(self: Arc<Self>, shard: u32, connection: Connection, until: Option<Instant>) {
        let (mut kept, mut heard) = (Some(connection), Instant::now());
        loop {
            sleep(CHECK).await;
            lock(&self.idle).retain(|(connection, since, _)| since.elapsed() < IDLE && !connection.sender.is_closed());
            let is_unused = Arc::strong_count(&self) == 1 && lock(&self.idle).is_empty();
            if is_unused || self.is_retired.load(Ordering::SeqCst) || until.is_some_and(|until| until <= Instant::now()) {
                // In this order: a request first takes the link and then looks whether it is retired.
                self.retire();
                if Arc::strong_count(&self) == 1 {
                    return;
                }
            }
            let greeted = Box::pin(within(self.greet(shard, &mut kept))).await;
            if !matches!(greeted, Ok(true)) {
                self.retire();
            }
            match greeted {
                Ok(_) => heard = Instant::now(),
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && heard.elapsed() < CLOSING => {}
                Err(_) if heard.elapsed() < SILENT => {}
                Err(error) => {
                    tracing::warn!(shard, address = %self.address, %error, "a member of another shard is lost; its requests are ended");
                    self.lost.send_replace(true);
                    return;
                }
            }
        }
    }

    async fn greet(&self, shard: u32, kept: &mut Option<Connection>) -> io::Result<bool> {
        let mut connection = match kept.take().filter(|connection| !connection.sender.is_closed()) {
            Some(connection) => connection,
            None => Connection::open(self.address, &self.tls).await?,
        };
        let is_ready = connection.greet(shard).await?;
        *kept = Some(connection);
        Ok(is_ready)
    }
}

async fn within<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(ANSWER, work).await?
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
