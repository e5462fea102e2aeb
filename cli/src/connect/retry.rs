//! Sends a request to a tenant, and repeats it while the tenant is unavailable. The client library decides whether it is repeated.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_api::error::Outcome;
use kvfleet_client::data::raw::{self, Decision, Effect, Failure, Retry};
use reqwest::{RequestBuilder, Response};
use ring::rand::{SystemRandom, generate};
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind, Result};

/// Sends a request once, and converts an error status into an error.
pub async fn send(request: RequestBuilder) -> Result<Response> {
    let response = request.send().await?;
    let retry_after = raw::retry_after(&response);
    let result = raw::require_success(response).await;
    result.map_err(|error| Error::of_request(&error, retry_after))
}

/// Like [`send`], and returns the body.
pub async fn fetch(request: RequestBuilder) -> Result<Bytes> {
    Ok(send(request).await?.bytes().await?)
}

/// Parses the JSON of a successful response.
pub fn parse_response<'a, T: serde::Deserialize<'a>>(json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| Error::other(format!("the response is not from kvfleet ({error}); check the endpoint")))
}

/// Returns a new idempotency key or upload id.
pub fn random_id() -> Result<String> {
    let random = generate(&SystemRandom::new()).map_err(|_| Error::other("the system has no source of random numbers"))?;
    Ok(format!("{:032x}", u128::from_le_bytes(random.expose())))
}

/// The attempts of one request.
pub struct Attempts {
    effect: Effect,
    retry: Retry,
    deadline: Instant,
    is_interruptible: bool,
    /// The error of the last attempt that may have taken effect.
    uncertain: Option<Error>,
}

impl Attempts {
    /// The last attempt starts within `timeout`.
    pub fn new(effect: Effect, timeout: Duration) -> Self {
        Attempts {
            effect,
            retry: Retry::new(effect),
            deadline: Instant::now() + timeout,
            is_interruptible: false,
            uncertain: None,
        }
    }

    /// Makes Ctrl-C end the wait for the next attempt. It then no longer ends the process.
    #[must_use]
    pub fn interruptible(mut self) -> Self {
        self.is_interruptible = true;
        self
    }

    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Repeats `attempt` until it succeeds, or [`Attempts::wait`] fails.
    pub async fn run<T, F: Future<Output = Result<T>>>(mut self, attempt: impl Fn() -> F) -> Result<T> {
        loop {
            let start = Instant::now();
            let error = match attempt().await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // A write that the deadline cuts short has an unknown outcome, so a slow rejection is not repeated near it.
            if self.effect == Effect::Write && start.elapsed() * 2 > self.remaining() {
                return Err(Error::of_write(error));
            }
            self.wait(error).await?;
        }
    }

    /// Waits for the next attempt, or returns the error to report. That is [`ErrorKind::OutcomeUnknown`] if a write may have taken effect.
    pub async fn wait(&mut self, error: Error) -> Result<()> {
        let mut failure = error.failure.unwrap_or(Failure::UNSENT);
        // This excludes an untrusted certificate, which the library takes for a failed connection.
        failure.is_temporary &= error.kind == ErrorKind::Unavailable;
        if self.effect != Effect::Read && failure.outcome == Outcome::Unknown {
            self.uncertain = Some(Error::of_write(error.clone()));
        }

        match self.retry.after(failure, self.remaining()) {
            Decision::Wait(delay) => tokio::select! {
                biased;
                () = sleep(delay) => return Ok(()),
                _ = tokio::signal::ctrl_c(), if self.is_interruptible => {}
            },
            Decision::Fail => return Err(error),
            Decision::Unknown => {}
        }
        Err(self.uncertain.take().unwrap_or(error))
    }
}
