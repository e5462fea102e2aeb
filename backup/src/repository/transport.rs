//! The HTTP client of a bucket. A request times out only if it makes no progress.
//!
//! reqwest's own timeouts cannot do that: even its read timeout limits the total time of an upload.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Method, body::Frame, header::CONTENT_LENGTH};
use kvfleet_sync::locked::Locked;
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService},
};
use rustls::pki_types::CertificateDer;
use tokio::time::{Instant, timeout};

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// An upload makes progress each time the connection accepts a chunk.
const CHUNK_BYTES: usize = 16 << 10;
/// Sockets and proxies accept several MiB at once, and do not show how they drain. So each MiB of an upload adds one timeout, up to this size.
const MAX_BUFFERED_BYTES: u32 = 4 << 20;

#[derive(Clone, Debug)]
pub(super) struct Transport {
    client: reqwest::Client,
    stall_timeout: Duration,
}

impl Transport {
    pub(super) fn new(roots: &[CertificateDer], stall_timeout: Duration) -> reqwest::Result<Self> {
        let roots = roots.iter().map(|root| reqwest::Certificate::from_der(root));
        let builder = reqwest::Client::builder()
            .user_agent(concat!("kvbackup/", env!("CARGO_PKG_VERSION")))
            .tls_certs_only(roots.collect::<Result<Vec<_>, _>>()?)
            .connect_timeout(CONNECT_TIMEOUT)
            .http1_only();
        // The kernel notices a dead link sooner than the timeout of a large upload. reqwest's fixed 30 s would undercut `stall_timeout`.
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(stall_timeout.max(Duration::from_secs(30)));
        // Decompression would hide the size of an object.
        let client = builder.no_gzip().no_brotli().no_zstd().no_deflate().build()?;
        Ok(Transport { client, stall_timeout })
    }

    /// Sends the request, and waits for the head of the response.
    async fn send(&self, request: HttpRequest) -> Result<reqwest::Response, HttpError> {
        let (mut head, body) = request.into_parts();
        let content = body.collect().await?.to_bytes();
        let buffered = u32::try_from(content.len()).unwrap_or(u32::MAX).min(MAX_BUFFERED_BYTES);
        let limit = self.stall_timeout + self.stall_timeout * buffered / (1 << 20);
        let progress = Progress(Arc::new(Locked::new(Instant::now())));
        let body = if head.method == Method::PUT {
            head.headers.insert(CONTENT_LENGTH, content.len().into());
            progress.clone().track(content)
        } else {
            content.into()
        };
        let request = self.client.request(head.method, head.uri.to_string());
        let mut response = Box::pin(request.headers(head.headers).body(body).send());
        while let Some(remaining) = limit.checked_sub(progress.idle_time()) {
            if let Ok(result) = timeout(remaining, &mut response).await {
                return result.map_err(failed);
            }
        }
        Err(stalled(limit))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = hyper::Response::<reqwest::Body>::from(self.send(request).await?);
        let limit = self.stall_timeout;
        let next_frame = move |mut body: reqwest::Body| async move {
            let frame = timeout(limit, body.frame()).await.map_err(|_| stalled(limit))?;
            Ok(frame.transpose().map_err(failed)?.map(|frame| (frame, body)))
        };
        Ok(response.map(|body| HttpResponseBody::new(StreamBody::new(stream::try_unfold(body, next_frame)))))
    }
}

/// The time of an upload's last progress.
#[derive(Clone)]
struct Progress(Arc<Locked<Instant>>);

impl Progress {
    fn idle_time(&self) -> Duration {
        self.0.lock().elapsed()
    }

    fn track(self, mut content: Bytes) -> reqwest::Body {
        let chunks = std::iter::from_fn(move || {
            *self.0.lock() = Instant::now();
            (!content.is_empty()).then(|| io::Result::Ok(content.split_to(content.len().min(CHUNK_BYTES))))
        });
        reqwest::Body::wrap(StreamBody::new(stream::iter(chunks).map_ok(Frame::data)))
    }
}

fn stalled(limit: Duration) -> HttpError {
    let message = format!("timed out after {limit:.0?} without progress (--stall-timeout)");
    HttpError::new(HttpErrorKind::Timeout, io::Error::other(message))
}

/// Every request of a repository is idempotent, so it gets a kind that the client always retries. The URL may contain a signature.
fn failed(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error.without_url())
}
