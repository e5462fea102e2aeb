//! Slows down a client that keeps being refused, by delaying the refusals (docs/internals/adr/0014). An HTTP/1 connection is not read meanwhile, and
//! an HTTP/2 stream stays open. No other response is delayed.

use std::time::Duration;

use axum::{body::Body, http::StatusCode, response::Response};
use bytes::Bytes;
use hyper::body::Body as _;

use crate::net::connections::RefusalThrottle;

/// Far above the size of any problem document.
const MAX_PROBLEM_BYTES: usize = 256 << 10;

/// Reports a response to `throttle`, and returns the time for which to delay it. `body_bytes` is the declared length of the request body.
pub(super) fn delay_for(throttle: &RefusalThrottle, status: StatusCode, body_bytes: u64) -> Option<Duration> {
    match status.as_u16() {
        401 | 403 | 429 => return throttle.on_refused(body_bytes),
        // The member is at fault, and the client should move to another one at once.
        500.. => {}
        _ => throttle.on_served(),
    }
    None
}

/// Waits for `delay`. A refusal from another shard is read first, which releases its relay slot and connection.
pub(super) async fn hold(response: &mut Response, delay: Duration) {
    if response.body().size_hint().exact().is_none() {
        let read = axum::body::to_bytes(std::mem::take(response.body_mut()), MAX_PROBLEM_BYTES).await;
        *response.body_mut() = read.map_or_else(
            |error| Body::from_stream(futures::stream::iter([Err::<Bytes, _>(error)])),
            Body::from,
        );
    }
    tokio::time::sleep(delay).await;
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;
    use crate::net::connections::Allowance;

    #[tokio::test(start_paused = true)]
    async fn only_refusals_are_delayed() {
        for status in [200, 304, 400, 401, 403, 404, 409, 412, 413, 429, 503, 504] {
            let throttle = RefusalThrottle::isolated(Allowance::SEQUENTIAL);
            let is_delayed = (0..100).any(|_| delay_for(&throttle, StatusCode::from_u16(status).unwrap(), 0).is_some());
            assert_eq!(is_delayed, matches!(status, 401 | 403 | 429), "{status}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn streamed_refusal_releases_its_source_before_the_delay() {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        sender.send(Some(Ok::<_, std::io::Error>("refused"))).unwrap();
        sender.send(None).unwrap();
        let source = futures::stream::poll_fn(move |context| receiver.poll_recv(context).map(Option::flatten));
        let mut response = Response::new(Body::from_stream(source));
        let mut held = Box::pin(hold(&mut response, Duration::from_secs(1)));
        assert!(futures::poll!(held.as_mut()).is_pending() && sender.is_closed());
        held.await;
        assert_eq!(axum::body::to_bytes(response.into_body(), 100).await.unwrap(), "refused");
    }
}
