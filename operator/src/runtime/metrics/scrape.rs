//! The body of a scrape. It has several series for each Tenant, so it is held in LZ4 blocks until the client has read it.

use std::{
    collections::VecDeque,
    fmt,
    pin::Pin,
    task::{Context, Poll},
};

use hyper::body::{Body, Bytes, Frame, SizeHint};
use lz4_flex::block::{DecompressError, compress_prepend_size, decompress_size_prepended};

const BLOCK_BYTES: usize = 32 << 10;

#[derive(Default)]
pub struct Scrape {
    blocks: VecDeque<Box<[u8]>>,
    /// The text after the last block.
    tail: Vec<u8>,
    unread_bytes: usize,
}

impl fmt::Write for Scrape {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.tail.extend_from_slice(text.as_bytes());
        self.unread_bytes += text.len();
        if self.tail.len() >= BLOCK_BYTES {
            self.blocks.push_back(compress_prepend_size(&self.tail).as_slice().into());
            self.tail.clear();
        }
        Ok(())
    }
}

impl Body for Scrape {
    type Data = Bytes;
    type Error = DecompressError;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, DecompressError>>> {
        let chunk = match self.blocks.pop_front() {
            Some(block) => decompress_size_prepended(&block)?,
            None => std::mem::take(&mut self.tail),
        };
        self.unread_bytes -= chunk.len();
        Poll::Ready((!chunk.is_empty()).then(|| Ok(Frame::data(chunk.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.unread_bytes as u64)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn text_is_unchanged_and_series_take_little_memory() {
        let series: Vec<_> = (0..10_000)
            .map(|number| format!("used_bytes{{namespace=\"apps\",name=\"t{number}\"}} 0\n"))
            .collect();
        let text = series.concat();
        let mut scrape = Scrape::default();
        series.iter().try_for_each(|line| scrape.write_str(line)).unwrap();

        let block_bytes: usize = scrape.blocks.iter().map(|block| block.len()).sum();
        assert!(block_bytes < text.len() / 8 && scrape.tail.len() < BLOCK_BYTES, "{block_bytes}");
        assert_eq!(scrape.size_hint().exact(), Some(text.len() as u64));
        assert_eq!(scrape.collect().await.unwrap().to_bytes(), text);
    }
}
