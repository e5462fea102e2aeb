//! Reads a page or an increment, and verifies that it is complete. Entries are counted but never buffered or parsed.

use std::net::SocketAddr;

use bytes::Bytes;
use kvfleet_api::backup::{Begin, ControlLine, ENTRY_PREFIX, End};
use reqwest::Response;

use super::{discovery::Members, error::RequestResult, request::AdminPort};

const SECTION_PREFIX: &[u8] = b"{\"tenant\":";
/// The longest line that is parsed is a `begin` line, with about 40 bytes per tenant.
const MAX_CONTROL_LINE_BYTES: usize = 4 << 20;

/// The response of a copy request.
pub struct CopyStream {
    members: Members,
    port: AdminPort,
    response: Response,
    begin: Begin,
    /// The bytes that were read to find the `begin` line.
    head: Option<Bytes>,
    scanner: Scanner,
    is_broken: bool,
}

impl CopyStream {
    pub(super) async fn open(members: Members, port: AdminPort, mut response: Response) -> RequestResult<Self> {
        let mut scanner = Scanner::default();
        let mut head = Vec::new();
        let begin = loop {
            let chunk = port
                .chunk(&mut response)
                .await?
                .ok_or_else(|| port.malformed("has no begin line"))?;
            scanner.scan(&chunk).map_err(|problem| port.malformed(problem))?;
            head.extend_from_slice(&chunk);
            if let Some(begin) = &scanner.begin {
                break begin.clone();
            }
        };
        Ok(CopyStream {
            members,
            port,
            response,
            begin,
            head: Some(head.into()),
            scanner,
            is_broken: false,
        })
    }

    pub fn begin(&self) -> &Begin {
        &self.begin
    }

    pub fn member(&self) -> SocketAddr {
        self.port.address
    }

    /// Returns the next piece of the stream, starting with its `begin` line. Returns `None` only after a correct `end` line.
    pub async fn next(&mut self) -> RequestResult<Option<Bytes>> {
        if let Some(head) = self.head.take() {
            return Ok(Some(head));
        }
        let result = self.port.chunk(&mut self.response).await.and_then(|chunk| {
            let checked = match &chunk {
                Some(chunk) => self.scanner.scan(chunk),
                None => self.scanner.finish(),
            };
            checked.map(|()| chunk).map_err(|problem| self.port.malformed(problem))
        });
        self.is_broken |= result.is_err();
        result.inspect_err(|_| self.members.record_failure(self.port.address))
    }

    /// Whether a read has failed or timed out.
    pub fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Returns the `end` line, once it has been read.
    pub fn end(&self) -> Option<&End> {
        self.scanner.end.as_ref()
    }

    /// Returns the storage ids of the fingerprints that have been read.
    pub fn fingerprinted(&self) -> &[u32] {
        &self.scanner.fingerprinted
    }
}

#[derive(Default)]
struct Scanner {
    /// The current line. Only the first bytes of an entry or a section's line are kept.
    line: Vec<u8>,
    entries: u64,
    begin: Option<Begin>,
    fingerprinted: Vec<u32>,
    end: Option<End>,
}

impl Scanner {
    fn scan(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        while !rest.is_empty() {
            if self.end.is_some() {
                return Err("continues after its end line");
            }
            let before = rest;
            // Unlike a loop over the bytes, this uses memchr.
            let length = std::io::BufRead::skip_until(&mut rest, b'\n').unwrap_or_default();
            let piece = before.get(..length).unwrap_or_default();
            let (start, remainder) = piece.split_at(piece.len().min(SECTION_PREFIX.len().saturating_sub(self.line.len())));
            self.line.extend_from_slice(start);
            let is_entry = self.line.starts_with(ENTRY_PREFIX.as_bytes());
            let is_parsed = !is_entry && !self.line.starts_with(SECTION_PREFIX);
            if !is_parsed && self.begin.is_none() {
                return Err("has no begin line");
            }
            if is_parsed {
                self.line.extend_from_slice(remainder);
            }
            if self.line.len() > MAX_CONTROL_LINE_BYTES {
                return Err("has a line that is too long");
            }
            if piece.ends_with(b"\n") {
                self.entries += u64::from(is_entry);
                if is_parsed {
                    self.parse_line()?;
                }
                self.line.clear();
            }
        }
        Ok(())
    }

    fn parse_line(&mut self) -> Result<(), &'static str> {
        match (serde_json::from_slice(&self.line), &self.begin) {
            (Ok(ControlLine::Begin(begin)), None) => self.begin = Some(begin),
            (Ok(ControlLine::Fingerprint(fingerprint)), Some(begin)) if self.fingerprinted.len() < begin.tenants.len() => {
                self.fingerprinted.push(fingerprint.id);
            }
            (Ok(ControlLine::End(end)), Some(_)) => self.end = Some(end),
            _ => return Err("has an unexpected line"),
        }
        Ok(())
    }

    fn finish(&self) -> Result<(), &'static str> {
        match &self.end {
            Some(end) if end.entries == self.entries => Ok(()),
            Some(_) => Err("does not have the number of entries that its end line states"),
            None => Err("is incomplete"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: &str = r#"{"revision":1,"timeMs":2}"#;

    fn lines() -> Vec<String> {
        let begin = format!(r#"{{"begin":{{"from":{POSITION},"to":{POSITION},"view":{POSITION},"index":3,"readAtMs":4,"tenants":[7]}}}}"#);
        let rest = [
            r#"{"tenant":{"id":7,"name":"a"}}"#,
            r#"{"key":"a","deleted":true}"#,
            r#"{"key":"{\"end\":","deleted":true}"#,
            r#"{"fingerprint":{"id":7,"value":{"count":0,"sum":"0"}}}"#,
            r#"{"end":{"entries":2}}"#,
        ];
        std::iter::once(begin.as_str())
            .chain(rest)
            .map(|line| format!("{line}\n"))
            .collect()
    }

    fn scan(text: &str, chunk_bytes: usize) -> Result<Scanner, &'static str> {
        let mut scanner = Scanner::default();
        text.as_bytes().chunks(chunk_bytes).try_for_each(|chunk| scanner.scan(chunk))?;
        scanner.finish().map(|()| scanner)
    }

    #[test]
    fn complete_stream_is_accepted_in_chunks_of_any_size() {
        let text = lines().concat();
        for chunk_bytes in 1..=text.len() {
            let scanner = scan(&text, chunk_bytes).unwrap();
            assert_eq!((scanner.begin.unwrap().index, scanner.fingerprinted), (3, vec![7]));
        }
    }

    #[test]
    fn stream_that_is_cut_or_lacks_an_entry_is_rejected() {
        let text = lines().concat();
        for length in 0..text.len() {
            assert!(scan(&text[..length], 16).is_err(), "{length}");
        }
        for missing in [0, 2, 3] {
            let mut lines = lines();
            lines.remove(missing);
            assert!(scan(&lines.concat(), 16).is_err(), "{missing}");
        }
        assert!(scan(&text.repeat(2), 16).is_err());
    }
}
