//! Reads CSV rows with their line numbers, a size limit and a check of their quotation marks.
//!
//! The `csv` crate accepts any quoting, so one stray quotation mark would join the following rows into one value.

use std::io::{self, Read};

use bytes::BytesMut;
use csv::{ByteRecord, Reader, ReaderBuilder};

use crate::{
    error::{Error, Result},
    import::{
        record::Position,
        source::text::{BOM, Text},
    },
};

const QUOTING: &str = "a quotation mark is not closed, or text follows it; enclose the whole cell in \"...\", and double each \" inside";

pub fn builder(delimiter: u8) -> ReaderBuilder {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    builder
}

pub struct Rows<'a> {
    reader: Reader<Recorder<'a>>,
    /// The line and the offset at which the recorded text starts.
    line: u64,
    offset: u64,
    after_cr: bool,
}

/// Keeps the text that the parser has read, until its row is taken.
struct Recorder<'a> {
    text: Text<'a>,
    recorded: BytesMut,
    max_bytes: usize,
}

impl Read for Recorder<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.recorded.len() > self.max_bytes {
            return Err(io::Error::other(
                "the row is far above the tenant's value size; look for a quotation mark that is not closed",
            ));
        }
        let length = self.text.read(buffer)?;
        self.recorded.extend_from_slice(buffer.get(..length).unwrap_or_default());
        Ok(length)
    }
}

impl<'a> Rows<'a> {
    pub fn new(text: Text<'a>, delimiter: u8, line: u64, max_bytes: usize) -> Self {
        let recorded = BytesMut::new();
        Rows {
            reader: builder(delimiter).from_reader(Recorder { text, recorded, max_bytes }),
            line,
            offset: 0,
            after_cr: false,
        }
    }

    /// Reads a row, and returns the line in which it starts.
    pub fn next(&mut self, row: &mut ByteRecord) -> Result<Option<u64>> {
        let read = self.reader.read_byte_record(row);
        if !read.map_err(|error| Error::usage(error).context(Position::Line(self.line)))? {
            return Ok(None);
        }
        // The parser removes a byte order mark from the first row.
        let is_first = self.offset == 0;
        let end = self.reader.position().byte();
        let recorded = &mut self.reader.get_mut().recorded;
        let length = usize::try_from(end - std::mem::replace(&mut self.offset, end)).unwrap_or(usize::MAX);
        let raw = recorded.split_to(length.min(recorded.len()));
        let (empty_lines, raw) = raw.split_at(raw.iter().take_while(|byte| b"\r\n".contains(byte)).count());
        self.count_lines(empty_lines);
        let line = self.line;
        self.count_lines(raw);
        let raw = if is_first { raw.strip_prefix(BOM).unwrap_or(raw) } else { raw };
        if !is_quoted_correctly(raw, row) {
            return Err(Error::usage(QUOTING).context(Position::Line(line)));
        }
        Ok(Some(line))
    }

    fn count_lines(&mut self, text: &[u8]) {
        for &byte in text {
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && !self.after_cr));
            self.after_cr = byte == b'\r';
        }
    }
}

/// Whether each quoted cell of the text is exactly the quoted form of its value.
fn is_quoted_correctly(raw: &[u8], row: &ByteRecord) -> bool {
    let mut raw = raw.iter().peekable();
    row.iter().all(|cell| {
        let is_correct = if raw.next_if_eq(&&b'"').is_some() {
            let doubled = cell
                .iter()
                .flat_map(|byte| std::iter::repeat_n(byte, if *byte == b'"' { 2 } else { 1 }));
            doubled.chain(b"\"").all(|byte| raw.next() == Some(byte))
        } else {
            cell.iter().all(|byte| raw.next() == Some(byte))
        };
        // The delimiter.
        raw.next();
        is_correct
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &'static str) -> Result<Vec<u64>> {
        let mut rows = Rows::new(Box::new(text.as_bytes()), b',', 1, 1 << 20);
        std::iter::from_fn(|| rows.next(&mut ByteRecord::new()).transpose()).collect()
    }

    #[test]
    fn rows_have_their_line_with_any_line_ending() {
        for text in [
            "a,1\n\nb,\"x\n\"\"y\"\nc,5\"",
            "a,1\r\n\r\nb,\"x\r\ny\"\r\nc,\"\"\r\n",
            "a,1\r\rb,\"x\ry\"\rc,\r",
        ] {
            assert_eq!(lines(text).unwrap(), [1, 3, 5], "{text:?}");
        }
    }

    #[test]
    fn stray_quotation_mark_does_not_join_rows() {
        for text in ["a,1\nb,\"x\nc,2\n", "a,1\nb,\"x\nc,\"y\"\n", "a,1\nb,\"x\" y\n", "a,1\nb,\"x"] {
            assert!(lines(text).unwrap_err().message.starts_with("line 2: a quotation mark"), "{text:?}");
        }
    }
}
