//! Streams the output of a blocking thread as a response body, with backpressure and a deadline.

use std::{
    io::{self, Write},
    sync::Arc,
    time::Duration,
};

use axum::{
    body::{Body, Bytes},
    http::header,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};

use super::error::CopyError;
use crate::{
    admin::copier::{Copier, CopySlot},
    protocol::problem::Failure,
};

const CHUNK_BYTES: usize = 128 << 10;
/// Chunks that may wait for the connection.
const QUEUED_CHUNKS: usize = 4;

/// The blocking end of a response body. A write fails once the client has disconnected or the deadline has passed.
pub(super) struct ChunkWriter {
    chunk: Vec<u8>,
    sender: mpsc::Sender<Bytes>,
    deadline: Instant,
    runtime: Handle,
}

impl ChunkWriter {
    pub(super) fn extend_deadline(&mut self, timeout: Duration) {
        self.deadline = Instant::now() + timeout;
    }

    /// Returns a function that tells whether a write could still succeed.
    pub(super) fn watch(&self) -> impl Fn() -> bool + use<> {
        let sender = self.sender.clone();
        let deadline = self.deadline;
        move || !sender.is_closed() && Instant::now() < deadline
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() == CHUNK_BYTES {
            self.flush()?;
        }
        let part = bytes.get(..CHUNK_BYTES - self.chunk.len()).unwrap_or(bytes);
        self.chunk.extend_from_slice(part);
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        if Instant::now() >= self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let chunk = Bytes::copy_from_slice(&self.chunk);
        self.chunk.clear();
        let sent = self
            .runtime
            .block_on(async { timeout_at(self.deadline, self.sender.send(chunk)).await })?;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Runs `write` in the slot. An error before the first chunk becomes a problem document, and a later one breaks the connection.
pub(super) async fn respond(
    copier: &Arc<Copier>,
    slot: CopySlot,
    timeout: Duration,
    write: impl FnOnce(&mut ChunkWriter) -> Result<(), CopyError> + Send + 'static,
) -> Result<Response, Failure> {
    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    let (report, outcome) = oneshot::channel();
    let mut output = ChunkWriter {
        chunk: Vec::new(),
        sender,
        deadline: Instant::now() + timeout,
        runtime: Handle::current(),
    };
    // The outcome has no receiver once the client has disconnected.
    slot.spawn(move || drop(report.send(write(&mut output))))?;
    let outcome = async { outcome.await.unwrap_or(Err(CopyError::Interrupted)).map_err(Failure::from) };
    let Some(first) = chunks.recv().await else {
        return outcome.await.map(|()| Response::default());
    };
    let copier = Arc::clone(copier);
    let chunks = stream::iter([first]).chain(stream::poll_fn(move |context| chunks.poll_recv(context)));
    let chunks = chunks.inspect(move |chunk| copier.count_sent(chunk.len())).map(Ok);
    let error = stream::once(outcome).filter_map(|outcome| std::future::ready(outcome.err()));
    // The client sees only a broken connection.
    let error = error.inspect(|Failure(problem)| tracing::warn!(error = problem.detail, "a copy for a backup or a move failed"));
    let body = chunks.chain(error.map(|Failure(problem)| Err(io::Error::other(problem.detail))));
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(body)).into_response())
}
