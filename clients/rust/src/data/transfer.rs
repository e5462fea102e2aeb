//! Streaming export and import of a tenant's records. Memory use depends on the largest record, and not on their number.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use reqwest::{Method, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};

use super::{
    attempt::Incoming,
    client::Client,
    error::{Error, unexpected},
    export_lines::{ExportError, ExportLine, ExportLines},
    headers::response_revision,
    operation::Operation,
    options::GetOptions,
    outage::Outage,
    parts,
    retry::Effect,
    scan::{Envelope, Record},
    slots::random_key,
};

/// The silence after which an export or an import fails. A member may slow them down, so they get more time than other requests.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The server writes up to this many records at once, so such a request is atomic.
const MAX_IMPORT_RECORDS: usize = 500;
/// Keeps a request, including its end line, within 1 MiB: one write of the server, and the default body limit of nginx.
const MAX_IMPORT_BYTES: usize = (1 << 20) - 64;

/// Options of an export. The default exports all records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// Only keys with this prefix.
    pub prefix: Option<String>,
    /// Start after this key, to resume an earlier export ([`Export::last_key`]).
    pub start_after: Option<String>,
    /// The consistency options.
    pub read: GetOptions,
}

/// A stream of records in key order.
#[derive(Debug)]
pub struct Export {
    client: Client,
    options: ExportOptions,
    revision: Option<u64>,
    /// `None` before the first record and after a failure.
    response: Option<Incoming>,
    lines: ExportLines,
    /// The parts of the next record.
    parts: Vec<Bytes>,
}

impl Client {
    /// Exports all records, or those with a prefix, as they were at one [revision](Export::revision).
    pub fn export_records(&self, options: ExportOptions) -> Export {
        Export {
            client: self.clone(),
            options,
            revision: None,
            response: None,
            lines: ExportLines::default(),
            parts: Vec::new(),
        }
    }

    /// Starts an import of records from an export or another source.
    pub fn import_records(&self, on_conflict: OnConflict) -> Import {
        Import {
            client: self.clone().with_attempt_timeout(self.attempt_timeout.max(SILENCE_TIMEOUT)),
            on_conflict,
            lines: Vec::new(),
            bytes: 0,
            progress: Imported::default(),
        }
    }
}

impl Export {
    /// Returns the next record, or `None` after the last one. After a transient failure, it resumes after the last record.
    /// A client [without retries](Client::without_retries) resumes there at the next call.
    ///
    /// # Errors
    /// - [`Error::Read`] if the response was interrupted, or if fewer records arrived than the server sent.
    /// - [`Error::Refused`] if the server reports a problem. After `revision-compacted`, start a new export.
    pub async fn next(&mut self) -> Result<Option<Record>, Error> {
        let mut may_reconnect = true;
        let mut outage = Outage::new(self.client.retry_timeout);
        loop {
            let error = match self.read().await {
                Ok(next) => return Ok(next),
                Err(error) => error,
            };
            self.response = None;
            self.lines.restart();
            self.parts.clear();
            // The token may have expired during the response. A new request renews it.
            if error.is_token_rejected() && std::mem::take(&mut may_reconnect) {
                continue;
            }
            if !error.is_transient() || !outage.pause().await {
                return Err(error.of_read());
            }
        }
    }

    /// Returns the key of the last returned record, after which another export can resume.
    pub fn last_key(&self) -> Option<&str> {
        self.lines.last_key().or(self.options.start_after.as_deref())
    }

    /// Returns the revision of the exported state, after which the [changes](Client::changes) have every later write. `None` before the
    /// first record.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    async fn read(&mut self) -> Result<Option<Record>, Error> {
        loop {
            while let Some(line) = self
                .lines
                .next_record(|line| parse_record(line, &mut self.parts))
                .map_err(convert)?
            {
                match line {
                    ExportLine::Part(part) => self.parts.push(part),
                    ExportLine::Record(record) => return Ok(Some(record)),
                }
            }
            if self.lines.is_complete() {
                self.response = None;
                return Ok(None);
            }
            match &mut self.response {
                Some(response) => self.lines.push(&response.chunk(SILENCE_TIMEOUT).await?.ok_or(Error::BrokenOff)?),
                None => self.response = Some(self.open().await?),
            }
        }
    }

    /// Requests the records after the last key.
    async fn open(&mut self) -> Result<Incoming, Error> {
        let range = [("prefix", self.options.prefix.as_deref()), ("start_after", self.last_key())];
        let request = self.client.request(Method::GET, "export").query(&range);
        // Before the first record, any revision will do.
        let revision = self.revision.filter(|_| self.lines.last_key().is_some());
        let request = request.query(&[("revision", revision)]);
        let response = self.client.open(request.query(&self.options.read.query())).await?;
        if revision.is_none() {
            self.revision = Some(response_revision(response.head())?);
        }
        Ok(response)
    }
}

fn parse_record(line: &Bytes, parts: &mut Vec<Bytes>) -> Option<(String, u64, Record)> {
    let envelope: Envelope = serde_json::from_slice(line).ok()?;
    let part_count = envelope.parts;
    let mut record = Record::try_from(envelope).ok()?;
    if part_count > 0 {
        record.value = Some(parts::join(&record, std::mem::take(parts))?);
    }
    Some((record.key.clone(), part_count, record))
}

fn convert(error: ExportError) -> Error {
    let body = match error {
        ExportError::Refused(problem) => return Error::Refused(problem),
        ExportError::Malformed(line, _) => return unexpected(200, &line),
        ExportError::CountMismatch(sent, received) => {
            format!("the export counted {sent} records, but {received} arrived; start a new export")
        }
        ExportError::LineTooLong | ExportError::PartMissing => error.to_string(),
    };
    Error::Unexpected { status: 200, body }
}

/// The action that an import takes for a key that already exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnConflict {
    /// Replace the existing record.
    #[default]
    Overwrite,
    /// Keep the existing record and skip the new one.
    Skip,
    /// Fail the import at this record.
    Fail,
}

impl OnConflict {
    fn as_str(self) -> &'static str {
        match self {
            OnConflict::Overwrite => "overwrite",
            OnConflict::Skip => "skip",
            OnConflict::Fail => "fail",
        }
    }
}

/// The totals of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// Number of records written.
    pub imported: u64,
    /// Number of records skipped because their keys existed or they had expired.
    pub skipped: u64,
    /// The last revision written.
    #[serde(default)]
    pub revision: Option<u64>,
}

#[derive(Deserialize)]
struct ImportResponse {
    #[serde(flatten)]
    written: Imported,
    /// Whether the end line arrived.
    end_seen: bool,
}

/// Writes records in atomic requests of up to 500. Records are buffered until a request is full or [`Import::finish`] is called.
///
/// A failed import can be restarted from the beginning. With [`OnConflict::Skip`], records that were already imported stay unchanged.
#[derive(Debug)]
#[must_use = "the last records are written by `finish`"]
pub struct Import {
    client: Client,
    on_conflict: OnConflict,
    /// `bytes` is the total length of these lines, without their parts.
    lines: Vec<BufferedRecord>,
    bytes: usize,
    progress: Imported,
}

#[derive(Debug)]
struct BufferedRecord {
    line: String,
    parts: Vec<serde_json::Value>,
}

/// A record to import: a [`Record`] or an [`Operation::put`].
#[derive(Clone, Debug)]
pub struct NewRecord(serde_json::Value);

impl From<Record> for NewRecord {
    fn from(record: Record) -> Self {
        let parts = parts::split(&record).unwrap_or_default();
        let (field, content) = match parts.len() {
            // Use base64, because a JSON value may contain line breaks and must be preserved exactly.
            0 => (
                "value_base64",
                serde_json::Value::from(record.value.map(|value| STANDARD.encode(value))),
            ),
            // `Import::add` replaces the parts with their number.
            _ => ("parts", parts.into()),
        };
        let mut line = serde_json::json!({
            "key": record.key,
            "kind": record.kind,
            field: content,
            "content_type": record.content_type,
            "expires_at": record.expires_at,
            "meta": record.meta,
        });
        if let (Some(fields), Some(timestamp)) = (line.as_object_mut(), record.timestamp) {
            fields.insert("timestamp".to_owned(), timestamp.into());
        }
        NewRecord(line)
    }
}

impl From<Operation> for NewRecord {
    fn from(operation: Operation) -> Self {
        let mut line = serde_json::json!(operation);
        // Keep any other `op`, so that the server rejects the line.
        if line.get("op").is_some_and(|op| op == "put")
            && let Some(fields) = line.as_object_mut()
        {
            fields.remove("op");
        }
        NewRecord(line)
    }
}

impl Import {
    /// Buffers a record, and writes the buffer once it fills a request. After a failure, the records stay buffered and the next call
    /// retries them.
    ///
    /// # Errors
    /// [`Error::Refused`] with `key-exists`, `invalid-body` or `storage-quota-exceeded`. The problem identifies the record by its position
    /// in the request.
    pub async fn add(&mut self, record: impl Into<NewRecord>) -> Result<(), Error> {
        let NewRecord(mut line) = record.into();
        let mut parts = Vec::new();
        if let Some(field) = line.get_mut("parts") {
            parts = field.as_array_mut().map(std::mem::take).unwrap_or_default();
            *field = parts.len().into();
        }
        let line = format!("{line}\n");
        self.bytes += line.len();
        self.lines.push(BufferedRecord { line, parts });
        let has_parts = |record: &BufferedRecord| !record.parts.is_empty();
        while self.lines.len() >= MAX_IMPORT_RECORDS || self.bytes > MAX_IMPORT_BYTES || self.lines.last().is_some_and(has_parts) {
            self.write().await?;
        }
        Ok(())
    }

    /// Calls [`Import::add`] for each record.
    pub async fn add_all<R: Into<NewRecord>>(&mut self, records: impl IntoIterator<Item = R>) -> Result<(), Error> {
        for record in records {
            self.add(record).await?;
        }
        Ok(())
    }

    /// Imports the remaining records of an export. Fails like [`Export::next`] and [`Import::add`]. After a failure, call it again
    /// to continue the copy.
    pub async fn copy(&mut self, export: &mut Export) -> Result<(), Error> {
        while let Some(record) = export.next().await? {
            self.add(record).await?;
        }
        Ok(())
    }

    /// Returns the totals so far.
    pub fn progress(&self) -> Imported {
        self.progress
    }

    /// Writes the remaining buffered records, and returns the totals. Fails like [`Import::add`].
    pub async fn finish(mut self) -> Result<Imported, Error> {
        while !self.lines.is_empty() {
            self.write().await?;
        }
        Ok(self.progress)
    }

    /// Writes the first lines that fit one request. A line above the size limit gets a request of its own, and so does each part.
    async fn write(&mut self) -> Result<(), Error> {
        let mut body = String::new();
        let mut count = 0;
        let mut upload = None;
        for BufferedRecord { line, parts } in self.lines.iter().take(MAX_IMPORT_RECORDS) {
            if count > 0 && (body.len() + line.len() > MAX_IMPORT_BYTES || !parts.is_empty()) {
                break;
            }
            for part in parts {
                // The server ignores a part that it already has, so a retry is as safe as that of a read.
                self.send(
                    Effect::Read,
                    format!("{part}\n"),
                    0,
                    Some(upload.get_or_insert_with(random_key).as_str()),
                )
                .await?;
            }
            body.push_str(line);
            count += 1;
        }
        let bytes = body.len();
        let written = self.send(Effect::Write, body, count, upload.as_deref()).await?;
        self.lines.drain(..count);
        self.bytes -= bytes;
        self.progress = Imported {
            imported: self.progress.imported + written.imported,
            skipped: self.progress.skipped + written.skipped,
            revision: self.progress.revision.max(written.revision),
        };
        Ok(())
    }

    async fn send(&self, effect: Effect, mut body: String, records: usize, upload: Option<&str>) -> Result<Imported, Error> {
        // The server rejects a request whose count differs from the number of records that arrived.
        body.push_str(&format!("{{\"end\":true,\"count\":{records}}}\n"));
        let request = self.client.request(Method::POST, "import");
        let request = request
            .query(&[("on_conflict", Some(self.on_conflict.as_str())), ("upload", upload)])
            .header(CONTENT_TYPE, "application/x-ndjson")
            .body(body);
        let ImportResponse { written, end_seen } = self.client.send(effect, request).await?.json().await?;
        if !end_seen {
            return Err(Error::Unexpected {
                status: 200,
                body: "only a part of the import request arrived; import again".to_owned(),
            });
        }
        Ok(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_line_preserves_record() {
        let line = r#"{"key":"a","kind":"string","value":"x","revision":2,"create_revision":1,"created_at":"","updated_at":""}"#;
        let record: Record = serde_json::from_str(line).unwrap();
        let NewRecord(json) = record.into();
        assert_eq!(
            (&json["key"], &json["value_base64"], &json["kind"]),
            (&"a".into(), &"eA==".into(), &"string".into())
        );
        let NewRecord(json) = Operation::put("a", "x").into();
        assert_eq!(json, serde_json::json!({"key": "a", "value": "x"}));
    }
}
