//! A body of lines, read as it comes. In: the upload. Out: one line after the other, however long the body is. Absent: what a line says.

use bytes::{Bytes, BytesMut};
use tokio::time::{Duration, Instant};

use super::{
    body::{BodyTimeouts, RequestBody},
    coding::Coding,
    decoder::Decoder,
};
use crate::{
    app::TenantMemory,
    limits::fair_share::Share,
    protocol::{json::Transcoder, problem::Failure},
};

/// How long a body may take to come: its next part as any other, all of it as long as a large tenant's takes.
const TIMEOUTS: BodyTimeouts = BodyTimeouts {
    chunk: Duration::from_secs(10),
    total: Duration::from_secs(6 * 3_600),
};

/// The lines of a body.
pub(in crate::http) struct LineReader<'u> {
    body: &'u mut RequestBody,
    memory: TenantMemory<'u>,
    /// The longest line.
    max_line_bytes: usize,
    decoder: Option<Decoder>,
    transcoder: Transcoder,
    deadline: Instant,
    /// What has come and is not decoded.
    encoded: Bytes,
    /// What has come and is not handed out.
    buffer: BytesMut,
    /// Before this there is no end of a line in the buffer.
    searched: usize,
    is_eof: bool,
    /// Decoded bytes that have not been asked for yet.
    uncharged: u64,
    share: Option<Share>,
    wait_slot: Option<Share>,
}

impl<'u> LineReader<'u> {
    /// # Errors
    /// For a coding that is not known; when too many requests of the tenant wait. This one has its place from the beginning: it waits for more than
    /// its body.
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
            buffer: BytesMut::new(),
            searched: 0,
            is_eof: false,
            uncharged: 0,
            share: None,
            wait_slot: Some(memory.wait_slot()?),
        })
    }

    /// When the body is given up, whatever has come of it.
    pub(in crate::http) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Bytes that have come since this was last asked, decoded. They count in the tenant's rate here, and not as those of other bodies do.
    pub(in crate::http) fn take_uncharged(&mut self) -> u64 {
        std::mem::take(&mut self.uncharged)
    }

    /// The next line as UTF-8, without its end; none behind the last one.
    ///
    /// # Errors
    /// `too_long`, given the start of the line; those of [`RequestBody::read`] and of [`Transcoder`].
    pub(in crate::http) async fn next(&mut self, too_long: impl Fn(&[u8]) -> Failure) -> Result<Option<Bytes>, Failure> {
        loop {
            let rest = self.buffer.get(self.searched..).unwrap_or_default();
            if let Some(offset) = rest.iter().position(|byte| *byte == b'\n') {
                let mut line = self.buffer.split_to(self.searched + offset + 1);
                line.truncate(line.len() - 1);
                self.searched = 0;
                return Ok(Some(line.freeze()));
            }
            self.searched = self.buffer.len();
            if self.searched > self.max_line_bytes {
                return Err(too_long(&self.buffer));
            }
            if self.is_eof {
                let last = self.buffer.split().freeze();
                self.searched = 0;
                return Ok(Some(last).filter(|last| !last.is_empty()));
            }
            self.fill().await?;
        }
    }

    /// The text after the last line: at least `bytes` of it, unless the body ends or fails first.
    pub(in crate::http) async fn peek(&mut self, bytes: usize) -> &[u8] {
        while self.buffer.len() < bytes && !self.is_eof && self.fill().await.is_ok() {}
        &self.buffer
    }

    /// Takes what comes next into the buffer.
    async fn fill(&mut self) -> Result<(), Failure> {
        if let Some(decoder) = &mut self.decoder
            && let Some(decoded) = decoder.next(&mut self.encoded)?
        {
            // Others go on between two pieces, however much stands in a part.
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
        let chunk = self.transcoder.push(chunk)?;
        // The lines that were handed out are in the same memory until they are let go, so twice as much is counted.
        let needed = 2 * (self.buffer.len() + chunk.len()) as u64 + Coding::Zstd.decoder_bytes(0);
        self.memory.reserve(&mut self.share, needed).await?;
        self.buffer.extend_from_slice(&chunk);
        Ok(())
    }
}
