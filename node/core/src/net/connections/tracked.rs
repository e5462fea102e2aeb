//! Wrappers that report the progress of a response to its connection.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::activity::ConnectionActivity;
use crate::locked::Locked;

/// A stream wrapper that reports write progress to a [`ConnectionActivity`].
///
/// Delegates every call to the inner stream, without buffering.
pub struct TrackedStream<S> {
    /// The limiter takes the lock to measure a socket.
    stream: Arc<Locked<S>>,
    activity: Arc<ConnectionActivity>,
}

impl TrackedStream<TcpStream> {
    /// Like [`TrackedStream::new`], and counts the socket's unread bytes against the port's memory.
    pub fn measured(stream: TcpStream, activity: Arc<ConnectionActivity>) -> Self {
        let tracked = Self::new(stream, activity);
        tracked.activity.input.set_socket(&tracked.stream);
        tracked
    }
}

impl<S> TrackedStream<S> {
    pub fn new(stream: S, activity: Arc<ConnectionActivity>) -> Self {
        TrackedStream {
            stream: Arc::new(Locked::new(stream)),
            activity,
        }
    }

    fn record(&self, written: &Poll<io::Result<usize>>) {
        match written {
            Poll::Pending => self.activity.on_write_blocked(),
            Poll::Ready(Ok(length)) if *length > 0 => self.activity.on_write(),
            // The connection is closing.
            Poll::Ready(_) => {}
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TrackedStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TrackedStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.stream.lock()).poll_write(context, bytes);
        self.record(&written);
        written
    }

    fn poll_write_vectored(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.stream.lock()).poll_write_vectored(context, bytes);
        self.record(&written);
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.lock().is_write_vectored()
    }

    /// hyper and rustls flush after they have written all buffered data.
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut *self.stream.lock()).poll_flush(context);
        if matches!(flushed, Poll::Ready(Ok(()))) {
            self.activity.on_flush();
        }
        flushed
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_shutdown(context)
    }
}

/// Wraps a response body of unknown length. Its request counts as in flight until the last chunk has been passed to hyper.
///
/// Reports the end of the response to `activity` when dropped.
pub struct StreamedBody {
    body: Body,
    activity: Arc<ConnectionActivity>,
}

impl StreamedBody {
    pub(crate) fn new(body: Body, activity: Arc<ConnectionActivity>) -> Self {
        StreamedBody { body, activity }
    }
}

impl Drop for StreamedBody {
    fn drop(&mut self) {
        self.activity.response_ready();
    }
}

impl hyper::body::Body for StreamedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
