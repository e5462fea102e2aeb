//! Counts the open streams of an HTTP/2 connection, and tracks whether the client reads their responses.
//!
//! A client can stall a response through flow control while the socket stays writable. So progress is measured on the response's chunks,
//! which hyper holds, together with their share of the member's memory, until they are written.

use std::{
    collections::HashMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::body::Body;
use bytes::{Buf, Bytes};
use hyper::body::{Frame, SizeHint};
use tokio::time::Instant;

use crate::{locked::Locked, net::connections::ConnectionActivity};

pub(super) struct Streams {
    activity: Arc<ConnectionActivity>,
    state: Locked<State>,
}

struct State {
    last_id: u64,
    open: HashMap<u64, Progress>,
    /// The time at which a stream last ended, or the connection started.
    last_end: Instant,
}

struct Progress {
    unsent_chunks: usize,
    /// The time of the last write, or at which unsent data appeared.
    since: Instant,
    /// The response is a delayed refusal.
    is_refused: bool,
}

/// A request in progress. It ends when its handler, its response body and all chunks are dropped.
pub(super) struct Stream {
    streams: Arc<Streams>,
    id: u64,
}

impl Streams {
    pub(super) fn new(activity: Arc<ConnectionActivity>) -> Arc<Self> {
        let state = Locked::new(State {
            last_id: 0,
            open: HashMap::new(),
            last_end: Instant::now(),
        });
        Arc::new(Streams { activity, state })
    }

    /// Starts a request. Returns `None` if the connection was shed, in which case the request must not run.
    pub(super) fn open(self: &Arc<Self>) -> Option<Stream> {
        let mut state = self.state.lock();
        if !self.activity.begin_request() {
            return None;
        }
        state.last_id += 1;
        let id = state.last_id;
        let since = Instant::now();
        state.open.insert(
            id,
            Progress {
                unsent_chunks: 0,
                since,
                is_refused: false,
            },
        );
        let streams = Arc::clone(self);
        Some(Stream { streams, id })
    }

    /// Returns the time since the last stream ended, or `None` while one is open.
    pub(super) fn idle_for(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.open.is_empty().then(|| state.last_end.elapsed())
    }

    /// Returns the longest time for which a stream has had unsent data without progress.
    pub(super) fn stalled_for(&self) -> Option<Duration> {
        let state = self.state.lock();
        let waiting = state.open.values().filter(|progress| progress.unsent_chunks > 0);
        waiting.map(|progress| progress.since.elapsed()).max()
    }

    /// Allows the connection to be shed if all its streams are delayed refusals.
    fn report_refusals(&self, state: &State) {
        if state.open.values().all(|progress| progress.is_refused) {
            self.activity.refusal_waits();
        }
    }
}

impl Stream {
    /// Wraps the body of the stream's response.
    pub(super) fn track(self, body: Body) -> TrackedBody {
        let stream = Arc::new(self);
        TrackedBody { body, stream }
    }

    /// Records that the response is a delayed refusal.
    pub(super) fn set_refused(&self) {
        self.update(|progress| progress.is_refused = true);
        self.streams.report_refusals(&self.streams.state.lock());
    }

    fn update(&self, change: impl FnOnce(&mut Progress)) {
        if let Some(progress) = self.streams.state.lock().open.get_mut(&self.id) {
            change(progress);
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut state = self.streams.state.lock();
        state.open.remove(&self.id);
        if state.open.is_empty() {
            state.last_end = Instant::now();
            self.streams.activity.all_responses_sent();
        } else {
            self.streams.report_refusals(&state);
        }
    }
}

pub(super) struct TrackedBody {
    body: Body,
    stream: Arc<Stream>,
}

impl hyper::body::Body for TrackedBody {
    type Data = Chunk;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(|bytes| Chunk::new(bytes, Arc::clone(&self.stream))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A part of a response body, which reports to its stream as it is written.
pub(super) struct Chunk {
    bytes: Bytes,
    stream: Arc<Stream>,
}

impl Chunk {
    fn new(bytes: Bytes, stream: Arc<Stream>) -> Self {
        stream.update(|progress| {
            if progress.unsent_chunks == 0 {
                progress.since = Instant::now();
            }
            progress.unsent_chunks += 1;
        });
        Chunk { bytes, stream }
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if count > 0 {
            self.stream.update(|progress| progress.since = Instant::now());
        }
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.stream.update(|progress| progress.unsent_chunks -= 1);
    }
}
