//! Connections to other members as they are in production: TCP, with mutual TLS on it. In: an address. Out: an authenticated connection.
//! Absent: when to dial (`link`).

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
use crate::net::tls::TlsDirectory;

/// While an address does not answer, its name is resolved again this often: 20 times at most in the 2 s of a dial.
const RESOLVE_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before a dial also tries the source of the member's last hello, and the connect timeout of that attempt.
const SOURCE_TIMEOUT: Duration = Duration::from_millis(250);
/// How many hellos of a member start a lookup, in one dial: as many as there are lanes.
const MAX_EXTRA_LOOKUPS: usize = 4;
/// Lookups of all dials together. Each holds one of Raft's 64 blocking threads, and the log needs some too.
const MAX_LOOKUPS: usize = 48;

/// Dials with the certificates of a directory, as they are at that moment.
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
        let (tls, lookups) = (TlsConnector::from(self.tls.client()), Arc::clone(&self.lookups));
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
    tcp.set_nodelay(true).map_err(|error| error.to_string())?;
    // The verifier looks at the URI in the certificate, not at this name; rustls wants one all the same.
    let name = ServerName::try_from("member.kvfleet.invalid").map_err(|error| error.to_string())?;
    let stream = tls.connect(name, tcp).await.map_err(|error| error.to_string())?;
    params.start(stream).await
}

/// Dials the address from which the member's last hello came, at the port of `address`. Resolvers cache a name for 30 s, during which a
/// restarted pod has a new address. The source may also be a proxy's, so the connection counts only if the member itself answers.
async fn dial_source(tls: &TlsConnector, address: &str, params: &DialParams) -> Option<Established> {
    if address.parse::<SocketAddr>().is_ok() {
        return None;
    }
    let (greeter, member) = (&params.context.greeter, params.endpoints.target);
    let source = SocketAddr::new(greeter.source_of(member)?, address.rsplit_once(':')?.1.parse().ok()?);
    let open = match tokio::time::timeout(SOURCE_TIMEOUT, TcpStream::connect(source)).await {
        Ok(Ok(tcp)) => handshake(tls, tcp, params.clone()).await.ok().filter(Established::reaches_target),
        Ok(Err(_)) | Err(_) => None,
    };
    if open.is_none() {
        greeter.forget_source(member, source.ip());
    }
    open
}

/// Runs `lookup` once there is room. The system's resolver cannot be interrupted, so it counts until it ends, also after its dial.
async fn limit_lookup<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    lookup: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    let permit = Arc::clone(permits).acquire_owned().await.map_err(io::Error::other)?;
    tokio::spawn(lookup.inspect(move |_| drop(permit))).await?
}

/// Follows a name that moves. Packets to a pod that is gone are dropped silently, so a dial to it would last until its time is up, and hold
/// up all calls on its lane to the pod that has the name by then.
///
/// A lookup can hang as well: a name without a record is passed to the upstream resolver. So each of `hellos`, which show that the member
/// is back, starts a lookup beside it. A restarted member says hello at the latest when it becomes primary.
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
            connected = TcpStream::connect(addresses.as_slice()) => return connected,
            new = moved => new,
        };
        tracing::info!(from = ?addresses, to = ?new, ?lane, "a member has moved while it was dialed");
        // The old ones stay known, so that a name whose answers take turns does not restart the dial repeatedly.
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
        // Linux drops what is sent to a port whose backlog is full.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (silent, listening) = (socket.listen(0).unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (old, new) = (silent.local_addr().unwrap(), listening.local_addr().unwrap());
        let _backlog = TcpStream::connect(old).await.unwrap();

        let results = RefCell::new([Ok(vec![old]), Ok(vec![old]), Err(io::ErrorKind::NotFound.into())].into_iter());
        let resolve = || ready(results.borrow_mut().next().unwrap_or_else(|| Ok(vec![new])));
        let connected = tokio::time::timeout(Duration::from_secs(20), connect(Lane::Calls, resolve, stream::pending())).await;
        assert_eq!(connected.expect("it waits for the old address").unwrap().peer_addr().unwrap(), new);
    }

    #[tokio::test]
    async fn hello_unblocks_a_dial_whose_lookups_hang() {
        let listening = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listening.local_addr().unwrap();
        let results = RefCell::new([pending().boxed(), pending().boxed(), ready(Ok(vec![address])).boxed()].into_iter());
        let resolve = || results.borrow_mut().next().unwrap_or_else(|| pending().boxed());
        let connected = tokio::time::timeout(Duration::from_secs(20), connect(Lane::Calls, resolve, stream::iter([(); 2]))).await;
        assert_eq!(
            connected.expect("it waits for the first lookup").unwrap().peer_addr().unwrap(),
            address
        );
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
