//! Response bodies of known length. A large body holds its share of the member's memory until its last byte is written to the socket.
//!
//! A page is built in chunks, so that growing it never needs a second copy, and each chunk is freed once it is sent.

use std::{
    collections::VecDeque,
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    body::Body,
    http::{HeaderValue, header},
    response::Response,
};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use kvfleet_api::Code;
use serde::Serialize;

use crate::{
    limits::fair_share::Share,
    protocol::{problem::Failure, sink::Sink},
};

/// Size of a chunk. The first chunk starts at `MIN_CHUNK_BYTES` and grows, because most pages are small.
const CHUNK_BYTES: usize = 64 << 10;
const MIN_CHUNK_BYTES: usize = 4 << 10;

/// Bytes that release their share when the last reference to them is dropped.
struct SharedBytes<B> {
    bytes: B,
    _share: Arc<Share>,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for SharedBytes<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

/// Builds a response with this `Content-Type`.
pub(in crate::http) fn with_type(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(in crate::http) fn json(value: &impl Serialize) -> Result<Response, Failure> {
    let body = serde_json::to_vec(value).map_err(|error| {
        let detail = format!("cannot serialize the response: {error}; please report this");
        Failure::new(Code::Internal, detail)
    })?;
    Ok(with_type("application/json", body.into()))
}

pub(in crate::http) fn from_bytes(bytes: impl Into<Bytes>, share: Option<Share>) -> Body {
    let bytes = bytes.into();
    match share {
        None => Body::from(bytes),
        Some(share) => Body::from(with_share(bytes, &Arc::new(share))),
    }
}

/// Builds one chunk of a streamed body, which holds `share` until it is sent.
pub(in crate::http) fn chunk(bytes: Vec<u8>, share: Option<Share>) -> Bytes {
    match share {
        None => Bytes::from(bytes),
        Some(share) => with_share(bytes, &Arc::new(share)),
    }
}

fn with_share<B: AsRef<[u8]> + Send + Sync + 'static>(bytes: B, share: &Arc<Share>) -> Bytes {
    Bytes::from_owner(SharedBytes {
        bytes,
        _share: Arc::clone(share),
    })
}

/// Buffer for a body that is being written.
#[derive(Default)]
pub(in crate::http) struct ChunkedBuf {
    full: Vec<Vec<u8>>,
    last: Vec<u8>,
    length: u64,
}

impl ChunkedBuf {
    pub(in crate::http) fn len(&self) -> u64 {
        self.length
    }

    /// Builds the body from this buffer followed by `suffix`, and shrinks the share to the memory that both use.
    pub(in crate::http) fn into_body(self, suffix: Option<ChunkedBuf>, mut share: Share) -> Body {
        let parts = [Some(self), suffix].into_iter().flatten();
        let mut written = Vec::new();
        let mut remaining = 0;
        let mut spare = 0;
        for ChunkedBuf { full, last, length } in parts {
            remaining += length;
            spare += (last.capacity() - last.len()) as u64;
            written.extend(full.into_iter().chain([last]).filter(|chunk| !chunk.is_empty()));
        }
        share.shrink(remaining + spare);
        let share = Arc::new(share);
        let chunks: VecDeque<Bytes> = written.into_iter().map(|chunk| with_share(chunk, &share)).collect();
        Body::new(ChunkedBody { chunks, remaining })
    }
}

impl Sink for ChunkedBuf {
    fn put(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.last.len() == CHUNK_BYTES {
                self.full.push(std::mem::take(&mut self.last));
            }
            let (taken, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.last.len()));
            let needed = self.last.len() + taken.len();
            if needed > self.last.capacity() {
                let capacity = if self.full.is_empty() {
                    (2 * needed).clamp(MIN_CHUNK_BYTES, CHUNK_BYTES)
                } else {
                    CHUNK_BYTES
                };
                self.last.reserve_exact(capacity - self.last.len());
            }
            self.last.extend_from_slice(taken);
            self.length += taken.len() as u64;
            bytes = rest;
        }
    }
}

/// A body that yields its chunks one by one.
struct ChunkedBody {
    chunks: VecDeque<Bytes>,
    remaining: u64,
}

impl hyper::body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let chunk = self.chunks.pop_front();
        self.remaining -= chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        Poll::Ready(chunk.map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use hyper::body::Body as _;

    use super::*;
    use crate::{limits::fair_share::SharePool, state::TenantId};

    #[tokio::test]
    async fn page_is_complete_and_releases_its_share_once_sent() {
        for length in [
            0,
            1,
            MIN_CHUNK_BYTES,
            CHUNK_BYTES - 1,
            CHUNK_BYTES,
            CHUNK_BYTES + 1,
            5 * CHUNK_BYTES,
            1_000_000,
        ] {
            let memory = SharePool::new(2 << 20);
            // Acquiring the whole pool succeeds only if nothing is held.
            let is_free = || memory.try_acquire(TenantId(1), 2 << 20).is_some();
            let text: Vec<u8> = (0..length).map(|index| index as u8).collect();
            let mut chunks = ChunkedBuf::default();
            for part in text.chunks(977) {
                chunks.put(part);
            }
            assert_eq!(chunks.len(), length as u64);
            assert!(
                chunks
                    .full
                    .iter()
                    .chain([&chunks.last])
                    .all(|chunk| chunk.capacity() <= CHUNK_BYTES)
            );
            let mut body = chunks.into_body(None, memory.try_acquire(TenantId(1), 2 << 20).unwrap());
            assert_eq!(body.size_hint().exact(), Some(length as u64));
            let mut sent = Vec::new();
            let mut last = None;
            while let Some(frame) = body.frame().await {
                last = frame.unwrap().into_data().ok();
                sent.extend_from_slice(last.as_ref().unwrap());
            }
            assert_eq!(sent, text);
            drop(body);
            if length > 0 {
                assert!(!is_free(), "the socket still has the last chunk: {length}");
            }
            drop(last);
            assert!(is_free(), "{length}");
        }
    }
}
