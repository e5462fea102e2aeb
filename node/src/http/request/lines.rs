//! A body of lines, read as it comes. In: the upload. Out: one line after the other, however long the body is. Absent: what a line says.

use bytes::{Bytes, BytesMut};
use tokio::time::{Duration, Instant};

use super::{
    body::{Patience, Upload},
    coding::Coding,
    decoder::Decoder,
};
use crate::{
    app::Memory,
    limits::fair_share::Share,
    protocol::{json::Transcoder, problem::Failure},
};

/// How long a body may take to come: its next part as any other, all of it as long as a large tenant's takes.
const PATIENCE: Patience = Patience {
    part: Duration::from_secs(10),
    whole: Duration::from_secs(6 * 3_600),
};

/// The lines of a body.
pub(in crate::http) struct Lines<'u> {
    upload: &'u mut Upload,
    memory: Memory<'u>,
    /// The longest line.
    limit: usize,
    decoder: Option<Decoder>,
    transcoder: Transcoder,
    end: Instant,
    /// What has come and is not decoded.
    coded: Bytes,
    /// What has come and is not handed out.
    buffer: BytesMut,
    /// Before this there is no end of a line in the buffer.
    searched: usize,
    is_over: bool,
    /// Decoded bytes that have not been asked for yet.
    came: u64,
    share: Option<Share>,
    place: Option<Share>,
}

impl<'u> Lines<'u> {
    /// # Errors
    /// For a coding that is not known; when too many requests of the tenant wait. This one has its place from the beginning: it waits for more than
    /// its body.
    pub(in crate::http) fn new(upload: &'u mut Upload, memory: Memory<'u>, limit: u64) -> Result<Self, Failure> {
        let coding = upload.coding()?;
        Ok(Lines {
            upload,
            memory,
            limit: usize::try_from(limit).unwrap_or(usize::MAX),
            decoder: coding.map(Decoder::new).transpose()?,
            transcoder: Transcoder::default(),
            end: Instant::now() + PATIENCE.whole,
            coded: Bytes::new(),
            buffer: BytesMut::new(),
            searched: 0,
            is_over: false,
            came: 0,
            share: None,
            place: Some(memory.wait()?),
        })
    }

    /// When the body is given up, whatever has come of it.
    pub(in crate::http) fn end(&self) -> Instant {
        self.end
    }

    /// Bytes that have come since this was last asked, decoded. They count in the tenant's rate here, and not as those of other bodies do.
    pub(in crate::http) fn came(&mut self) -> u64 {
        std::mem::take(&mut self.came)
    }

    /// The next line as UTF-8, without its end; none behind the last one.
    ///
    /// # Errors
    /// `too_long`, given the start of the line; those of [`Upload::read`] and of [`Transcoder`].
    pub(in crate::http) async fn next(&mut self, too_long: impl Fn(&[u8]) -> Failure) -> Result<Option<Bytes>, Failure> {
        loop {
            let rest = self.buffer.get(self.searched..).unwrap_or_default();
            if let Some(at) = rest.iter().position(|byte| *byte == b'\n') {
                let mut line = self.buffer.split_to(self.searched + at + 1);
                line.truncate(line.len() - 1);
                self.searched = 0;
                return Ok(Some(line.freeze()));
            }
            self.searched = self.buffer.len();
            if self.searched > self.limit {
                return Err(too_long(&self.buffer));
            }
            if self.is_over {
                let last = self.buffer.split().freeze();
                self.searched = 0;
                return Ok(Some(last).filter(|last| !last.is_empty()));
            }
            self.more().await?;
        }
    }

    /// The text after the last line: at least `bytes` of it, unless the body ends or fails first.
    pub(in crate::http) async fn peek(&mut self, bytes: usize) -> &[u8] {
        while self.buffer.len() < bytes && !self.is_over && self.more().await.is_ok() {}
        &self.buffer
    }

    /// Takes what comes next into the buffer.
    async fn more(&mut self) -> Result<(), Failure> {
        if let Some(decoder) = &mut self.decoder
            && let Some(piece) = decoder.next(&mut self.coded)?
        {
            // Others go on between two pieces, however much stands in a part.
            tokio::task::yield_now().await;
            return self.take(&piece).await;
        }
        let memory = Some(self.memory);
        let part = self.upload.next_part(PATIENCE, self.end, memory, &mut self.place).await?;
        self.upload.forget_received();
        match part {
            Some(part) if self.decoder.is_some() => self.coded = part,
            Some(part) => self.take(&part).await?,
            None => {
                self.is_over = true;
                self.decoder.as_ref().map_or(Ok(()), Decoder::finish)?;
                self.buffer.extend_from_slice(&self.transcoder.finish()?);
            }
        }
        Ok(())
    }

    async fn take(&mut self, part: &[u8]) -> Result<(), Failure> {
        self.came += part.len() as u64;
        let part = self.transcoder.push(part)?;
        // The lines that were handed out are in the same memory until they are let go, so twice as much is counted.
        let needed = 2 * (self.buffer.len() + part.len()) as u64 + Coding::Zstd.memory(0);
        self.memory.hold(&mut self.share, needed).await?;
        self.buffer.extend_from_slice(&part);
        Ok(())
    }
}
