//! Reads a request body of any length line by line, as it arrives.

use bytes::{Bytes, BytesMut};
use kvfleet_units::encoding::Transcoder;
use tokio::time::{Duration, Instant};

use super::{
    blocks::BlockBuffer,
    body::{BodyTimeouts, RequestBody},
    coding::Coding,
    decoder::Decoder,
};
use crate::{app::TenantMemory, limits::fair_share::Share, protocol::problem::Failure};

/// The usual timeout for each chunk, and a total that suffices for the import of a large tenant.
const TIMEOUTS: BodyTimeouts = BodyTimeouts {
    chunk: Duration::from_secs(10),
    total: Duration::from_secs(6 * 3_600),
};

/// An incomplete line of this length moves to blocks, so that the contiguous buffer stays small.
const LONG_LINE_BYTES: usize = 64 << 10;

pub(in crate::http) struct LineReader<'u> {
    body: &'u mut RequestBody,
    memory: TenantMemory<'u>,
    max_line_bytes: usize,
    decoder: Option<Decoder>,
    transcoder: Transcoder,
    deadline: Instant,
    /// Input that is not decompressed yet.
    encoded: Bytes,
    /// The start of a long line, which continues in `buffer`.
    line_start: BlockBuffer,
    /// Text that has not been returned yet.
    buffer: BytesMut,
    /// The buffer has no line break before this offset.
    searched: usize,
    is_eof: bool,
    /// Decoded bytes received in total.
    decoded: u64,
    /// Decoded bytes received since the last `take_uncharged`.
    uncharged: u64,
    share: Option<Share>,
    wait_slot: Option<Share>,
}

impl<'u> LineReader<'u> {
    /// Acquires the wait slot up front, because the request also waits for things other than its body.
    ///
    /// # Errors
    /// Fails for an unknown coding, or if too many requests of the tenant are waiting.
    pub(in crate::http) fn new(body: &'u mut RequestBody, memory: TenantMemory<'u>, max_line_bytes: u64) -> Result<Self, Failure> {
        let coding = body.coding()?;
        Ok(LineReader {
            body,
            memory,
            max_line_bytes: usize::try_from(max_line_bytes).unwrap_or(usize::MAX),
            decoder: coding.map(Decoder::new).transpose()?,
            transcoder: Transcoder::default(),
            deadline: Instant::now() + TIMEOUTS.total,
            encoded: Bytes::new(),
            line_start: BlockBuffer::new(max_line_bytes),
            buffer: BytesMut::new(),
            searched: 0,
            is_eof: false,
            decoded: 0,
            uncharged: 0,
            share: None,
            wait_slot: Some(memory.wait_slot()?),
        })
    }

    /// The time by which the whole body must have arrived.
    pub(in crate::http) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns the decoded bytes received since the last call. The caller charges them to the rate limit; they are not charged with the
    /// response, as other bodies are.
    pub(in crate::http) fn take_uncharged(&mut self) -> u64 {
        std::mem::take(&mut self.uncharged)
    }

    /// Returns the next line as UTF-8, without its line break, or `None` after the last line.
    ///
    /// # Errors
    /// `too_long` for a line above the maximum; the errors of [`RequestBody::read`] and of [`Transcoder`].
    pub(in crate::http) async fn next(&mut self, too_long: impl Fn() -> Failure) -> Result<Option<Bytes>, Failure> {
        loop {
            let rest = self.buffer.get(self.searched..).unwrap_or_default();
            if let Some(offset) = rest.iter().position(|byte| *byte == b'\n') {
                let mut line = self.buffer.split_to(self.searched + offset + 1);
                line.truncate(line.len() - 1);
                self.searched = 0;
                return Ok(Some(self.line_start.take_with(line.freeze())));
            }
            self.searched = self.buffer.len();
            if self.line_start.len() + self.searched > self.max_line_bytes {
                return Err(too_long());
            }
            if self.is_eof {
                let last = self.line_start.take_with(self.buffer.split().freeze());
                self.searched = 0;
                return Ok(Some(last).filter(|last| !last.is_empty()));
            }
            if self.searched >= LONG_LINE_BYTES {
                self.line_start.push(&self.buffer);
                self.buffer.clear();
                self.searched = 0;
            }
            self.fill().await?;
        }
    }

    /// Appends the next chunk to the buffer.
    async fn fill(&mut self) -> Result<(), Failure> {
        if let Some(decoder) = &mut self.decoder
            && let Some(decoded) = decoder.next(&mut self.encoded)?
        {
            // Yield between decoded chunks, however much one input chunk expands.
            tokio::task::yield_now().await;
            return self.push(&decoded).await;
        }
        let memory = Some(self.memory);
        let chunk = self.body.next_chunk(TIMEOUTS, self.deadline, memory, &mut self.wait_slot).await?;
        self.body.reset_received();
        match chunk {
            Some(chunk) if self.decoder.is_some() => self.encoded = chunk,
            Some(chunk) => self.push(&chunk).await?,
            None => {
                self.is_eof = true;
                self.decoder.as_ref().map_or(Ok(()), Decoder::finish)?;
                self.buffer.extend_from_slice(&self.transcoder.finish()?);
            }
        }
        Ok(())
    }

    async fn push(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.uncharged += chunk.len() as u64;
        self.decoded += chunk.len() as u64;
        let window = self.decoder.as_ref().map_or(0, |decoder| decoder.window_bytes(self.decoded));
        let chunk = self.transcoder.push(chunk)?;
        // Returned lines keep their allocation alive until they are dropped, and a long line is copied, so charge twice the size.
        let needed = 2 * (self.line_start.len() + self.buffer.len() + chunk.len()) as u64 + Coding::Zstd.decoder_bytes(0) + window;
        self.memory.reserve(&mut self.share, needed).await?;
        self.buffer.extend_from_slice(&chunk);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, HeaderValue, header};
    use zstd_safe::{CCtx, CParameter};

    use super::*;
    use crate::{limits::fair_share::SharePool, state::TenantId};

    #[tokio::test]
    async fn long_lines_are_complete_and_do_not_grow_the_buffer() {
        let lengths = [
            LONG_LINE_BYTES - 1,
            LONG_LINE_BYTES,
            3,
            5 * LONG_LINE_BYTES + 1,
            0,
            6 * LONG_LINE_BYTES,
        ];
        let expected = lengths.map(|length| (b'a'..=b'z').cycle().take(length).collect::<Vec<_>>());
        let text = expected.join(&b'\n');
        let chunks: Vec<std::io::Result<_>> = text.chunks(4_096).map(|chunk| Ok(chunk.to_vec())).collect();
        let mut body = RequestBody::new(axum::body::Body::from_stream(futures::stream::iter(chunks)), &HeaderMap::new());
        let memory = SharePool::new(64 << 20);
        let waiting = SharePool::new(2);
        let mut lines = LineReader::new(&mut body, TenantMemory::new(&memory, &waiting, TenantId(1)), 1 << 20).unwrap();
        for line in expected {
            assert!(lines.next(|| panic!("too long")).await.unwrap().unwrap() == line);
            assert!(memory.held() >= 2 * line.len() as u64);
        }
        assert!(lines.next(|| panic!("too long")).await.unwrap().is_none());
        assert!(!lines.buffer.try_reclaim(5 * LONG_LINE_BYTES), "the buffer has grown");
    }

    #[tokio::test]
    async fn zstd_window_is_charged_to_the_tenant() {
        let text = ("x".repeat(1_023) + "\n").repeat(10 << 10);
        for window_log in [20, 23] {
            let mut encoder = CCtx::create();
            let mut encoded = Vec::with_capacity(1 << 20);
            encoder.set_parameter(CParameter::WindowLog(window_log)).unwrap();
            encoder.compress2(&mut encoded, text.as_bytes()).unwrap();
            let headers = [(header::CONTENT_ENCODING, HeaderValue::from_static("zstd"))];
            let mut body = RequestBody::new(encoded.into(), &headers.into_iter().collect());
            let memory = SharePool::new(64 << 20);
            let waiting = SharePool::new(2);
            let mut lines = LineReader::new(&mut body, TenantMemory::new(&memory, &waiting, TenantId(1)), 1_024).unwrap();
            let mut held = Vec::new();
            while lines.next(|| panic!("too long")).await.unwrap().is_some() {
                held.push(memory.held());
            }
            let window = 1_u64 << window_log;
            let first = held[0];
            let last = held[held.len() - 1];
            assert!(first < 1 << 20, "only the written part counts: {first}");
            assert!((window..window + (2 << 20)).contains(&last), "{last} for a window of {window}");
            drop(lines);
            assert_eq!(memory.held(), 0);
        }
    }
}
