//! Sends requests to one member, and bounds the time that each may be idle.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use kvfleet_api::{
    Problem,
    admin::{MemberReport, SHARD_HEADER},
    path,
};
use reqwest::{RequestBuilder, Response, header::CONTENT_TYPE};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use super::{
    certificates::{CONNECT_TIMEOUT, Certificates},
    error::{RequestError, RequestResult},
};
use crate::error::describe;

/// A member ends a copy after 60 s.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(70);
/// An idle request probes its member at this interval, so that a member that hangs or is cut off does not cost the whole idle timeout.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest JSON response lists the tenants of a shard.
const MAX_JSON_BYTES: usize = 32 << 20;

/// The admin port of one member.
#[derive(Clone)]
pub(super) struct AdminPort {
    pub(super) address: SocketAddr,
    pub(super) certificates: Arc<Certificates>,
    pub(super) idle_timeout: Duration,
}

impl AdminPort {
    pub(super) async fn report(&self) -> RequestResult<MemberReport> {
        let request = self.certificates.http.get(self.url(path::admin::MEMBERS));
        let report = async { self.decode(&self.read(self.send(request).await?).await?) };
        timeout(PROBE_TIMEOUT, report).await.map_err(|_| self.silent(PROBE_TIMEOUT))?
    }

    /// Returns a successful response, whose body has not been read.
    pub(super) async fn post(&self, shard: u32, path: &str, content_type: &str, body: Bytes) -> RequestResult<Response> {
        let request = self.certificates.http.post(self.url(path)).header(SHARD_HEADER, shard);
        self.watch(self.send(request.header(CONTENT_TYPE, content_type).body(body))).await
    }

    pub(super) async fn json<T: DeserializeOwned>(&self, response: Response) -> RequestResult<T> {
        self.decode(&self.watch(self.read(response)).await?)
    }

    pub(super) async fn chunk(&self, response: &mut Response) -> RequestResult<Option<Bytes>> {
        self.watch(async { response.chunk().await.map_err(|error| self.truncated(error)) })
            .await
    }

    pub(super) fn malformed(&self, problem: impl std::fmt::Display) -> RequestError {
        let address = self.address;
        RequestError::unavailable(format!("the response of the member at {address} {problem}; check the member's log"))
    }

    fn url(&self, path: &str) -> String {
        format!("https://{}{path}", self.address)
    }

    async fn send(&self, request: RequestBuilder) -> RequestResult<Response> {
        let response = request.send().await.map_err(|error| self.unreachable(error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(match serde_json::from_slice::<Problem>(&self.read(response).await?) {
            Ok(problem) => RequestError::rejected(self.address, problem),
            Err(_) => self.malformed(format_args!("has the status {status}")),
        })
    }

    async fn read(&self, mut response: Response) -> RequestResult<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.truncated(error))? {
            if body.len() + chunk.len() > MAX_JSON_BYTES {
                return Err(self.malformed("is too large"));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    fn decode<T: DeserializeOwned>(&self, body: &[u8]) -> RequestResult<T> {
        serde_json::from_slice(body).map_err(|error| self.malformed(format_args!("is malformed: {error}")))
    }

    async fn watch<T>(&self, step: impl Future<Output = RequestResult<T>>) -> RequestResult<T> {
        let probes = async {
            loop {
                sleep(PROBE_INTERVAL).await;
                // Only a timeout counts, because a member that drains refuses new connections but completes its requests.
                let started = Instant::now();
                if Box::pin(self.report()).await.is_err() && started.elapsed() >= CONNECT_TIMEOUT {
                    return self.silent(PROBE_INTERVAL + CONNECT_TIMEOUT);
                }
            }
        };
        tokio::select! {
            biased;
            result = timeout(self.idle_timeout, step) => result.map_err(|_| self.silent(self.idle_timeout))?,
            error = probes => Err(error),
        }
    }

    fn silent(&self, duration: Duration) -> RequestError {
        let address = self.address;
        RequestError::unavailable(format!(
            "the member at {address} has not responded for {duration:?}; check the member and the network"
        ))
    }

    /// A member breaks the connection to report an error after the first chunk, so the network may not be the cause.
    fn truncated(&self, error: reqwest::Error) -> RequestError {
        self.malformed(format_args!("ended early: {}", describe(&error.without_url())))
    }

    fn unreachable(&self, error: reqwest::Error) -> RequestError {
        let cause = describe(&error.without_url());
        let is_tls = ["certificate", "handshake", "alert", "corrupt message"]
            .iter()
            .any(|word| cause.contains(word));
        let remedy = if is_tls {
            self.certificates.remedy()
        } else {
            "check that it is running, the network, and its address (--member)".to_owned()
        };
        RequestError::unavailable(format!("cannot reach the member at {}: {cause}; {remedy}", self.address))
    }
}
