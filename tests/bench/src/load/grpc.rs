//! A minimal gRPC client for unary calls with messages that are already encoded.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use axum::http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::outcome::Outcome;

/// Receive window of a connection. It is so large that the server never waits for a window update.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// A caller of one method. Its clones share the HTTP/2 connection.
#[derive(Clone)]
pub struct Channel {
    sender: SendRequest<Bytes>,
    uri: Uri,
}

impl Channel {
    /// Starts HTTP/2 on `stream`. A task drives the connection until the last clone is dropped.
    pub async fn open(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, uri: &'static str) -> Result<Channel, h2::Error> {
        let (sender, connection) = Builder::new()
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .enable_push(false)
            .handshake(Unvectored(stream))
            .await?;
        // An error of the connection also fails its calls, which report it.
        tokio::spawn(connection);
        let uri = Uri::from_static(uri);
        Ok(Channel { sender, uri })
    }

    /// Sends a length-prefixed message and reads the response to its end.
    pub async fn call(&mut self, message: &[u8]) -> Outcome {
        self.try_call(message).await.unwrap_or(Outcome::Broken)
    }

    async fn try_call(&mut self, message: &[u8]) -> Result<Outcome, h2::Error> {
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
        headers.insert(header::TE, const { HeaderValue::from_static("trailers") });

        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (response, mut stream) = self.sender.send_request(request, false)?;
        stream.send_data(Bytes::copy_from_slice(message), true)?;

        let (head, mut body) = response.await?.into_parts();
        if !head.status.is_success() {
            return Ok(Outcome::Rejected(head.status.as_str().to_owned()));
        }
        let mut length = 0;
        while let Some(chunk) = body.data().await.transpose()? {
            length += chunk.len();
            body.flow_control().release_capacity(chunk.len())?;
        }
        // A response without a message has its status in the headers.
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        Ok(outcome(&trailers, length))
    }
}

fn outcome(trailers: &HeaderMap, length: usize) -> Outcome {
    match trailers.get("grpc-status").map(HeaderValue::as_bytes) {
        Some(b"0") => Outcome::Success(length),
        Some(status) => Outcome::Rejected(format!("grpc-status {}", String::from_utf8_lossy(status))),
        None => Outcome::Unreadable,
    }
}

/// Hides a stream's support for vectored writes. With it, h2 makes a system call for each message of 256 bytes or more. Without it, h2
/// collects the queued messages of up to 1 KiB in one write.
struct Unvectored<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for Unvectored<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unvectored<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Response;

    use super::*;

    /// Makes one call to a server that responds with these headers and, if there are trailers, with a body of seven bytes.
    async fn call(headers: HeaderMap, trailers: Option<HeaderMap>) -> Outcome {
        let (client, server) = tokio::io::duplex(1 << 16);
        tokio::spawn(async move {
            let mut connection = h2::server::handshake(server).await.unwrap();
            let (_request, mut respond) = connection.accept().await.unwrap().unwrap();
            let mut response = Response::new(());
            *response.headers_mut() = headers;
            let mut stream = respond.send_response(response, trailers.is_none()).unwrap();
            if let Some(trailers) = trailers {
                stream.send_data(Bytes::from_static(b"\0\0\0\0\x02hi"), false).unwrap();
                stream.send_trailers(trailers).unwrap();
            }
            connection.accept().await;
        });
        let mut channel = Channel::open(client, "http://127.0.0.1/test.Service/Method").await.unwrap();
        channel.call(b"\0\0\0\0\0").await
    }

    fn status(code: u16) -> HeaderMap {
        HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from(code))])
    }

    #[tokio::test]
    async fn call_succeeds_only_with_grpc_status_0() {
        let rejected = |kind: &str| Outcome::Rejected(kind.to_owned());
        assert_eq!(call(HeaderMap::new(), Some(status(0))).await, Outcome::Success(7));
        assert_eq!(call(HeaderMap::new(), Some(status(14))).await, rejected("grpc-status 14"));
        assert_eq!(call(status(8), None).await, rejected("grpc-status 8"));
        assert_eq!(call(HeaderMap::new(), None).await, Outcome::Unreadable);
    }
}
