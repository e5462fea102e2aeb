//! Splits the responses of an export into complete lines, and checks them against each end line.

use bytes::{Bytes, BytesMut};
use kvfleet_api::Problem;
use serde::Deserialize;

/// The largest value has 8 MiB, and JSON takes six bytes for a control character.
const MAX_LINE_BYTES: usize = 50 << 20;

/// Error in the body of an export.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The member ended the response with a problem.
    #[error("{}", .0.detail)]
    Refused(Box<Problem>),
    /// The end line has the first count, and the second number of records arrived.
    #[error("the member sent {0} records, but {1} arrived; export again")]
    CountMismatch(u64, u64),
    /// This line is neither a record nor an end line.
    #[error("the response is not from kvfleet ({1}); check the endpoint")]
    Malformed(Bytes, String),
    /// A line exceeds 50 MiB.
    #[error("a line of the response is longer than any record; check the endpoint")]
    LineTooLong,
    /// A line of a large collection was lost.
    #[error("a part of a large collection did not arrive; export again")]
    PartMissing,
}

#[derive(Deserialize)]
struct RecordKey {
    key: String,
    #[serde(default)]
    parts: u64,
}

#[derive(Deserialize)]
struct PartNumber {
    part: u64,
}

/// A line of an export.
#[derive(Debug)]
pub enum ExportLine<T = Bytes> {
    /// Some elements of a large collection, as the member sent them. Discard the parts since the last record after
    /// [`ExportLines::restart`], because the next response starts that collection again.
    Part(Bytes),
    /// A record. It completes the parts that precede it.
    Record(T),
}

#[derive(Deserialize)]
struct EndLine {
    end: bool,
    count: Option<u64>,
    problem: Option<Box<Problem>>,
}

/// The progress of an export over one or more responses. It performs no I/O.
#[derive(Debug, Default)]
pub struct ExportLines {
    lines: LineBuffer,
    last_key: Option<String>,
    /// Records of the current response.
    received: u64,
    /// Parts since the last record.
    parts: u64,
    /// The count of the end line. A mismatch is permanent, because resuming after the last key would leave a gap.
    sent: Option<u64>,
}

impl ExportLines {
    /// Returns the key of the last returned record, after which the next response must start.
    pub fn last_key(&self) -> Option<&str> {
        self.last_key.as_deref()
    }

    /// Whether the end line and all records have arrived.
    pub fn is_complete(&self) -> bool {
        self.sent == Some(self.received)
    }

    /// Discards the rest of an interrupted response.
    pub fn restart(&mut self) {
        if self.sent.is_none() {
            self.lines = LineBuffer::default();
            self.received = 0;
            self.parts = 0;
        }
    }

    /// Appends a chunk of the current response.
    pub fn push(&mut self, chunk: &[u8]) {
        self.lines.push(chunk);
    }

    /// Returns the next record as the member sent it, with its line feed. `None` if the export is complete or needs another chunk.
    /// Fails at a collection above 8 MiB, which needs [`ExportLines::next_line_or_part`].
    pub fn next_line(&mut self) -> Result<Option<Bytes>, ExportError> {
        match self.next_line_or_part()? {
            Some(ExportLine::Part(line)) => {
                // A caller that continues must not get the record without its parts.
                self.parts = 0;
                Err(ExportError::Malformed(line, "a part of a large collection".to_owned()))
            }
            Some(ExportLine::Record(line)) => Ok(Some(line)),
            None => Ok(None),
        }
    }

    /// Like [`ExportLines::next_line`], but also returns the parts of large collections.
    pub fn next_line_or_part(&mut self) -> Result<Option<ExportLine>, ExportError> {
        self.next_record(|line| {
            let RecordKey { key, parts } = serde_json::from_slice(line).ok()?;
            Some((key, parts, line.clone()))
        })
    }

    /// Like [`ExportLines::next_line_or_part`]. `parse` returns the key, the number of parts and the result if a line is a record.
    pub(super) fn next_record<T>(
        &mut self,
        parse: impl FnOnce(&Bytes) -> Option<(String, u64, T)>,
    ) -> Result<Option<ExportLine<T>>, ExportError> {
        if self.sent.is_none()
            && let Some(line) = self.lines.split()?
        {
            if let Some((key, parts, record)) = parse(&line) {
                if parts != std::mem::take(&mut self.parts) {
                    return Err(ExportError::PartMissing);
                }
                self.last_key = Some(key);
                self.received += 1;
                return Ok(Some(ExportLine::Record(record)));
            }
            if let Ok(PartNumber { part }) = serde_json::from_slice(&line) {
                if part != self.parts {
                    return Err(ExportError::PartMissing);
                }
                self.parts += 1;
                return Ok(Some(ExportLine::Part(line)));
            }
            self.sent = Some(parse_end(&line)?);
        }
        match self.sent {
            Some(sent) if !self.is_complete() => Err(ExportError::CountMismatch(sent, self.received)),
            _ => Ok(None),
        }
    }
}

/// The bytes of a streamed body that are not parsed yet.
#[derive(Debug, Default)]
pub(super) struct LineBuffer {
    buffer: BytesMut,
    /// This many bytes at the start contain no newline.
    searched: usize,
}

impl LineBuffer {
    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the next complete line, with its line feed.
    pub(super) fn split(&mut self) -> Result<Option<Bytes>, ExportError> {
        let rest = self.buffer.get(self.searched..).unwrap_or_default();
        let newline = rest.iter().position(|byte| *byte == b'\n');
        self.searched += newline.unwrap_or(rest.len());
        if self.searched >= MAX_LINE_BYTES {
            return Err(ExportError::LineTooLong);
        }
        Ok(newline.map(|_| self.buffer.split_to(std::mem::take(&mut self.searched) + 1).freeze()))
    }
}

/// Returns the count of a complete response.
fn parse_end(line: &Bytes) -> Result<u64, ExportError> {
    let malformed = |cause| ExportError::Malformed(line.clone(), cause);
    let EndLine { end, count, problem } = serde_json::from_slice(line).map_err(|error| malformed(error.to_string()))?;
    match (end, count, problem) {
        (true, Some(count), _) => Ok(count),
        (.., Some(problem)) => Err(ExportError::Refused(problem)),
        _ => Err(malformed("invalid end line".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &mut ExportLines, chunk: &[u8]) -> Result<Vec<Bytes>, ExportError> {
        lines.push(chunk);
        std::iter::from_fn(|| lines.next_line().transpose()).collect()
    }

    #[test]
    fn response_that_breaks_at_any_byte_resumes_after_the_last_whole_line() {
        let all = ["{\"key\":\"a\"}\n", "{\"key\":\"é\",\"value\":{\"end\":true}}\n"];
        let response = |rest: &[&str]| format!("{}{{\"end\":true,\"count\":{}}}\n", rest.concat(), rest.len()).into_bytes();
        for cut in 0..response(&all).len() {
            let mut lines = ExportLines::default();
            let mut records = read(&mut lines, &response(&all)[..cut]).unwrap();
            assert!(!lines.is_complete());
            lines.restart();
            assert_eq!(lines.last_key(), [None, Some("a"), Some("é")][records.len()]);
            records.extend(read(&mut lines, &response(&all[records.len()..])).unwrap());
            assert!(lines.is_complete());
            assert_eq!(records, all);
        }
    }

    #[test]
    fn collection_that_lacks_any_line_fails_the_export() {
        let all = [
            "{\"part_of\":\"a\",\"part\":0}\n",
            "{\"part_of\":\"a\",\"part\":1}\n",
            "{\"key\":\"a\",\"parts\":2}\n",
            "{\"end\":true,\"count\":1}\n",
        ];
        for lost in [None, Some(0), Some(1), Some(2)] {
            let mut lines = ExportLines::default();
            (0..4)
                .filter(|index| Some(*index) != lost)
                .for_each(|index| lines.push(all[index].as_bytes()));
            let result: Result<Vec<_>, _> = std::iter::from_fn(|| lines.next_line_or_part().transpose()).collect();
            assert_eq!(result.map(|lines| lines.len()).ok(), lost.is_none().then_some(3));
        }
        assert!(read(&mut ExportLines::default(), all[0].as_bytes()).is_err());
    }

    #[test]
    fn lost_line_fails_the_export() {
        let mut lines = ExportLines::default();
        let result = read(&mut lines, b"{\"key\":\"a\"}\n{\"end\":true,\"count\":2}\n");
        assert!(result.is_err_and(|error| error.to_string().contains("sent 2 records, but 1 arrived")));
        assert!(!lines.is_complete());
    }
}
