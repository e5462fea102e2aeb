//! Minimal HTTP server for the health and metrics ports. It has no TLS or authentication, because both ports are read-only and expose no
//! secrets.

use std::{
    collections::VecDeque,
    convert::Infallible,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use hyper::{
    Response, StatusCode,
    body::{Body, Bytes},
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, task::JoinHandle};
use tower::BoxError;

/// The plain-text content type that Prometheus expects.
const TEXT_PLAIN: &str = "text/plain; version=0.0.4; charset=utf-8";
/// Request buffer limit of each connection.
const MAX_BUFFER_BYTES: usize = 16 << 10;

/// Binds the address. `[::]` accepts both IP families, and falls back to IPv4 on a machine without IPv6.
pub async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()))).await
        }
        bound => bound,
    }
}

/// Serves until the future is dropped. At `max_connections` the oldest connection is closed, so idle clients never block a probe.
pub async fn serve<B>(listener: TcpListener, max_connections: usize, handler: impl Fn(&str) -> (StatusCode, B) + Clone + Send + 'static)
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let mut connections: VecDeque<JoinHandle<_>> = VecDeque::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                // Most likely out of file descriptors, which is temporary.
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= max_connections
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        let handler = handler.clone();
        let service = service_fn(move |request| {
            let (status, text) = handler(request.uri().path());
            let mut response = Response::new(text);
            *response.status_mut() = status;
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(TEXT_PLAIN));
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).keep_alive(false).max_buf_size(MAX_BUFFER_BYTES);
        connections.push_back(tokio::spawn(http.serve_connection(TokioIo::new(stream), service)));
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;

    #[tokio::test]
    async fn ipv4_probe_evicts_an_idle_connection() {
        let listener = listen("[::]:0".parse().unwrap()).await.unwrap();
        let address = (Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
        tokio::spawn(serve(listener, 1, |path| (StatusCode::OK, path.to_owned())));
        let mut idle = TcpStream::connect(address).await.unwrap();
        let mut probe = TcpStream::connect(address).await.unwrap();
        probe.write_all(b"GET /livez HTTP/1.1\r\n\r\n").await.unwrap();
        let mut response = String::new();
        probe.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("/livez"), "{response}");
        let closed = tokio::time::timeout(Duration::from_secs(10), idle.read_u8()).await;
        assert!(closed.unwrap().is_err());
    }
}
