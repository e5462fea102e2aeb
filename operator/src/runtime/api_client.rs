//! Kubernetes client that sends each request once, with a timeout, and counts it in the metrics.
//!
//! kube's retries are disabled, because they would run below the Lease guard and could outlive the Lease.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response};
use kube::{
    Client,
    client::{Body, ClientBuilder, DynBody},
};
use tower::{BoxError, Service, layer::layer_fn, util::MapResponseLayer};

use super::{lease::guard::LeaseGuard, metrics::Metrics};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Applies to reading one object and to starting a watch.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Applies to one page of a list. It equals the API server's own limit, because a selector may have to scan every pod of a large cluster.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// Objects and arrays at this level are emptied. No field that the operator reads is nearly as deep.
const MAX_DEPTH: usize = 64;

/// The purpose of a client, which determines its timeouts.
#[derive(Clone)]
pub enum Purpose {
    /// Leader election on a Lease of this duration. A request on a dead connection must leave time for another attempt.
    Lease(Duration),
    /// Reconciling during one term. Writes start and finish while the Lease is held.
    Term(LeaseGuard),
}

/// Builds a client with its own connection pool.
pub fn build(mut config: kube::Config, purpose: &Purpose, metrics: &Metrics) -> Result<Client, kube::Error> {
    config.default_retry = false;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    let layer = layer_fn(|inner| TimeoutService {
        inner,
        purpose: purpose.clone(),
        metrics: metrics.clone(),
    });
    Ok(ClientBuilder::try_from(config)?
        .with_layer(&layer)
        .with_layer(&MapResponseLayer::new(limit_depth))
        .build())
}

/// Builds a client for a command that holds no Lease, with kube's default retries and timeouts.
pub fn for_command(config: kube::Config) -> Result<Client, kube::Error> {
    Ok(ClientBuilder::try_from(config)?
        .with_layer(&MapResponseLayer::new(limit_depth))
        .build())
}

struct TimeoutService<S> {
    inner: S,
    purpose: Purpose,
    metrics: Metrics,
}

impl Purpose {
    /// Returns the request's timeout, or an error if it must not be sent.
    fn admit(&self, request: &mut Request<Body>) -> Result<Duration, BoxError> {
        match self {
            Purpose::Lease(duration) => Ok(*duration / 3),
            Purpose::Term(guard) if !request.method().is_safe() => {
                let timeout = guard.check()?;
                // Makes the API server abort the write too, even if it never notices that the connection was closed.
                let path = request.uri().path();
                let query = request.uri().query().unwrap_or_default();
                *request.uri_mut() = format!("{path}?{query}&timeout={}ms", timeout.as_millis()).parse()?;
                Ok(timeout)
            }
            Purpose::Term(_) if has_parameter(request, "limit=") => Ok(LIST_TIMEOUT),
            Purpose::Term(_) => Ok(READ_TIMEOUT),
        }
    }
}

fn has_parameter(request: &Request<Body>, prefix: &str) -> bool {
    let query = request.uri().query().unwrap_or_default();
    query.split('&').any(|parameter| parameter.starts_with(prefix))
}

impl<S> Service<Request<Body>> for TimeoutService<S>
where
    S: Service<Request<Body>, Response = Response<Box<DynBody>>, Error = BoxError, Future: Send + 'static>,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<S::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let timeout = match self.purpose.admit(&mut request) {
            Ok(timeout) => timeout,
            Err(error) => return std::future::ready(Err(error)).boxed(),
        };
        let method = request.method().clone();
        let metrics = self.metrics.clone();
        let response = if has_parameter(&request, "watch=true") {
            self.inner.call(request).boxed()
        } else {
            buffer_body(self.inner.call(request).boxed())
        };
        let deadline = tokio::time::sleep(timeout);
        Box::pin(async move {
            let result = tokio::select! {
                // Check the deadline first: a process that resumes from a freeze must not send a request that was admitted earlier.
                biased;
                () = deadline => Err(BoxError::from("the API server did not respond in time")),
                result = response => result,
            };
            metrics.count_request(&method, result.as_ref().ok().map(Response::status));
            result
        })
    }
}

type ResponseFuture = BoxFuture<'static, Result<Response<Box<DynBody>>, BoxError>>;

/// Reads the whole response body, so that the timeout covers it too.
fn buffer_body(future: ResponseFuture) -> ResponseFuture {
    let collected = future.and_then(|response| {
        let (head, body) = response.into_parts();
        body.collect().map_ok(|body| {
            let body: Box<DynBody> = Box::new(Full::new(body.to_bytes()).map_err(BoxError::from));
            Response::from_parts(head, body)
        })
    });
    collected.boxed()
}

/// Blanks deeply nested JSON, to stay within the 128-level limit of `serde_json`. Any writer of an object can nest its `managedFields`
/// deeper than that, and one such object would break the list and watch of its whole kind.
///
/// Processes the body chunk by chunk, so it also works on a watch.
fn limit_depth(response: Response<Box<DynBody>>) -> Response<Box<DynBody>> {
    let mut scanner = Scanner::default();
    response
        .map(|body| -> Box<DynBody> { Box::new(body.map_frame(move |frame| frame.map_data(|chunk| scanner.blank(chunk.into()).into()))) })
}

#[derive(Default)]
struct Scanner {
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    fn blank(&mut self, mut chunk: Vec<u8>) -> Vec<u8> {
        for byte in &mut chunk {
            let before = self.depth;
            match *byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = true,
                b'"' => self.in_string = !self.in_string,
                b'{' | b'[' if !self.in_string => self.depth += 1,
                b'}' | b']' if !self.in_string => self.depth = before.saturating_sub(1),
                _ => {}
            }
            if before >= MAX_DEPTH && self.depth >= MAX_DEPTH {
                *byte = b' ';
            }
        }
        chunk
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;
    use crate::runtime::{lease::guard::ClockReading, locked::Locked};

    const BUSY: &str = "HTTP/1.1 503 Busy\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

    /// Sends one write, which fails, to a server that always sends `response` and never closes a connection. Returns the requests received.
    async fn failing_write(purpose: Purpose, response: &'static str) -> Vec<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = kube::Config::new(format!("http://{}", listener.local_addr().unwrap()).parse().unwrap());
        config.root_cert = Some(Vec::new());
        let received = Arc::new(Locked::new(Vec::new()));
        let requests = received.clone();
        tokio::spawn(async move {
            let mut streams = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = Vec::with_capacity(1_024);
                stream.read_buf(&mut head).await.unwrap();
                requests.lock().push(String::from_utf8(head).unwrap());
                stream.write_all(response.as_bytes()).await.unwrap();
                streams.push(stream);
            }
        });
        let client = build(config, &purpose, &Metrics::default()).unwrap();
        let sent = client.request_text(Request::delete("/api/v1/x").body(Vec::new()).unwrap());
        let result = tokio::time::timeout(READ_TIMEOUT, sent).await;
        assert!(received.lock().len() <= 1, "the write was sent again");
        result.expect("the request did not time out").unwrap_err();
        received.lock().clone()
    }

    fn guard() -> LeaseGuard {
        LeaseGuard::new(Duration::from_secs(60), ClockReading::now())
    }

    #[tokio::test]
    async fn write_is_sent_once_with_a_timeout() {
        let received = failing_write(Purpose::Term(guard()), BUSY).await;
        assert!(received.len() == 1 && received[0].contains("&timeout="), "{received:?}");
    }

    #[tokio::test]
    async fn no_write_is_sent_without_the_lease() {
        let guard = guard();
        guard.end();
        assert_eq!(failing_write(Purpose::Term(guard), BUSY).await, [""; 0]);
    }

    #[tokio::test]
    async fn missing_or_incomplete_response_times_out() {
        for response in ["", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{"] {
            failing_write(Purpose::Lease(Duration::from_millis(600)), response).await;
        }
    }

    #[test]
    fn only_deep_values_are_blanked_for_any_chunk_size() {
        let object = |levels| {
            let deep = (0..levels).fold(json!({}), |inner, _| json!({ "k:\"}": inner }));
            json!({ "a": format!("\"{}\\", "{".repeat(200)), "deep": deep, "z": [1] })
        };
        let text = object(200).to_string();
        serde_json::from_str::<Value>(&text).unwrap_err();
        for size in [1, 7, text.len()] {
            let mut scanner = Scanner::default();
            let read: Vec<u8> = text
                .as_bytes()
                .chunks(size)
                .flat_map(|chunk| scanner.blank(chunk.to_vec()))
                .collect();
            assert_eq!(serde_json::from_slice::<Value>(&read).unwrap(), object(MAX_DEPTH - 2));
        }
    }
}
