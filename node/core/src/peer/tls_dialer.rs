//! The production dialer: resolves a peer's name and connects with mutual TLS over TCP.

use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream};
use rustls::pki_types::ServerName;
use tokio::{
    net::{TcpStream, lookup_host},
    sync::Semaphore,
};
use tokio_rustls::TlsConnector;

use super::{
    lane::Lane,
    link::{DialParams, DialResult, Dialer, Established},
};
use crate::net::{connections::dial_member, tls::TlsDirectory};

/// Interval for resolving a name again while its address does not respond: at most 20 times in the 2 s of a dial.
const RESOLVE_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before a dial also tries the source of the member's last hello, and the connect timeout of that attempt.
const SOURCE_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum lookups that a member's hellos trigger in one dial: one per lane.
const MAX_EXTRA_LOOKUPS: usize = 4;
/// Maximum concurrent lookups across all dials. Each holds one of Raft's 64 blocking threads, and the log needs some too.
const MAX_LOOKUPS: usize = 48;

/// Dials with the current certificates of a TLS directory.
pub(super) struct TlsDialer {
    tls: TlsDirectory,
    lookups: Arc<Semaphore>,
}

impl TlsDialer {
    pub(super) fn new(tls: TlsDirectory) -> Self {
        let lookups = Arc::new(Semaphore::new(MAX_LOOKUPS));
        TlsDialer { tls, lookups }
    }
}

impl Dialer for TlsDialer {
    fn dial(&self, address: String, params: DialParams) -> BoxFuture<'static, DialResult> {
        let tls = TlsConnector::from(self.tls.client());
        let lookups = Arc::clone(&self.lookups);
        let hellos = params.context.greeter.hellos_of(params.endpoints.target);
        async move {
            let resolve = || {
                limit_lookup(
                    &lookups,
                    lookup_host(address.clone()).map(|resolved| resolved.map(Iterator::collect)),
                )
            };
            let at_source = async {
                loop {
                    tokio::time::sleep(SOURCE_TIMEOUT).await;
                    if let Some(open) = dial_source(&tls, &address, &params).await {
                        return open;
                    }
                }
            };
            let connected = tokio::select! {
                biased;
                connected = connect(params.lane, resolve, hellos) => connected,
                open = at_source => return Ok(open),
            };
            let by_name = match connected {
                Ok(tcp) => handshake(&tls, tcp, params.clone()).await,
                Err(error) => Err(error.to_string()),
            };
            if by_name.as_ref().is_ok_and(Established::reaches_target) {
                return by_name;
            }
            dial_source(&tls, &address, &params).await.map_or(by_name, Ok)
        }
        .boxed()
    }
}

async fn handshake(tls: &TlsConnector, tcp: TcpStream, params: DialParams) -> DialResult {
    // The verifier checks the certificate's URI and ignores this name, but rustls requires one.
    let name = ServerName::try_from("member.kvfleet.invalid").map_err(|error| error.to_string())?;
    let stream = tls.connect(name, tcp).await.map_err(|error| error.to_string())?;
    params.start(stream).await
}

/// Dials the source address of the member's last hello, at the port of `address`. Resolvers cache a name for 30 s, during which a restarted
/// pod already has a new address. The source may be a proxy, so the connection is used only if it reaches the target.
async fn dial_source(tls: &TlsConnector, address: &str, params: &DialParams) -> Option<Established> {
    if address.parse::<SocketAddr>().is_ok() {
        return None;
    }
    let greeter = &params.context.greeter;
    let member = params.endpoints.target;
    let source = SocketAddr::new(greeter.source_of(member)?, address.rsplit_once(':')?.1.parse().ok()?);
    let open = match tokio::time::timeout(SOURCE_TIMEOUT, dial_member(source)).await {
        Ok(Ok(tcp)) => handshake(tls, tcp, params.clone()).await.ok().filter(Established::reaches_target),
        Ok(Err(_)) | Err(_) => None,
    };
    if open.is_none() {
        greeter.forget_source(member, source.ip());
    }
    open
}

/// Runs `lookup` once a permit is available. The system resolver cannot be interrupted, so the permit is held until the lookup ends, even
/// if the dial is canceled.
async fn limit_lookup<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    lookup: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    let permit = Arc::clone(permits).acquire_owned().await.map_err(io::Error::other)?;
    tokio::spawn(lookup.inspect(move |_| drop(permit))).await?
}

/// Connects while following DNS changes. Packets to a deleted pod are dropped silently, so a dial to it would run until its timeout and
/// block all calls on its lane to the pod that has taken over the name.
///
/// A lookup can hang too, because a name without a record is passed to the upstream resolver. Each item of `hellos` shows that the member
/// is back, and starts a concurrent lookup. A restarted member sends a hello at the latest when it becomes the leader.
async fn connect<F>(lane: Lane, resolve: impl Fn() -> F, hellos: impl Stream<Item = ()>) -> io::Result<TcpStream>
where
    F: Future<Output = io::Result<Vec<SocketAddr>>>,
{
    let repeated = stream::repeat(()).then(|()| resolve());
    let extra = hellos
        .take(MAX_EXTRA_LOOKUPS)
        .map(|()| resolve())
        .buffer_unordered(MAX_EXTRA_LOOKUPS);
    let mut results = pin!(stream::select(repeated, extra).fuse());
    let mut addresses = results.select_next_some().await?;
    loop {
        let moved = async {
            loop {
                tokio::time::sleep(RESOLVE_INTERVAL).await;
                let mut resolved = results.select_next_some().await.unwrap_or_default();
                resolved.retain(|address| !addresses.contains(address));
                if !resolved.is_empty() {
                    return resolved;
                }
            }
        };
        let new = tokio::select! {
            biased;
            connected = dial_member(addresses.as_slice()) => return connected,
            new = moved => new,
        };
        tracing::info!(from = ?addresses, to = ?new, ?lane, "a member's address changed while it was being dialed");
        // Keep the old addresses, so that a name with rotating records does not restart the dial repeatedly.
        addresses.splice(..0, new);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::{Cell, RefCell},
        future::{pending, ready},
    };

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn dial_to_a_silent_address_follows_a_dns_change() {
        // Linux drops packets to a port whose backlog is full.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let silent = socket.listen(0).unwrap();
        let listening = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let old = silent.local_addr().unwrap();
        let new = listening.local_addr().unwrap();
        let _backlog = TcpStream::connect(old).await.unwrap();

        let results = [Ok(vec![old]), Ok(vec![old]), Err(io::ErrorKind::NotFound.into())];
        let results = RefCell::new(results.into_iter().chain((0..5).map(|_| Ok(vec![new]))));
        let resolve = || ready(results.borrow_mut().next().expect("the dial is stuck on the old address"));
        let connected = connect(Lane::Calls, resolve, stream::pending()).await.unwrap();
        assert_eq!(connected.peer_addr().unwrap(), new);
    }

    #[tokio::test]
    async fn hello_unblocks_a_dial_whose_lookups_hang() {
        let listening = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listening.local_addr().unwrap();
        let results = RefCell::new([pending().boxed(), pending().boxed(), ready(Ok(vec![address])).boxed()].into_iter());
        let resolve = || results.borrow_mut().next().unwrap_or_else(|| pending().boxed());
        let mut dial = pin!(connect(Lane::Calls, resolve, stream::iter([(); 2])));
        assert!(dial.as_mut().now_or_never().is_none());
        assert_eq!(results.borrow().len(), 0, "each hello starts a lookup");
        assert_eq!(dial.await.unwrap().peer_addr().unwrap(), address);
    }

    #[tokio::test]
    async fn lookup_holds_its_permit_after_the_dial_is_dropped() {
        let permits = Arc::new(Semaphore::new(1));
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        assert!(limit_lookup(&permits, ended.map(Ok)).now_or_never().is_none());
        assert_eq!(permits.available_permits(), 0);
        drop(end);
        limit_lookup(&permits, ready(Ok(()))).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_that_hang_do_not_pile_up() {
        for (hellos, expected) in [(0, 1), (100, 1 + MAX_EXTRA_LOOKUPS)] {
            let lookups = Cell::new(0);
            let resolve = || {
                lookups.set(lookups.get() + 1);
                pending()
            };
            let dial = connect(Lane::Calls, resolve, stream::repeat(()).take(hellos));
            tokio::time::timeout(Duration::from_secs(20), dial).await.unwrap_err();
            assert_eq!(lookups.get(), expected);
        }
    }
}
