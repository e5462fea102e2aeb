//! Splits the responses of an export into complete lines, and checks them against each end line.

use kvfleet_api::Problem;
use kvfleet_client::data;
use serde::Deserialize;

use crate::{
    connect::parse_response,
    error::{Error, Result},
};

/// The largest value has 8 MiB, and JSON takes six bytes for a control character.
const MAX_LINE_BYTES: usize = 50 << 20;

/// A record or an end line.
#[derive(Deserialize)]
struct Line {
    key: Option<String>,
    end: Option<bool>,
    count: Option<u64>,
    problem: Option<Box<Problem>>,
}

#[derive(Default)]
pub struct ExportLines {
    /// The start of a line whose end has not arrived.
    partial: Vec<u8>,
    last_key: Option<String>,
    count: u64,
    /// The records of earlier responses.
    earlier: u64,
    is_complete: bool,
}

impl ExportLines {
    /// Returns the number of records of all responses.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Prepares for a new response, and returns the key after which it must start.
    pub fn restart(&mut self) -> Option<String> {
        self.partial.clear();
        self.earlier = self.count;
        self.last_key.clone()
    }

    /// Appends the record lines that `chunk` completes to `records`, also if an error follows them.
    pub fn push(&mut self, chunk: &[u8], records: &mut Vec<u8>) -> Result<()> {
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            if self.partial.len() + piece.len() > MAX_LINE_BYTES {
                return Err(Error::other("a line of the response is longer than any record; check the endpoint"));
            }
            self.partial.extend_from_slice(piece);
            if piece.ends_with(b"\n") {
                self.accept_line(records)?;
                self.partial.clear();
            }
        }
        Ok(())
    }

    fn accept_line(&mut self, records: &mut Vec<u8>) -> Result<()> {
        let line: Line = parse_response(&self.partial)?;
        let received = self.count - self.earlier;
        match (line.key, line.end, line.problem) {
            (Some(key), ..) => {
                records.extend_from_slice(&self.partial);
                self.last_key = Some(key);
                self.count += 1;
            }
            (_, Some(true), _) if line.count == Some(received) => self.is_complete = true,
            (.., Some(problem)) => return Err(data::Error::Refused(problem).into()),
            _ => {
                let sent = line.count.unwrap_or_default();
                return Err(Error::other(format!(
                    "the member sent {sent} records, but {received} arrived; export again"
                )));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_that_breaks_at_any_byte_resumes_after_the_last_whole_line() {
        let all = ["{\"key\":\"a\"}\n", "{\"key\":\"é\",\"value\":{\"end\":true}}\n"];
        let response = |rest: &[&str]| format!("{}{{\"end\":true,\"count\":{}}}\n", rest.concat(), rest.len()).into_bytes();
        for cut in 0..response(&all).len() {
            let (mut lines, mut records) = (ExportLines::default(), Vec::new());
            lines.push(&response(&all)[..cut], &mut records).unwrap();
            assert!(!lines.is_complete());
            let key = lines.restart();
            let done = [None, Some("a"), Some("é")].iter().position(|last| *last == key.as_deref());
            lines.push(&response(&all[done.unwrap()..]), &mut records).unwrap();
            assert_eq!((lines.is_complete(), lines.count(), records), (true, 2, all.concat().into_bytes()));
        }
    }

    #[test]
    fn lost_line_fails_the_export() {
        let mut lines = ExportLines::default();
        let result = lines.push(b"{\"key\":\"a\"}\n{\"end\":true,\"count\":2}\n", &mut Vec::new());
        assert!(result.is_err_and(|error| error.message.contains("sent 2 records, but 1 arrived")));
        assert!(!lines.is_complete());
    }
}
