//! Reads a table with the columns `key`, `value` and, optionally, `ttl`, as spreadsheets save it.

mod rows;

use ::csv::ByteRecord;
use kvfleet_api::record::Kind;

use self::rows::Rows;
use super::text::{NOT_UTF8, Text};
use crate::{
    error::{Error, Result},
    import::{
        record::{Expiry, Invalid, Position, Record},
        rules::parse_ttl,
        sink::Sink,
    },
};

const DELIMITERS: &[u8] = b",;\t|";
/// The most rows above the header.
const MAX_TITLE_ROWS: usize = 20;

/// The first row with the cells `key` and `value`.
struct Header {
    delimiter: u8,
    line: u64,
    /// The offset of the row in the text.
    offset: usize,
    names: Vec<String>,
    /// A space follows each delimiter.
    is_spaced: bool,
}

fn normalize(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name);
    name.trim_matches(|letter: char| letter.is_whitespace() || "\u{FEFF}\u{200B}\"".contains(letter))
        .to_lowercase()
}

fn is_empty(row: &ByteRecord) -> bool {
    row.iter().all(|cell| cell.trim_ascii().is_empty())
}

fn is_spaced(row: &ByteRecord) -> bool {
    row.iter().skip(1).all(|cell| cell.is_empty() || cell.starts_with(b" "))
}

/// Lines are examined one by one, so that a quotation mark in a title has no effect.
fn find_header(head: &[u8]) -> Option<Header> {
    let mut offset = 0;
    let mut line = 1;
    let mut titles = 0;
    let mut delimiters = DELIMITERS.to_vec();
    for text in head.split_inclusive(|byte| b"\r\n".contains(byte)) {
        if let Some(&[delimiter]) = normalize(text).strip_prefix("sep=").map(str::as_bytes) {
            delimiters.insert(0, delimiter);
        }
        for &delimiter in &delimiters {
            let row = rows::builder(delimiter).from_reader(text).into_byte_records().next();
            let names: Vec<_> = row.iter().flatten().flatten().map(normalize).collect();
            if ["key", "value"].iter().all(|wanted| names.iter().any(|name| name == wanted)) {
                return Some(Header {
                    delimiter,
                    line,
                    offset,
                    is_spaced: row.iter().flatten().all(is_spaced),
                    names,
                });
            }
        }
        titles += usize::from(!text.trim_ascii().is_empty());
        if titles > MAX_TITLE_ROWS {
            break;
        }
        offset += text.len();
        line += u64::from(!(text.ends_with(b"\r") && head.get(offset) == Some(&b'\n')));
    }
    None
}

pub fn has_header(head: &[u8]) -> bool {
    find_header(head).is_some()
}

pub fn read(head: &[u8], mut text: Text<'_>, ignored: &[String], sink: &mut Sink) -> Result<()> {
    let missing = "no row has the column names key and value; add the header `key,value` or `key,value,ttl` above the data";
    let header = find_header(head).ok_or_else(|| Error::usage(missing))?;
    let ignored: Vec<_> = ignored.iter().map(|name| normalize(name.as_bytes())).collect();
    header.check(&ignored).map_err(|error| error.context(Position::Line(header.line)))?;
    let mut titles = vec![0; header.offset];
    text.read_exact(&mut titles).map_err(Error::other)?;
    for title in String::from_utf8_lossy(&titles).split(['\r', '\n']) {
        let title = title.trim_matches(|letter: char| letter.is_whitespace() || letter == '"' || letter == char::from(header.delimiter));
        if !title.is_empty() && !title.to_lowercase().starts_with("sep=") {
            sink.warn(format!("a line above the header is not imported: {title:.80}"));
        }
    }
    let mut rows = Rows::new(text, header.delimiter, header.line, sink.rules.max_entry_bytes());
    let mut row = ByteRecord::new();
    while let Some(line) = rows.next(&mut row)? {
        if line == header.line || is_empty(&row) {
            continue;
        }
        let entry = if header.is_spaced && is_spaced(&row) {
            sink.remark("a space follows each delimiter, as in the header, and is not imported");
            without_spaces(&row).and_then(|row| header.record(&row, &ignored))
        } else {
            header.record(&row, &ignored)
        };
        match entry.as_ref().map(|record| record.value.as_slice()) {
            Ok([]) => sink.remark("the value cell is empty, and is imported as an empty string"),
            Ok(value) if value.trim_ascii() != value => sink.remark("the value begins or ends with white space, which is kept"),
            _ => {}
        }
        sink.entry(Position::Line(line), entry)?;
    }
    Ok(())
}

fn without_spaces(row: &ByteRecord) -> std::result::Result<ByteRecord, Invalid> {
    if row.iter().any(|cell| cell.starts_with(b" \"")) {
        return Err(Invalid::without_key(
            "a space precedes a quoted cell; remove the spaces after the delimiters",
        ));
    }
    let rest = row.iter().skip(1).map(|cell| cell.strip_prefix(b" ").unwrap_or(cell));
    Ok(row.iter().take(1).chain(rest).collect())
}

impl Header {
    fn check(&self, ignored: &[String]) -> Result<()> {
        for name in self.names.iter().filter(|name| !name.is_empty() && !ignored.contains(name)) {
            if !["key", "value", "ttl"].contains(&name.as_str()) {
                let remedy = format!("rename it to key, value or ttl, or pass --ignore-column {name:?}");
                return Err(Error::usage(format!("the column {name:?} is unknown; {remedy}")));
            }
            if self.names.iter().filter(|other| *other == name).count() > 1 {
                return Err(Error::usage(format!("the column {name:?} occurs twice; remove one")));
            }
        }
        Ok(())
    }

    fn record(&self, row: &ByteRecord, ignored: &[String]) -> std::result::Result<Record, Invalid> {
        let cell = |name: &str| {
            let index = self.names.iter().position(|other| other == name && !ignored.contains(other));
            let text = index.and_then(|index| row.get(index)).map(str::from_utf8);
            text.transpose().map_err(|_| Invalid::without_key(NOT_UTF8))
        };
        let Some((key, value)) = cell("key")?.zip(cell("value")?) else {
            return Err(Invalid::without_key(
                "the row has no cell for the key or the value; complete or remove it",
            ));
        };

        if row.iter().map(normalize).zip(&self.names).all(|(cell, name)| cell == *name) {
            return Err(Invalid::without_key("the row repeats the header; remove it"));
        }
        for (index, _) in row.iter().enumerate().filter(|(_, cell)| !cell.trim_ascii().is_empty()) {
            let remedy = match self.names.get(index) {
                None => format!("quote a value that contains {:?}", char::from(self.delimiter)),
                Some(name) if name.is_empty() && !ignored.contains(name) => "name it, or pass --ignore-column ''".to_owned(),
                Some(_) => continue,
            };
            return Err(Invalid::new(
                key,
                format!("column {} has no name in the header; {remedy}", index + 1),
            ));
        }
        if key.trim() != key {
            return Err(Invalid::new(
                key,
                "the key begins or ends with white space; remove it, or import this record as JSON",
            ));
        }

        let expiry = match cell("ttl")?.map(str::trim) {
            None | Some("") => Expiry::Unset,
            Some(_) if value.is_empty() && ["Total", "TOTAL", "Grand Total", "Sum"].contains(&key) => {
                return Err(Invalid::new(
                    key,
                    "this looks like a spreadsheet's row of totals; remove it, or import this record as JSON",
                ));
            }
            Some(ttl) => Expiry::For(cell_ttl(ttl).map_err(|remedy| Invalid::new(key, format!("ttl {ttl:.40}: {remedy}")))?),
        };
        Ok(Record::new(key.to_owned(), Kind::String, value.into(), expiry))
    }
}

fn cell_ttl(text: &str) -> std::result::Result<u64, String> {
    // `3.600` is an hour where the point separates thousands.
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if text
        .split_once('.')
        .is_some_and(|(whole, rest)| is_digits(whole) && is_digits(rest) && rest.len() == 3)
    {
        return Err("the point may separate thousands or decimals; write whole seconds".to_owned());
    }
    parse_ttl(text)
}
