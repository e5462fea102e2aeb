//! Polls until an operation ends, and reports its progress.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{
    error::{ErrorKind, Result},
    flags::duration_between,
    output::Output,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Parses `--timeout`.
pub fn parse_timeout(text: &str) -> std::result::Result<Duration, String> {
    duration_between("1s", "30d")(text)
}

/// The result of one poll.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress<T> {
    Done(T),
    /// Describes what is awaited.
    Pending(String),
}

/// Repeats `step` until it is done or fails, and writes each new pending state to stderr. An unavailable server counts as pending.
/// After `limit`, returns the last pending state.
pub async fn poll<T>(output: Output, limit: Duration, mut step: impl AsyncFnMut() -> Result<Progress<T>>) -> Result<Progress<T>> {
    let mut last = "waiting for a response".to_owned();
    let repeat = async {
        loop {
            let state = match step().await {
                Ok(Progress::Pending(state)) => state,
                Err(error) if error.kind == ErrorKind::Unavailable => error.message,
                ended => return ended,
            };
            if state != last && !output.is_json() {
                output.note(&state);
            }
            last = state;
            sleep(POLL_INTERVAL).await;
        }
    };
    let ended = timeout(limit, Box::pin(repeat)).await;
    ended.unwrap_or(Ok(Progress::Pending(last)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{error::Error, output::Format};

    #[tokio::test]
    async fn only_an_unavailable_server_is_polled_again() {
        let run = async |first: Error| {
            let mut results = vec![Ok(Progress::Done(())), Err(first)];
            poll(Output::new(Format::Json), Duration::from_secs(90), async || results.pop().unwrap()).await
        };
        assert_eq!(run(Error::unavailable("restarting")).await.unwrap(), Progress::Done(()));
        assert_eq!(run(Error::not_found("deleted")).await.unwrap_err().kind, ErrorKind::NotFound);
    }
}
