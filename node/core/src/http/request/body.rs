//! Reads a request body within a size limit and a time limit. Nothing beyond the size limit is buffered.
//!
//! A large body is charged to its tenant's share of the member's memory as its bytes arrive. Bytes that are announced but not yet sent hold
//! nothing, so slow clients cannot starve others.
//!
//! A compressed body is decoded as it arrives. All limits apply to the decoded bytes, and the decoder's memory is charged too.

use std::time::Duration;

use axum::{body::Body, http::HeaderMap};
use bytes::Bytes;
use futures::FutureExt;
use http_body_util::BodyExt;
use hyper::body::{Body as _, SizeHint};
use kvfleet_api::Code;
use tokio::time::{Instant, timeout, timeout_at};

use super::{blocks::BlockBuffer, coding::Coding, decoder::Decoder};
use crate::{
    app::{TenantMemory, UNTRACKED_BYTES},
    limits::{fair_share::Share, scheduler},
    metering::request as request_meter,
    protocol::problem::Failure,
};

#[derive(Clone, Copy, Debug)]
pub(super) struct BodyTimeouts {
    /// Limit for each chunk.
    pub(super) chunk: Duration,
    /// Limit for the whole body.
    pub(super) total: Duration,
}

/// The total allows for the largest value at 1 Mbit/s.
const TIMEOUTS: BodyTimeouts = BodyTimeouts {
    chunk: Duration::from_secs(10),
    total: Duration::from_secs(75),
};

/// Limit on the compressed bytes, given the limit on the decoded ones. Incompressible data grows a little, and a sender may flush often;
/// input beyond this bound is only padding.
const fn max_encoded_bytes(limit: u64) -> u64 {
    limit.saturating_mul(2).saturating_add(64 << 10)
}

#[derive(Debug)]
pub(in crate::http) struct BufferedBody {
    pub(in crate::http) value: Bytes,
    /// The tenant memory that the body holds; `None` for a small body. Keep it as long as the value.
    pub(in crate::http) share: Option<Share>,
}

pub(in crate::http) struct RequestBody {
    body: Body,
    timeouts: BodyTimeouts,
    /// The content coding. An unsupported one fails only when the body is read.
    coding: Result<Option<Coding>, Failure>,
    /// Bytes received but not yet charged to the rate limit.
    received: u64,
    upload_time: Duration,
    replay: Replay,
    has_ended: bool,
}

/// Whether a body can be read again.
enum Replay {
    Unread,
    /// All bytes that have been read, at most [`UNTRACKED_BYTES`].
    Copied(Vec<u8>),
    Consumed,
}

impl RequestBody {
    pub(in crate::http) fn new(body: Body, headers: &HeaderMap) -> Self {
        // Most requests have no body, and skip the header lookup.
        let coding = if body.is_end_stream() {
            Ok(None)
        } else {
            Coding::for_request(headers)
        };
        RequestBody {
            body,
            timeouts: TIMEOUTS,
            coding,
            received: 0,
            upload_time: Duration::ZERO,
            replay: Replay::Unread,
            has_ended: false,
        }
    }

    /// Keeps a copy of a small body while it is read, for [`RequestBody::rewind`].
    pub(in crate::http) fn keep_copy(&mut self) {
        if matches!(self.replay, Replay::Unread) {
            self.replay = Replay::Copied(Vec::new());
        }
    }

    /// Makes the body readable from its start again. Returns false if a part of it is gone.
    pub(in crate::http) fn rewind(&mut self, headers: &HeaderMap) -> bool {
        let read = match std::mem::replace(&mut self.replay, Replay::Consumed) {
            Replay::Unread => Vec::new(),
            Replay::Copied(read) if read.is_empty() || self.has_ended => read,
            Replay::Copied(_) | Replay::Consumed => return false,
        };
        let body = if self.has_ended {
            read.into()
        } else {
            std::mem::take(&mut self.body)
        };
        self.replace(body, headers);
        true
    }

    /// Replaces the body with one that is read from its start. Keeps the upload time.
    pub(in crate::http) fn replace(&mut self, body: Body, headers: &HeaderMap) {
        *self = RequestBody {
            upload_time: self.upload_time,
            ..RequestBody::new(body, headers)
        };
    }

    /// The time for which the request has waited for its client to send chunks.
    pub(in crate::http) fn upload_time(&self) -> Duration {
        self.upload_time
    }

    /// Bytes received but not yet charged to the rate limit.
    pub(in crate::http) fn received(&self) -> u64 {
        self.received
    }

    /// Excludes the bytes received so far, which the caller charges itself.
    pub(super) fn reset_received(&mut self) {
        self.received = 0;
    }

    /// Whether the body is known to be empty, whether or not it has been read.
    pub(in crate::http) fn is_empty(&self) -> bool {
        self.received == 0 && self.body.size_hint().exact() == Some(0)
    }

    /// The length that the client has declared, or 0.
    pub(in crate::http) fn declared_len(&self) -> u64 {
        self.body.size_hint().lower()
    }

    /// Reads and decodes the whole body, and charges it to `memory`, if given.
    ///
    /// # Errors
    /// - `too_large()` as soon as the body is known to exceed `limit`: from `Content-Length` before any byte is read, or else at the first
    ///   excess byte.
    /// - 408 if the body does not arrive in time.
    /// - 503 if the tenant's memory is exhausted and none is released within a short wait.
    /// - 415 for an unknown coding, 400 for a malformed body.
    pub(in crate::http) async fn read(
        &mut self,
        limit: u64,
        memory: Option<TenantMemory<'_>>,
        too_large: impl FnOnce() -> Failure,
    ) -> Result<BufferedBody, Failure> {
        let coding = std::mem::replace(&mut self.coding, Ok(None))?;
        let deadline = Instant::now() + self.timeouts.total;
        if let Some(coding) = coding {
            // Boxed: compression is rare, and would otherwise enlarge the future of every write.
            return Box::pin(self.decode(coding, limit, memory, deadline, too_large)).await;
        }
        let expected = self.body.size_hint();
        if expected.lower() > limit {
            return Err(too_large());
        }
        let mut buffer = BodyBuffer::new(&expected, limit);
        let mut wait_slot = None;
        while let Some(data) = self.read_chunk(deadline, memory, &mut wait_slot).await? {
            if buffer.len() + data.len() as u64 > limit {
                return Err(too_large());
            }
            buffer.push(data, memory).await?;
        }
        Ok(buffer.finish())
    }

    /// Reads a compressed body. Decodes at most one chunk beyond the limit.
    async fn decode(
        &mut self,
        coding: Coding,
        limit: u64,
        memory: Option<TenantMemory<'_>>,
        deadline: Instant,
        too_large: impl FnOnce() -> Failure,
    ) -> Result<BufferedBody, Failure> {
        let max_encoded = max_encoded_bytes(limit);
        if self.body.size_hint().lower() > max_encoded {
            return Err(too_large());
        }
        let mut buffer = BodyBuffer::new(&SizeHint::new(), limit);
        let mut decoder = None;
        let mut wait_slot = None;
        let mut arrived = 0;
        while let Some(mut data) = self.read_chunk(deadline, memory, &mut wait_slot).await? {
            arrived += data.len() as u64;
            if arrived > max_encoded {
                return Err(too_large());
            }
            let decoder = match &mut decoder {
                Some(decoder) => decoder,
                none => {
                    buffer.decoder_bytes = coding.decoder_bytes(0);
                    buffer.reserve(0, memory).await?;
                    none.insert(Decoder::new(coding)?)
                }
            };
            while let Some(decoded) = decoder.next(&mut data)? {
                let length = buffer.len() + decoded.len() as u64;
                if length > limit {
                    return Err(too_large());
                }
                buffer.decoder_bytes = coding.decoder_bytes(length);
                buffer.push(decoded, memory).await?;
                // Yield between decoded chunks, however much one input chunk expands.
                tokio::task::yield_now().await;
            }
        }
        match decoder {
            Some(decoder) => decoder.finish()?,
            None => return Err(coding.malformed("it is empty")),
        }
        Ok(buffer.finish())
    }

    /// Takes the content coding, for callers that read chunk by chunk. Fails with 415 for an unknown coding.
    pub(super) fn coding(&mut self) -> Result<Option<Coding>, Failure> {
        std::mem::replace(&mut self.coding, Ok(None))
    }

    async fn read_chunk(
        &mut self,
        deadline: Instant,
        memory: Option<TenantMemory<'_>>,
        wait_slot: &mut Option<Share>,
    ) -> Result<Option<Bytes>, Failure> {
        self.next_chunk(self.timeouts, deadline, memory, wait_slot).await
    }

    /// Returns the next chunk as sent, or `None` at the end. Once the request has to wait for a chunk, it holds a `wait_slot`.
    pub(super) async fn next_chunk(
        &mut self,
        BodyTimeouts {
            chunk: chunk_timeout,
            total,
        }: BodyTimeouts,
        deadline: Instant,
        memory: Option<TenantMemory<'_>>,
        wait_slot: &mut Option<Share>,
    ) -> Result<Option<Bytes>, Failure> {
        loop {
            // hyper delivers the end only when the connection is polled again. Waiting for that would take a slot and two timers.
            if self.body.is_end_stream() {
                self.has_ended = true;
                return Ok(None);
            }
            let result = match self.body.frame().now_or_never() {
                Some(frame) => Ok(Ok(frame)),
                None => {
                    if wait_slot.is_none() {
                        *wait_slot = memory.map(TenantMemory::wait_slot).transpose()?;
                    }
                    let since = Instant::now();
                    let queued_before = request_meter::queued();
                    let result = Box::pin(timeout_at(deadline, timeout(chunk_timeout, self.body.frame()))).await;

                    // After the chunk has arrived, the scheduler may delay the request. That wait is not the client's.
                    let queued = request_meter::queued().saturating_sub(queued_before);
                    self.upload_time += since.elapsed().saturating_sub(queued);
                    result
                }
            };
            match result {
                Ok(Ok(Some(Ok(frame)))) => match frame.into_data() {
                    Ok(data) => {
                        self.received += data.len() as u64;
                        match &mut self.replay {
                            Replay::Copied(read) if (read.len() + data.len()) as u64 <= UNTRACKED_BYTES => read.extend_from_slice(&data),
                            replay => *replay = Replay::Consumed,
                        }
                        return Ok(Some(data));
                    }
                    // Trailers are ignored.
                    Err(_) => continue,
                },
                Ok(Ok(None)) => {
                    self.has_ended = true;
                    return Ok(None);
                }
                Ok(Ok(Some(Err(_)))) => {
                    return Err(Failure::new(Code::InvalidBody, "the body is truncated, or its framing is invalid"));
                }
                Ok(Err(_)) | Err(_) => {
                    let detail = format!(
                        "timed out reading the body: the limits are {} s for each chunk and {} s in total",
                        chunk_timeout.as_secs(),
                        total.as_secs()
                    );
                    return Err(Failure::new(Code::RequestTimeout, detail));
                }
            }
        }
    }

    /// Returns the body as sent, to forward it to another member.
    pub(in crate::http) fn raw(&mut self) -> &mut Body {
        &mut self.body
    }

    /// Fails unless the body is empty.
    pub(in crate::http) async fn expect_empty(&mut self) -> Result<(), Failure> {
        self.coding = Ok(None);
        let reject = || Failure::new(Code::InvalidBody, "this endpoint takes no body");
        self.read(0, None, reject).await.map(drop)
    }
}

struct BodyBuffer {
    /// Most bodies arrive in one chunk, which is returned without a copy.
    first: Bytes,
    all: BlockBuffer,
    /// Additional memory of the decoder.
    decoder_bytes: u64,
    share: Option<Share>,
}

impl BodyBuffer {
    fn new(expected: &SizeHint, limit: u64) -> Self {
        BodyBuffer {
            first: Bytes::new(),
            all: BlockBuffer::new(expected.upper().unwrap_or(limit).min(limit)),
            decoder_bytes: 0,
            share: None,
        }
    }

    fn len(&self) -> u64 {
        (self.first.len() + self.all.len()) as u64
    }

    async fn push(&mut self, data: Bytes, memory: Option<TenantMemory<'_>>) -> Result<(), Failure> {
        if self.len() == 0 {
            self.reserve(data.len() as u64, memory).await?;
            self.first = data;
            return Ok(());
        }
        let capacity = self.all.capacity_at(self.first.len() + self.all.len() + data.len());
        self.reserve(capacity as u64, memory).await?;
        self.all.push(&std::mem::take(&mut self.first));
        self.all.push(&data);
        Ok(())
    }

    /// Charges the memory before it is allocated.
    async fn reserve(&mut self, bytes: u64, memory: Option<TenantMemory<'_>>) -> Result<(), Failure> {
        match memory {
            Some(memory) if bytes > UNTRACKED_BYTES || self.decoder_bytes > 0 => {
                Box::pin(memory.reserve(&mut self.share, bytes + self.decoder_bytes)).await
            }
            _ => Ok(()),
        }
    }

    /// Joins the chunks. Nothing waits during the copy, so each thread has at most one that is not charged.
    fn finish(mut self) -> BufferedBody {
        let value = self.all.take_with(self.first);
        let mut share = self.share.filter(|_| value.len() as u64 > UNTRACKED_BYTES);
        if let Some(share) = &mut share {
            share.shrink(value.len() as u64);
        }
        scheduler::before_processing(value.len());
        BufferedBody { value, share }
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;
    use crate::{limits::fair_share::SharePool, state::TenantId};

    const SHORT: BodyTimeouts = BodyTimeouts {
        chunk: Duration::from_millis(100),
        total: Duration::from_millis(500),
    };

    async fn read(body: Body, limit: u64) -> Result<Bytes, Code> {
        let mut request_body = new_body(body);
        request_body.timeouts = SHORT;
        let outcome = request_body.read(limit, None, too_large).await;
        outcome.map(|received| received.value).map_err(|failure| failure.0.code)
    }

    fn chunks(count: usize) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> {
        futures::stream::iter((0..count).map(|_| Ok(Bytes::from_static(b"0123456789"))))
    }

    #[tokio::test]
    async fn body_is_complete_or_rejected() {
        assert_eq!(read(Body::empty(), 0).await.as_deref(), Ok(&b""[..]));
        assert_eq!(read(Body::from("abc"), 3).await.as_deref(), Ok(&b"abc"[..]));
        assert_eq!(read(Body::from("abcd"), 3).await, Err(Code::ValueTooLarge));
        assert_eq!(read(Body::from_stream(chunks(10)), 100).await.map(|body| body.len()), Ok(100));
        assert_eq!(read(Body::from_stream(chunks(10)), 99).await, Err(Code::ValueTooLarge));
        // An endless body is cut off at the limit.
        let endless = futures::stream::repeat_with(|| Ok::<_, std::io::Error>(Bytes::from_static(b"0123456789")));
        assert_eq!(read(Body::from_stream(endless), 1_000_000).await, Err(Code::ValueTooLarge));
        let broken = chunks(2).chain(futures::stream::iter([Err(std::io::Error::other("gone"))]));
        assert_eq!(read(Body::from_stream(broken), 100).await, Err(Code::InvalidBody));
    }

    #[tokio::test]
    async fn stalled_body_times_out() {
        assert_eq!(
            read(Body::from_stream(chunks(1).chain(futures::stream::pending())), 100).await,
            Err(Code::RequestTimeout)
        );
        // Chunks keep arriving, but the body never ends.
        let drip = futures::stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Some((Ok::<_, std::io::Error>(Bytes::from_static(b"x")), ()))
        });
        assert_eq!(read(Body::from_stream(drip), 1_000).await, Err(Code::RequestTimeout));
    }
    fn new_body(body: Body) -> RequestBody {
        RequestBody::new(body, &HeaderMap::new())
    }

    fn too_large() -> Failure {
        Failure::new(Code::ValueTooLarge, "")
    }

    #[tokio::test]
    async fn large_body_holds_memory_until_dropped() {
        const LENGTH: u64 = 100_000;
        let memory = SharePool::new(4 * LENGTH);
        let waiting = SharePool::new(2);
        let tenant = TenantMemory::new(&memory, &waiting, TenantId(1));
        let held = || memory.held();
        let (sender, body) = futures::channel::mpsc::unbounded::<Result<Bytes, std::io::Error>>();
        let mut request_body = new_body(Body::from_stream(body));
        let mut reading = Box::pin(request_body.read(LENGTH, Some(tenant), too_large));
        let mut arrived = 0;
        let mut peak = 0;
        while arrived < LENGTH {
            sender.unbounded_send(Ok(Bytes::from(vec![1; 1_000]))).unwrap();
            arrived += 1_000;
            assert!(futures::poll!(reading.as_mut()).is_pending());
            peak = peak.max(held());
            assert!(
                held() <= 2 * arrived && (arrived <= UNTRACKED_BYTES || held() >= arrived),
                "{arrived}: {}",
                held()
            );
            assert!(arrived > UNTRACKED_BYTES || held() == 0, "a small body holds nothing: {arrived}");
        }
        drop(sender);
        let received = reading.await.unwrap();
        assert_eq!((received.value.len() as u64, held()), (LENGTH, LENGTH));
        assert_eq!(peak, LENGTH, "never more than the limit");
        drop(received.value);
        assert_eq!(held(), LENGTH, "held until the response");
        drop(received.share);
        assert_eq!(held(), 0);
    }

    /// A bomb that expands to a gigabyte never holds more than the limit plus its decoder.
    #[tokio::test]
    async fn decompression_bomb_is_bounded_by_the_limit() {
        const LIMIT: u64 = 1 << 20;
        let mut encoded = Vec::with_capacity(1 << 20);
        zstd_safe::compress(&mut encoded, &vec![0u8; 1 << 20], 1).unwrap();
        let bomb = Bytes::from(encoded.repeat(1_000));
        let memory = SharePool::new(64 << 20);
        let waiting = SharePool::new(2);
        let headers = [(axum::http::header::CONTENT_ENCODING, axum::http::HeaderValue::from_static("zstd"))];
        let mut request_body = RequestBody::new(Body::from(bomb), &headers.into_iter().collect());
        let mut reading = Box::pin(request_body.read(LIMIT, Some(TenantMemory::new(&memory, &waiting, TenantId(1))), too_large));
        let mut peak = 0;
        let outcome = loop {
            if let std::task::Poll::Ready(outcome) = futures::poll!(reading.as_mut()) {
                break outcome;
            }
            peak = peak.max(memory.held());
            assert!(peak <= 2 * LIMIT + (512 << 10), "{peak}");
        };
        assert_eq!(outcome.unwrap_err().0.code, Code::ValueTooLarge);
        assert!(peak >= LIMIT, "{peak}");
        drop(reading);
        assert_eq!(memory.held(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_uploads_do_not_starve_other_tenants() {
        let memory = SharePool::new(8 << 20);
        let waiting = SharePool::new(256);
        let memory_of = |tenant| TenantMemory::new(&memory, &waiting, TenantId(tenant));
        let busy = memory_of(1);
        let other = memory_of(2);
        // Enough to fill the memory many times over, if uploads were charged up front.
        let mut slow: Vec<_> = (0..128)
            .map(|_| {
                let drip = futures::stream::iter([Ok::<_, std::io::Error>(Bytes::from_static(b"x"))]).chain(futures::stream::pending());
                let mut request_body = new_body(Body::from_stream(drip));
                Box::pin(async move { request_body.read(1 << 20, Some(busy), too_large).await.map(drop) })
            })
            .collect();
        for slow in &mut slow {
            assert!(futures::poll!(slow.as_mut()).is_pending());
        }
        // These do fill the tenant's share.
        let body = || Body::from(vec![1; 1 << 20]);
        let mut full = Vec::new();
        for _ in 0..4 {
            full.push(new_body(body()).read(1 << 20, Some(busy), too_large).await.unwrap());
        }
        let start = Instant::now();
        let other = new_body(Body::from(vec![1; 20 << 10])).read(1 << 20, Some(other), too_large).await;
        assert!(other.is_ok() && start.elapsed() < Duration::from_millis(1));
        let problem = new_body(body()).read(1 << 20, Some(busy), too_large).await.unwrap_err().0;
        assert_eq!(problem.code, Code::Overloaded);
        assert_eq!(problem.outcome, Some(kvfleet_api::error::Outcome::NotApplied));
        assert!(start.elapsed() >= Duration::from_secs(5), "{:?}", start.elapsed());
        full.pop();
        assert!(new_body(body()).read(1 << 20, Some(busy), too_large).await.is_ok());
    }
}
