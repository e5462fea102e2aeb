//! Sends a request with the client's token, and retries it as far as that is safe.

use std::time::Duration;

use kvfleet_api::{Code, error::Outcome, header};
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::{
    attempt::{self, Incoming},
    client::Client,
    error::Error,
    retry::{Decision, Effect, Failure, Retry, retry_after},
    slots::{Slot, random_key},
    token::TokenSource,
};

/// The server's default request timeout. `KV-Timeout` is sent only if less time remains.
const DEFAULT_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Added to the server's timeout to allow for the round trip.
const NETWORK_MARGIN: Duration = Duration::from_secs(1);
/// Replaces the total timeout of the caller's HTTP client, which would end a healthy stream.
const STREAM_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);

impl Client {
    /// Sends a request that changes nothing, and parses its JSON response.
    pub(super) async fn read<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, Error> {
        let read = async { Ok(self.send(Effect::Read, request).await?.json().await?) };
        read.await.map_err(Error::of_read)
    }

    /// Makes one attempt to open a streamed response.
    pub(super) async fn open(&self, request: RequestBuilder) -> Result<Incoming, Error> {
        let incoming = self.start(&request.timeout(STREAM_TIMEOUT).build()?, self.attempt_timeout).await?;
        incoming.require_success(self.attempt_timeout).await
    }

    /// Sends a request whose path names no tenant. ServiceAccount and OIDC tokens name none either, so they need the parameter `tenant`.
    pub(super) async fn send_naming_tenant(&self, effect: Effect, request: RequestBuilder) -> Result<Response, Error> {
        // The parameter is sent only on demand, so that `whoami` also describes a token of another tenant than the endpoint's.
        let copy = if self.tenant() == "@me" { None } else { request.try_clone() };
        match (self.send(effect, request).await, copy) {
            (Err(Error::Refused(problem)), Some(copy))
                if problem.code == Code::TenantForbidden
                    || (problem.code == Code::TokenInvalid && problem.pointer.as_deref() == Some("tenant")) =>
            {
                self.send(effect, copy.query(&[("tenant", self.tenant())])).await
            }
            (result, _) => result,
        }
    }

    /// Sends a request, and retries it as far as `effect` and the retry timeout allow. The response has its whole body.
    pub(super) async fn send(&self, effect: Effect, request: RequestBuilder) -> Result<Response, Error> {
        let (effect, request, slot) = self.identify(effect, request)?;
        if self.retry_timeout.is_zero() {
            return self.start(&request, self.attempt_timeout).await?.finish(self.attempt_timeout).await;
        }
        Box::pin(self.retry(effect, request, slot.as_ref())).await
    }

    /// Adds the headers that let a member recognize a repeated write. Returns the effect of a repetition, and the slot to hold until the
    /// last attempt has ended.
    fn identify(&self, effect: Effect, request: RequestBuilder) -> Result<(Effect, Request, Option<Slot<'_>>), Error> {
        let (http, request) = request.build_split();
        let request = request?;
        if effect != Effect::Idempotent {
            return Ok((effect, request, None));
        }
        if self.slots.is_none() && matches!(*request.method(), Method::PUT | Method::DELETE) {
            return Ok((Effect::Write, request, None));
        }

        let mut request = RequestBuilder::from_parts(http, request);
        let mut slot = None;
        let key = match (&self.idempotency_key, &self.slots) {
            (Some(key), _) => key.replace('\\', r"\\").replace('"', r#"\""#),
            (None, _) if self.retry_timeout.is_zero() => return Ok((effect, request.build()?, None)),
            (None, None) => random_key(),
            (None, Some(slots)) => {
                let slot = slot.insert(slots.take());
                request = request.header(header::SEQUENCE, slot.sequence);
                slot.key.clone()
            }
        };
        let request = request.header(header::IDEMPOTENCY_KEY, format!("\"{key}\"").into_bytes());
        Ok((effect, request.build()?, slot))
    }

    async fn retry(&self, effect: Effect, mut request: Request, slot: Option<&Slot<'_>>) -> Result<Response, Error> {
        let start = Instant::now();
        let time_left = || self.retry_timeout.saturating_sub(start.elapsed());
        let mut retry = Retry::new(effect);
        let mut send_timeout = true;
        // The error of the last attempt whose outcome is unknown.
        let mut uncertain = None;
        let mut untrusted = 0;
        loop {
            let remaining = time_left().max(Duration::from_millis(1));
            if send_timeout
                && remaining < DEFAULT_SERVER_TIMEOUT
                && let Ok(value) = format!("{}ms", remaining.as_millis()).parse()
            {
                // Lets the server respond with the outcome of a slow write before the client times out.
                request.headers_mut().insert(header::TIMEOUT, value);
            }

            let limit = self.attempt_limit(remaining);
            let incoming = self.start(&request, limit).await;
            let retry_after = incoming.as_ref().map_or(Duration::ZERO, |incoming| retry_after(incoming.head()));
            let error = match async { incoming?.finish(limit).await }.await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if send_timeout && is_timeout_rejected(&error) {
                // The cluster's maximum timeout is below the remaining time, so the server will respond in time anyway.
                send_timeout = false;
                request.headers_mut().remove(header::TIMEOUT);
                continue;
            }

            let mut failure = Failure::new(&error, retry_after);
            // Each connection reads the CA again, so only another endpoint can help.
            untrusted = if error.is_untrusted() { untrusted + 1 } else { 0 };
            failure.is_temporary &= untrusted < self.route.endpoint_count();
            match retry.after(failure, time_left()) {
                Decision::Wait(delay) => sleep(delay).await,
                Decision::Unknown if failure.outcome != Outcome::Unknown => return Err(uncertain.unwrap_or(error)),
                Decision::Fail if effect == Effect::Idempotent && uncertain.is_some() => {
                    let is_revoked = Box::pin(self.revoke(slot, self.attempt_limit(time_left()))).await;
                    return Err(uncertain.filter(|_| !is_revoked).unwrap_or(error));
                }
                Decision::Unknown | Decision::Fail => return Err(error),
            }
            if failure.outcome == Outcome::Unknown {
                uncertain = Some(error);
            }
        }
    }

    fn attempt_limit(&self, remaining: Duration) -> Duration {
        self.attempt_timeout.min(remaining.saturating_add(NETWORK_MARGIN))
    }

    /// Stores an empty write under the slot's sequence, and returns whether that succeeded. A refusal is not stored, so an earlier attempt
    /// that waits in a frozen member could otherwise still be applied.
    async fn revoke(&self, slot: Option<&Slot<'_>>, limit: Duration) -> bool {
        let Some(slot) = slot else { return false };
        let request = self.request(Method::POST, "txn").json(&json!({}));
        let request = request.header(header::IDEMPOTENCY_KEY, format!("\"{}\"", slot.key));
        let request = request.header(header::SEQUENCE, slot.sequence);
        let send = async { self.start(&request.build()?, limit).await?.finish(limit).await };
        send.await.is_ok()
    }

    /// Starts an attempt with the token, and another one after a 401 if the token can be renewed.
    async fn start(&self, request: &Request, limit: Duration) -> Result<Incoming, Error> {
        let token = timeout(limit, self.token.for_request()).await.map_err(|_| Error::TimedOut)??;
        let incoming = self.start_with(request, &token, limit).await?;
        if incoming.head().status() != StatusCode::UNAUTHORIZED || matches!(*self.token, TokenSource::Fixed(_)) {
            return Ok(incoming);
        }

        match incoming.require_success(limit).await {
            Err(error) if error.is_token_rejected() => {
                let renewed = timeout(limit, self.token.renew(&token)).await.map_err(|_| Error::TimedOut)??;
                self.start_with(request, &renewed.ok_or(error)?, limit).await
            }
            result => result,
        }
    }

    async fn start_with(&self, request: &Request, token: &str, limit: Duration) -> Result<Incoming, Error> {
        // All request bodies are in memory, so cloning always succeeds.
        let request = request.try_clone().ok_or(Error::BrokenOff)?;
        Box::pin(attempt::start(&self.route, self.pool, request, token, limit)).await
    }
}

/// Whether the server rejected the `KV-Timeout` header.
fn is_timeout_rejected(error: &Error) -> bool {
    let Error::Refused(problem) = error else { return false };
    let pointer = problem.pointer.as_deref().unwrap_or_default();
    problem.code == Code::InvalidParameter && pointer.eq_ignore_ascii_case(header::TIMEOUT)
}
