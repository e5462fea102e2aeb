//! A transport over streams that a test makes: no sockets, no TLS. Everything above that edge is the real thing.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use futures::{FutureExt, future::BoxFuture};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinHandle,
};

use super::{
    link::{DialParams, DialResult, Dialer},
    local_member::{LocalMember, TransportSettings},
    session,
    transport::{PeerPort, Transport},
};

/// Answers all who connect to a member.
#[derive(Clone)]
pub(crate) struct SimServer(Arc<LocalMember>);

impl SimServer {
    /// For the member of these settings.
    pub(crate) fn new(settings: TransportSettings) -> Self {
        SimServer(Arc::new(LocalMember::new(settings)))
    }

    /// Serves one caller until it leaves; the reason is for the log.
    pub(crate) async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> String {
        session::serve(stream, &self.0, None).await
    }

    /// The member's transport, which calls others through `connect`. `listening` is aborted when it closes.
    pub(crate) fn transport<C>(&self, connect: C, local_addr: SocketAddr, task: JoinHandle<()>) -> Transport
    where
        C: Connect,
    {
        let port = PeerPort {
            dialer: Box::new(StreamDialer(Arc::new(connect))),
            local_addr,
            listener: task.abort_handle(),
            task: Mutex::new(Some(task)),
        };
        Transport::new(Arc::clone(&self.0), Some(port))
    }
}

/// Makes streams to other members.
pub(crate) trait Connect: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    fn connect(&self, address: &str) -> impl Future<Output = std::io::Result<Self::Stream>> + Send;
}

struct StreamDialer<C>(Arc<C>);

impl<C: Connect> Dialer for StreamDialer<C> {
    fn dial(&self, address: String, params: DialParams) -> BoxFuture<'static, DialResult> {
        let connect = Arc::clone(&self.0);
        async move {
            let stream = connect.connect(&address).await.map_err(|error| error.to_string())?;
            params.start(stream).await
        }
        .boxed()
    }
}
