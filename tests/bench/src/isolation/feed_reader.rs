//! Reads many change feeds on one thread, cheaply enough to share a CPU with the members.
//!
//! It polls non-blocking sockets instead of waiting for them, so that one read returns many events. It does not parse JSON, and assumes
//! that an HTTP chunk ends at the end of a line.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use memchr::{memchr_iter, memrchr};

/// Interval between reads of a feed that has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const BUFFER_BYTES: usize = 256 << 10;
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

struct Feed {
    stream: TcpStream,
    /// The bytes after the last complete line.
    partial: Vec<u8>,
}

pub(super) struct FeedReader {
    feeds: Vec<Feed>,
    buffer: Vec<u8>,
    events: u64,
}

impl FeedReader {
    /// Opens `count` feeds of one tenant.
    pub(super) fn open(address: SocketAddr, tenant: &str, token: &str, count: usize) -> Result<Self> {
        let streams = (0..count).map(|_| open(address, tenant, token));
        Self::new(streams.collect::<Result<_>>()?)
    }

    fn new(streams: Vec<TcpStream>) -> Result<Self> {
        let feeds = streams.into_iter().map(|stream| {
            stream.set_nonblocking(true)?;
            Ok(Feed {
                stream,
                partial: Vec::new(),
            })
        });
        Ok(FeedReader {
            feeds: feeds.collect::<Result<_>>()?,
            buffer: vec![0; BUFFER_BYTES],
            events: 0,
        })
    }

    /// Returns the number of events received on all feeds, including bookmarks.
    pub(super) fn events(&self) -> u64 {
        self.events
    }

    /// Reads once from each feed, and counts its complete lines. Then sleeps for the rest of the poll interval, unless a feed has a
    /// backlog. Fails if a feed has ended.
    pub(super) fn poll(&mut self) -> Result<()> {
        let mut next_poll = Instant::now() + POLL_INTERVAL;
        for Feed { stream, partial } in &mut self.feeds {
            ensure!(partial.len() < BUFFER_BYTES, "an event is longer than {BUFFER_BYTES} bytes");
            let (start, free) = self.buffer.split_at_mut(partial.len());
            let read = match stream.read(free) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                result => result.context("cannot read a feed")?,
            };
            ensure!(read > 0, "a feed was closed");
            if read > BUFFER_BYTES / 4 {
                next_poll = Instant::now();
            }
            start.copy_from_slice(partial);
            let text = self.buffer.get(..partial.len() + read).unwrap_or_default();
            let (lines, rest) = text.split_at(memrchr(b'\n', text).map_or(0, |last| last + 1));
            rest.clone_into(partial);
            ensure!(
                !lines.ends_with(b"\r\n0\r\n\r\n"),
                "a feed ended: {}",
                String::from_utf8_lossy(lines.get(lines.len().saturating_sub(500)..).unwrap_or_default())
            );
            // The lines of the chunked encoding end with CRLF, and events with LF alone.
            let [line_feeds, returns] = b"\n\r".map(|byte| memchr_iter(byte, lines).count() as u64);
            self.events += line_feeds.saturating_sub(returns);
        }
        thread::sleep(next_poll.saturating_duration_since(Instant::now()));
        Ok(())
    }
}

/// Opens a change feed and waits for its first bookmark.
fn open(address: SocketAddr, tenant: &str, token: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(OPEN_TIMEOUT))?;
    let request = format!(
        "GET /api/v1/tenants/{tenant}/changes HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\
         Accept: application/x-ndjson\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;
    let mut received = Vec::new();
    let mut chunk = [0; 4 << 10];
    while !received.windows(8).any(|bytes| bytes == b"bookmark") {
        let read = stream.read(&mut chunk)?;
        ensure!(read > 0, "the feed ended: {}", String::from_utf8_lossy(&received));
        received.extend_from_slice(chunk.get(..read).unwrap_or_default());
        let rejected = received.starts_with(b"HTTP/1.1 ") && !received.starts_with(b"HTTP/1.1 200");
        ensure!(!rejected, "the feed was rejected: {}", String::from_utf8_lossy(&received));
    }
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn event_that_spans_two_reads_is_counted_once() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut reader = FeedReader::new(vec![TcpStream::connect(listener.local_addr().unwrap()).unwrap()]).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        for (sent, events) in [("10\r\n{\"a\":1}\n{\"b\"", 1), (":2}\n", 2)] {
            server.write_all(sent.as_bytes()).unwrap();
            while reader.events() < events {
                reader.poll().unwrap();
            }
            assert_eq!(reader.events(), events);
        }
        drop(server);
        let error = std::iter::repeat_with(|| reader.poll()).find_map(Result::err).unwrap();
        assert_eq!(error.to_string(), "a feed was closed");
    }
}
