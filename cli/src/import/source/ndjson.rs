//! Reads an export, or any file with one record per line, and checks that an export is complete.

use std::io::{self, BufRead, BufReader};

use kvfleet_api::export::parts::MAX_WHOLE_BYTES;

use super::{
    envelope::Envelope,
    text::{BOM, Text, read_error},
};
use crate::{
    error::Result,
    import::{
        record::{Invalid, Position},
        sink::Sink,
    },
};

pub fn read(text: Text<'_>, sink: &mut Sink) -> Result<()> {
    let mut lines = Lines {
        text: BufReader::with_capacity(64 << 10, text),
        // A collection may exceed the limit of other values, and be in base64.
        max_bytes: sink.rules.max_entry_bytes().max(MAX_WHOLE_BYTES / 2 * 3),
        after_cr: false,
    };
    // Both describe the records since the last end line.
    let mut records = 0;
    let mut needs_end = false;

    let mut line = Vec::new();
    let mut number = 0;
    while lines
        .next(&mut line)
        .map_err(|error| read_error(error).context(Position::Line(number + 1)))?
    {
        number += 1;
        let position = Position::Line(number);
        // Each of several concatenated files may start with a byte order mark.
        let json = line.strip_prefix(BOM).unwrap_or(&line).trim_ascii();
        let envelope = match json {
            _ if line.len() > lines.max_bytes => Err(Invalid::without_key(sink.rules.too_large())),
            // The second is the end-of-file mark that Windows's `copy` appends.
            b"" | b"\x1A" => continue,
            json => Envelope::parse(json),
        };
        if let Some(end) = envelope.as_ref().ok().filter(|line| line.is_end()) {
            end.check_end(position, std::mem::take(&mut records), sink)?;
            needs_end = false;
            continue;
        }
        records += u64::from(!envelope.as_ref().is_ok_and(Envelope::is_part));
        needs_end |= envelope.as_ref().is_ok_and(Envelope::is_exported);
        sink.entry(position, envelope.and_then(Envelope::into_record))?;
    }
    if needs_end {
        sink.partial(&format!(
            "the export has no end line after line {number}, so it may be truncated; export it again"
        ))?;
    }
    Ok(())
}

/// Splits text at LF, CRLF and CR.
struct Lines<R> {
    text: R,
    max_bytes: usize,
    after_cr: bool,
}

impl<R: BufRead> Lines<R> {
    /// Returns false at the end. Of a line above `max_bytes`, only a little more than that is kept.
    fn next(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        line.clear();
        if std::mem::take(&mut self.after_cr) && self.text.fill_buf()?.starts_with(b"\n") {
            self.text.consume(1);
        }
        loop {
            let buffer = self.text.fill_buf()?;
            if buffer.is_empty() {
                return Ok(!line.is_empty());
            }
            let part = buffer.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
            let length = part.len();
            let terminator = buffer.get(part.len()).copied();
            if line.len() <= self.max_bytes {
                line.extend_from_slice(part);
            }
            self.text.consume(length + usize::from(terminator.is_some()));
            if let Some(terminator) = terminator {
                self.after_cr = terminator == b'\r';
                return Ok(true);
            }
        }
    }
}
