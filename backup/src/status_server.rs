//! Serves the status of the process as JSON, for the operator and for monitoring.

use std::{
    convert::Infallible,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kvfleet_api::backup::STATUS_PATH;
use serde::Serialize;
use tokio::{net::TcpListener, sync::Semaphore};

use crate::error::{Error, Result};

const MAX_CONNECTIONS: usize = 32;
/// A connection serves one request, within this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_REQUEST_BYTES: usize = 16 << 10;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Status")]
pub struct StatusOptions {
    /// Serve the status as JSON at http://IP:PORT/status, without authentication
    #[arg(long, value_name = "IP:PORT")]
    pub status_address: Option<SocketAddr>,
}

/// Serves the result of `status` until the process exits, if the flag is set. `status` must not wait for I/O.
pub async fn start<T: Serialize>(options: &StatusOptions, status: impl Fn() -> T + Send + Sync + 'static) -> Result<()> {
    let Some(address) = options.status_address else { return Ok(()) };
    let unusable = |error| {
        Error::invalid(format!(
            "cannot listen on --status-address {address}: {error}; choose another address"
        ))
    };
    let listener = listen(address).await.map_err(unusable)?;
    tokio::spawn(serve(listener, Arc::new(move || serde_json::to_vec(&status()).unwrap_or_default())));
    Ok(())
}

/// `[::]` accepts both IP families, and falls back to IPv4 on a host without IPv6.
async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        bound => bound,
    }
}

async fn serve(listener: TcpListener, status: Arc<dyn Fn() -> Vec<u8> + Send + Sync>) {
    let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let status = Arc::clone(&status);
        let service = service_fn(move |request| std::future::ready(Ok::<_, Infallible>(respond(&request, status.as_ref()))));
        let connection = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(MAX_REQUEST_BYTES)
            .serve_connection(TokioIo::new(socket), service);
        tokio::spawn(async move {
            // An error affects only the client that caused it.
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
            drop(permit);
        });
    }
}

fn respond<B>(request: &Request<B>, status: &dyn Fn() -> Vec<u8>) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) || request.uri().path() != STATUS_PATH {
        let mut response = Response::new(format!("only GET {STATUS_PATH} is served\n").into());
        *response.status_mut() = StatusCode::NOT_FOUND;
        return response;
    }
    let mut response = Response::new(status().into());
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}
