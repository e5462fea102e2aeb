//! Reads the lines of a sequence of parts.

use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::sync::mpsc;

use super::{
    keys::Identities,
    part::{PartDecoder, PartRef},
    store::Repository,
};
use crate::error::{Error, Result};

/// A day's chain has thousands of small objects, so the latency of each request must overlap with others.
const CONCURRENT_DOWNLOADS: usize = 8;
/// The parts of a full copy are large, and a restore reads a copy for each shard.
const CONCURRENT_FULL_DOWNLOADS: usize = 2;

/// A blocking reader. A task downloads the parts ahead of it, and ends when the reader is dropped.
///
/// A part is fully verified only at its end, so a line may be corrupt until the reader has moved on to the next part.
pub struct LineReader {
    downloads: mpsc::Receiver<Result<(PartRef, Bytes)>>,
    remaining: usize,
    identities: Identities,
    decoder: Option<PartDecoder>,
    /// Whether the decoder has reached the end of its part.
    is_verified: bool,
    line: Vec<u8>,
}

impl LineReader {
    /// Must be called within a Tokio runtime.
    pub fn new(repository: &Repository, parts: Vec<PartRef>, identities: &Identities) -> Self {
        let (sender, downloads) = mpsc::channel(1);
        let repository = repository.clone();
        let remaining = parts.len();
        let is_full_copy = parts.first().is_some_and(|part| part.checksum.is_some());
        let concurrency = if is_full_copy {
            CONCURRENT_FULL_DOWNLOADS
        } else {
            CONCURRENT_DOWNLOADS
        };
        tokio::spawn(async move {
            // Each download is a task, so that it completes while the reader is busy, instead of timing out.
            let download = |part: PartRef| {
                let repository = repository.clone();
                tokio::spawn(async move { repository.get(&part.name).await.map(|content| (part, content)) })
            };
            let mut results = stream::iter(parts).map(download).buffered(concurrency);
            while let Some(Ok(result)) = results.next().await {
                if sender.send(result).await.is_err() {
                    break;
                }
            }
        });
        LineReader {
            downloads,
            remaining,
            identities: identities.clone(),
            decoder: None,
            is_verified: false,
            line: Vec::new(),
        }
    }

    /// Returns the next line without its line break, or `None` after the last part. Blocks, so it must not run on an async thread.
    pub fn next_line(&mut self) -> Result<Option<&[u8]>> {
        while !self.advance()? {
            if self.remaining == 0 {
                return Ok(None);
            }
        }
        Ok(Some(&self.line))
    }

    /// Reads the next [line](Self::line) of the current increment or full copy. Returns `false` once all its parts are verified; the next
    /// call continues with the following one. Blocks.
    pub fn advance(&mut self) -> Result<bool> {
        loop {
            if !self.is_verified
                && let Some(decoder) = self.decoder.as_mut()
            {
                if decoder.next_line(&mut self.line)? {
                    return Ok(true);
                }
                self.is_verified = true;
                if decoder.part.last {
                    return Ok(false);
                }
            }
            let Some(remaining) = self.remaining.checked_sub(1) else {
                return Ok(false);
            };
            self.decoder = None;
            let interrupted = || Error::internal("the download was interrupted");
            let (part, content) = self.downloads.blocking_recv().ok_or_else(interrupted)??;
            self.decoder = Some(PartDecoder::new(part, content, &self.identities)?);
            self.remaining = remaining;
            self.is_verified = false;
        }
    }

    /// Returns the line that [`Self::advance`] has read, without its line break.
    pub fn line(&self) -> &[u8] {
        &self.line
    }

    /// Returns the name of the part that the last line came from.
    pub fn part_name(&self) -> &str {
        self.decoder.as_ref().map_or("", |decoder| &decoder.part.name)
    }
}
