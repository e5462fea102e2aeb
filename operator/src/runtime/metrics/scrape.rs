//! The body of a scrape. Consecutive series differ in a few bytes, so only those are held until the client has read them.

use std::{
    collections::VecDeque,
    convert::Infallible,
    fmt,
    pin::Pin,
    task::{Context, Poll},
};

use hyper::body::{Body, Bytes, Frame, SizeHint};

const CHUNK_BYTES: usize = 16 << 10;

/// Text of complete lines.
#[derive(Default)]
pub struct Scrape {
    /// For each line: the lengths of the prefix and the suffix that it shares with the previous one, the bytes between them, and a newline.
    encoded: VecDeque<u8>,
    unfinished: Vec<u8>,
    last_written: Vec<u8>,
    last_read: Vec<u8>,
    unread_bytes: usize,
}

impl Scrape {
    fn end_line(&mut self) {
        let line = &self.unfinished;
        let last = &self.last_written;
        let prefix = common_length(line.iter().zip(last));
        let rest = line.iter().skip(prefix.into());
        let suffix = common_length(rest.clone().rev().zip(last.iter().skip(prefix.into()).rev()));
        let between = rest.len() - usize::from(suffix);
        self.encoded.extend([prefix, suffix].iter().chain(rest.take(between)).chain(b"\n"));
        self.unread_bytes += line.len() + 1;
        std::mem::swap(&mut self.unfinished, &mut self.last_written);
        self.unfinished.clear();
    }

    fn next_line(&mut self) -> Option<&[u8]> {
        let prefix = self.encoded.pop_front()?;
        let suffix = self.encoded.pop_front()?;
        let between = std::iter::from_fn(|| self.encoded.pop_front().filter(|byte| *byte != b'\n'));
        let changed = usize::from(prefix)..self.last_read.len() - usize::from(suffix);
        self.last_read.splice(changed, between);
        Some(&self.last_read)
    }
}

fn common_length<'a>(pairs: impl Iterator<Item = (&'a u8, &'a u8)>) -> u8 {
    u8::try_from(pairs.take_while(|(one, other)| one == other).count()).unwrap_or(u8::MAX)
}

impl fmt::Write for Scrape {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            match byte {
                b'\n' => self.end_line(),
                _ => self.unfinished.push(byte),
            }
        }
        Ok(())
    }
}

impl Body for Scrape {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES
            && let Some(line) = self.next_line()
        {
            chunk.extend_from_slice(line);
            chunk.push(b'\n');
        }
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
        let series: Vec<_> = (0..1_000)
            .map(|number| format!("used_bytes{{namespace=\"apps\",name=\"t{number}\"}} 0\n"))
            .collect();
        let mut rng = fastrand::Rng::with_seed(1);
        let noise: String = (0..10_000).map(|_| ['a', 'é', 'è', '\n'][rng.usize(..4)]).collect();
        let parts = [
            series.concat(),
            noise,
            [600, 700, 300, 300].map(|length| "a".repeat(length) + "\n").concat(),
        ];
        let mut scrape = Scrape::default();
        scrape.write_str(&parts[0]).unwrap();
        assert!(scrape.encoded.len() < parts[0].len() / 8);
        write!(scrape, "{}{}", parts[1], parts[2]).unwrap();
        assert_eq!(scrape.size_hint().exact(), Some(parts.concat().len() as u64));
        assert_eq!(scrape.collect().await.unwrap().to_bytes(), parts.concat());
    }
}
