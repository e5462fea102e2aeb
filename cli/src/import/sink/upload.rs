//! Sends a large collection in parts. The member joins them in a hidden draft, and stores the key when the last line arrives.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::export::parts::Shape;
use kvfleet_redis::{collection::Collection, value::Type};
use serde::de::IgnoredAny;
use serde_json::json;

use super::{PartLine, Sink, Upload, now_ms};
use crate::{
    error::Result,
    import::record::{Extent, Invalid, Position, Record},
};

/// Keeps a request short, because the member writes 1,000 elements at a time.
const MAX_PART_ELEMENTS: usize = 5_000;
const INCOMPLETE: &str = "a line of this collection is missing, so none of it is imported; export it again";

fn type_of(record: &Record) -> Type {
    Type::of(record.kind, record.content_type.as_deref())
}

impl Sink {
    /// Takes the value of `record` as a part. Part 0 starts the collection again, as a resumed export does.
    pub fn part(&mut self, position: Position, record: &Record, number: u64) -> Result<()> {
        if self.upload.as_ref().is_some_and(|upload| upload.key != record.key) {
            self.refuse_incomplete()?;
        }
        if number == 0 {
            self.upload = None;
        }
        let mut upload = self.upload.take().unwrap_or_else(|| Upload {
            position,
            key: record.key.clone(),
            value_type: type_of(record),
            received: 0,
            sent: 0,
            bytes: 0,
            error: None,
        });
        if upload.error.is_none() {
            match self.encode_parts(&upload, record, number) {
                Err(detail) => upload.error = Some(detail),
                Ok(lines) => {
                    for json in lines {
                        self.send_part(PartLine {
                            position,
                            json,
                            is_first: upload.sent == 0,
                        })?;
                        upload.sent += 1;
                    }
                }
            }
        }
        upload.received += 1;
        upload.bytes += record.value.len() as u64;
        self.upload = Some(upload);
        Ok(())
    }

    /// Checks a part as a member would, and returns its lines.
    fn encode_parts(&self, upload: &Upload, record: &Record, number: u64) -> std::result::Result<Vec<String>, String> {
        if number != upload.received || type_of(record) != upload.value_type {
            return Err(INCOMPLETE.to_owned());
        }
        let key = self.rules.key(&record.key)?;
        let malformed = || match upload.value_type {
            Type::String => "only a collection has parts; check its kind and content_type".to_owned(),
            Type::List => "a list must be a JSON array of strings".to_owned(),
            other => format!("the value is not the JSON of a {}; correct it, or its content_type", other.name()),
        };
        serde_json::from_slice::<IgnoredAny>(&record.value).map_err(|_| malformed())?;
        let shape = Shape::of(record.kind.as_str(), record.content_type.as_deref());
        let values = shape
            .and_then(|shape| shape.split(&record.value, MAX_PART_ELEMENTS))
            .ok_or_else(malformed)?;
        let encode = |(number, value): (u64, Bytes)| {
            let elements = <Collection>::decode(upload.value_type, &value).ok_or_else(malformed)?;
            if elements
                .has_string_above(self.rules.limits.max_value_size)
                .map_err(|_| malformed())?
            {
                return Err(format!("an element of {}", self.rules.too_large()));
            }
            let line = json!({
                "part_of": key,
                "part": number,
                "kind": record.kind.as_str(),
                "content_type": record.content_type,
                "value_base64": STANDARD.encode(value),
            });
            Ok(line.to_string())
        };
        (upload.sent..).zip(values.map(Bytes::from)).map(encode).collect()
    }

    /// Takes the fields of a collection that had this many parts. The value of `record` is ignored.
    pub fn complete(&mut self, position: Position, record: &Record, parts: u64) -> Result<()> {
        let is_complete = |upload: &Upload| upload.received == parts && upload.value_type == type_of(record);
        let mut encoded = match &self.upload {
            Some(Upload { error: Some(detail), .. }) => Err(detail.clone()),
            Some(upload) if is_complete(upload) => {
                let extent = Extent::AfterParts(upload.sent);
                self.rules.encode(&Record { extent, ..record.clone() }, now_ms())
            }
            _ => Err(INCOMPLETE.to_owned()),
        };
        match &mut encoded {
            Ok(Some(encoded)) => encoded.charge += self.upload.take().map_or(0, |upload| upload.bytes),
            _ => self.discard_parts()?,
        }
        self.add(position, record, encoded)?;
        // The draft could expire while a pipe waits for its next record.
        self.flush()
    }

    /// Refuses the collection in progress, unless `record` is its last line.
    pub(super) fn expect_last_line(&mut self, record: &Record) -> Result<()> {
        let is_last_line = |upload: &Upload| upload.key == record.key && record.extent != Extent::Whole;
        if self.upload.as_ref().is_some_and(is_last_line) {
            Ok(())
        } else {
            self.refuse_incomplete()
        }
    }

    pub(super) fn refuse_incomplete(&mut self) -> Result<()> {
        let Some(upload) = &self.upload else { return Ok(()) };
        let position = upload.position;
        let invalid = Invalid::new(&upload.key, INCOMPLETE);
        self.discard_parts()?;
        self.refuse(position, invalid)
    }

    /// Drops the collection in progress, if there is one.
    pub fn discard_parts(&mut self) -> Result<()> {
        let Some(Upload {
            position,
            key,
            sent: sent @ 1..,
            ..
        }) = self.upload.take()
        else {
            return Ok(());
        };
        // The member skips a record that has expired, and frees the quota of its parts.
        let json = json!({"key": self.rules.key(&key).ok(), "parts": sent, "expires_at": "2000-01-01T00:00:00Z"}).to_string();
        self.send_part(PartLine {
            position,
            json,
            is_first: false,
        })
    }

    fn send_part(&mut self, line: PartLine) -> Result<()> {
        self.batch.part = Some(line);
        self.flush()
    }
}
