//! The stream below hyper, which makes sure that a client can read the last response of its connection.
//!
//! Closing a socket with unread input resets the connection, and a client that is still sending then loses the response. So the socket is
//! closed in stages (RFC 9112, 9.6): shut down for writing, then drained within bounds. hyper has no hook for its own responses to heads
//! that it cannot parse, which have no body. They are withheld here and replaced by a problem document.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::http::StatusCode;
use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    time::{Instant, sleep_until, timeout, timeout_at},
};

use super::{head, request_body::BodyState};
use crate::net::connections::ConnectionActivity;

/// Limit on discarded input: more than the largest body of any request but an import.
pub(super) const MAX_DRAIN_BYTES: u64 = 64 << 20;
/// Draining ends after this long without input.
pub(super) const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Draining may take as long as an accepted body, plus the time for the discarded bytes at [`MIN_BYTES_PER_SECOND`].
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(75);
const MIN_BYTES_PER_SECOND: u64 = 128 << 10;
/// The delay per MiB after a 429, so that a tenant cannot take unlimited bandwidth with rejected requests.
pub(super) const RATE_LIMITED_MS_PER_MIB: u64 = 100;
/// A response up to this size is copied into one buffer, because `send` skips the file layer that `writev` passes through.
const MAX_JOINED_BYTES: usize = 2 << 10;

pub(super) struct Socket<S> {
    stream: S,
    activity: Arc<ConnectionActivity>,
    body: Arc<BodyState>,
    /// The status of hyper's own response, if it wrote one.
    withheld: Option<StatusCode>,
    discarded: u64,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Socket<S> {
    pub(super) fn new(stream: S, activity: Arc<ConnectionActivity>, body: Arc<BodyState>) -> Self {
        Socket {
            stream,
            activity,
            body,
            withheld: None,
            discarded: 0,
        }
    }

    /// Closes the connection after hyper has finished. `unparsed` is hyper's read buffer.
    pub(super) async fn close(mut self, unparsed: Bytes) {
        if self.withheld.is_none() && !self.body.is_unread() {
            return;
        }
        let rejection = self.withheld.map(|status| head::raw_error_response(status, &unparsed));
        drop(unparsed);
        let shutdown = async {
            self.stream.write_all(&rejection.unwrap_or_default()).await?;
            self.stream.shutdown().await
        };
        // An error may only mean that hyper has shut it down already. On a broken socket, draining ends at once.
        let _ = timeout(DRAIN_IDLE_TIMEOUT, shutdown).await;
        self.drain().await;
    }

    async fn drain(&mut self) {
        let start = Instant::now();
        loop {
            if self.body.is_rate_limited() {
                sleep_until(start + Duration::from_millis((self.discarded >> 20) * RATE_LIMITED_MS_PER_MIB)).await;
            }
            let end = start + DRAIN_TIMEOUT + Duration::from_secs(self.discarded / MIN_BYTES_PER_SECOND);
            let deadline = end.min(Instant::now() + DRAIN_IDLE_TIMEOUT);
            if timeout_at(deadline, poll_fn(|context| self.poll_discard(context))).await != Ok(true) {
                return;
            }
        }
    }

    /// Discards some input. Returns false at the end of the input, or of [`MAX_DRAIN_BYTES`].
    #[inline(never)]
    fn poll_discard(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        if self.discarded >= MAX_DRAIN_BYTES {
            return Poll::Ready(false);
        }
        let mut buffer = [MaybeUninit::uninit(); 32 << 10];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer));
        self.discarded += buffer.filled().len() as u64;
        Poll::Ready(read.is_ok() && !buffer.filled().is_empty())
    }

    /// Many clients read only after they have sent their whole body. A blocked write would wait for them forever.
    fn discard_if_blocked<T>(&mut self, written: Poll<T>, context: &mut Context<'_>) -> Poll<T> {
        if written.is_pending() && self.body.is_abandoned() {
            while self.poll_discard(context) == Poll::Ready(true) {}
        }
        written
    }

    /// Recognises hyper's own response: an error status line while no request is being served.
    fn withhold(&mut self, bytes: &[u8]) -> bool {
        let Some(status) = error_status(bytes) else { return false };
        self.withheld = self.activity.is_between_requests().then_some(status);
        self.withheld.is_some()
    }
}

/// Parses a complete status line with one of the statuses that hyper sends by itself.
fn error_status(bytes: &[u8]) -> Option<StatusCode> {
    let (code, rest) = bytes.strip_prefix(b"HTTP/1.")?.get(2..)?.split_at_checked(3)?;
    let status = StatusCode::from_bytes(code)
        .ok()
        .filter(|status| matches!(status.as_u16(), 400 | 414 | 431))?;
    let end = rest.get(1..)?.strip_prefix(status.canonical_reason()?.as_bytes())?;
    end.starts_with(b"\r\n").then_some(status)
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.activity.input.set_read_buffer(buffer.capacity());
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.withhold(bytes) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.discard_if_blocked(written, context)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = match slices {
            [bytes] => return self.poll_write(context, bytes),
            [head, body] if head.len() + body.len() <= MAX_JOINED_BYTES => {
                let mut joined = [MaybeUninit::uninit(); MAX_JOINED_BYTES];
                let mut joined = ReadBuf::uninit(&mut joined);
                joined.put_slice(head);
                joined.put_slice(body);
                Pin::new(&mut self.stream).poll_write(context, joined.filled())
            }
            _ => Pin::new(&mut self.stream).poll_write_vectored(context, slices),
        };
        self.discard_if_blocked(written, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.discard_if_blocked(flushed, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.withheld.is_some() {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Drains a client that sends `size` bytes after each `pause`. Returns the discarded bytes and the simulated seconds.
    async fn run_drain(size: usize, pause: Duration, body: BodyState) -> (u64, u64) {
        let (stream, mut client) = tokio::io::duplex(1 << 20);
        tokio::spawn(async move {
            while client.write_all(&vec![0; size]).await.is_ok() {
                tokio::time::sleep(pause).await;
            }
        });
        let start = Instant::now();
        let mut socket = Socket::new(stream, Arc::new(ConnectionActivity::new(start)), Arc::new(body));
        socket.drain().await;
        (socket.discarded, start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn draining_is_bounded_by_progress_and_bytes() {
        let seconds = Duration::from_secs;
        assert_eq!(run_drain(1, seconds(60), BodyState::default()).await, (1, 10), "silent");
        assert_eq!(run_drain(1, seconds(9), BodyState::default()).await, (9, 75), "dripping");
        assert_eq!(
            run_drain(256 << 10, seconds(1), BodyState::default()).await,
            (MAX_DRAIN_BYTES, 255),
            "steady"
        );
        assert_eq!(
            run_drain(1 << 20, seconds(0), BodyState::default()).await,
            (MAX_DRAIN_BYTES, 0),
            "fast"
        );
        let rate_limited = BodyState::default();
        rate_limited.set_rate_limited();
        assert_eq!(run_drain(1 << 20, seconds(0), rate_limited).await, (MAX_DRAIN_BYTES, 6), "paced");
    }
}
