//! Streaming export and import of a tenant's records. Memory use does not depend on the number of records.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use reqwest::{Method, Response, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    backoff::Backoff,
    client::{Client, Effect},
    error::{Error, check_status, unexpected},
    export_lines::{ExportError, ExportLines},
    headers::response_revision,
    operation::Operation,
    options::GetOptions,
    scan::{Envelope, Record},
};

/// An export has practically no overall time limit. If the next chunk does not arrive within `CHUNK_TIMEOUT`, it must be requested again.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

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
    response: Option<Response>,
    lines: ExportLines,
}

/// A record with all the data needed to copy it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportedRecord {
    /// The record.
    pub record: Record,
    /// The client timestamp that orders late writes, in RFC 3339. `None` if the record was never written with one.
    pub timestamp: Option<String>,
}

impl Client {
    /// Exports all records, or those with a prefix. Concurrent writes may or may not be included; see [`Export::revision`].
    pub fn export_records(&self, options: ExportOptions) -> Export {
        Export {
            client: self.clone(),
            options,
            revision: None,
            response: None,
            lines: ExportLines::default(),
        }
    }

    /// Starts an import of records from an export or another source.
    pub fn import_records(&self, on_conflict: OnConflict) -> Import {
        Import {
            client: self.clone(),
            on_conflict,
            lines: Vec::new(),
            bytes: 0,
            progress: Imported::default(),
        }
    }
}

impl Export {
    /// Returns the next record, or `None` after the last one. After a transient failure, a client [with retries](Client::with_retries)
    /// resumes after the last record. Any other client resumes there at the next call.
    ///
    /// A [`Record`] has no timestamp. To copy records, use [`Import::copy`] or [`Export::next_with_timestamp`].
    ///
    /// # Errors
    /// - [`Error::BrokenOff`] or [`Error::Transport`] if the response was interrupted.
    /// - [`Error::Refused`] if the server reports a problem.
    /// - [`Error::Unexpected`] if fewer records arrived than the server sent.
    pub async fn next(&mut self) -> Result<Option<Record>, Error> {
        Ok(self.next_with_timestamp().await?.map(|exported| exported.record))
    }

    /// Returns the next record with its timestamp, for [`Import::add`]. Fails like [`Export::next`].
    pub async fn next_with_timestamp(&mut self) -> Result<Option<ExportedRecord>, Error> {
        let mut may_reconnect = true;
        let mut backoff = Backoff::new(self.client.retry_timeout());
        loop {
            let error = match self.read().await {
                Ok(next) => return Ok(next),
                Err(error) => error,
            };
            self.response = None;
            self.lines.restart();
            // The token may have expired during the response. A new request renews it.
            if error.is_token_rejected() && std::mem::take(&mut may_reconnect) {
                continue;
            }
            if !error.is_transient() || !backoff.wait().await {
                return Err(error);
            }
        }
    }

    /// Returns the key of the last returned record, after which another export can resume.
    pub fn last_key(&self) -> Option<&str> {
        self.lines.last_key().or(self.options.start_after.as_deref())
    }

    /// Returns the revision after which the [changes](Client::changes) include every write made during the export. `None` before the first
    /// record.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    async fn read(&mut self) -> Result<Option<ExportedRecord>, Error> {
        loop {
            if let Some(record) = self.lines.next_record(parse_record).map_err(convert)? {
                return Ok(Some(record));
            }
            if self.lines.is_complete() {
                self.response = None;
                return Ok(None);
            }
            match &mut self.response {
                Some(response) => {
                    let chunk = timeout(CHUNK_TIMEOUT, response.chunk()).await.map_err(|_| Error::BrokenOff)?;
                    self.lines.push(&chunk?.ok_or(Error::BrokenOff)?);
                }
                None => self.response = Some(self.open().await?),
            }
        }
    }

    /// Requests the records after the last key.
    async fn open(&mut self) -> Result<Response, Error> {
        let range = [("prefix", self.options.prefix.as_deref()), ("start_after", self.last_key())];
        let request = self.client.request(Method::GET, "export").query(&range);
        let request = request.query(&self.options.read.query()).timeout(EXPORT_TIMEOUT);
        let response = timeout(CHUNK_TIMEOUT, self.client.execute(request)).await;
        let response = check_status(response.map_err(|_| Error::BrokenOff)??).await?;
        if self.revision.is_none() {
            self.revision = Some(response_revision(&response)?);
        }
        Ok(response)
    }
}

fn parse_record(line: &Bytes) -> Option<(String, ExportedRecord)> {
    let mut envelope: Envelope = serde_json::from_slice(line).ok()?;
    let (timestamp, record) = (envelope.timestamp.take(), Record::try_from(envelope).ok()?);
    Some((record.key.clone(), ExportedRecord { record, timestamp }))
}

fn convert(error: ExportError) -> Error {
    let body = match error {
        ExportError::Refused(problem) => return Error::Refused(problem),
        ExportError::Malformed(line, _) => return unexpected(200, &line),
        ExportError::CountMismatch(sent, received) => {
            format!("the export counted {sent} records, but {received} arrived; start a new export")
        }
        ExportError::LineTooLong => error.to_string(),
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
    /// Whether the end line arrived. Members of earlier releases do not report it.
    end_seen: Option<bool>,
}

/// Writes records in atomic requests of up to 500. Records are buffered until a request is full or [`Import::finish`] is called.
///
/// A failed import can be restarted from the beginning. With [`OnConflict::Skip`], records that were already imported stay unchanged.
#[derive(Debug)]
#[must_use = "the last records are written by `finish`"]
pub struct Import {
    client: Client,
    on_conflict: OnConflict,
    /// Buffered lines. `bytes` is their total length.
    lines: Vec<String>,
    bytes: usize,
    progress: Imported,
}

/// A record to import: an [`ExportedRecord`] or an [`Operation::put`]. A plain [`Record`] is written without a timestamp.
#[derive(Clone, Debug)]
pub struct NewRecord(serde_json::Value);

impl From<Record> for NewRecord {
    fn from(record: Record) -> Self {
        // Use base64, because a JSON value may contain line breaks and must be preserved exactly.
        NewRecord(serde_json::json!({
            "key": record.key,
            "kind": record.kind,
            "value_base64": record.value.map(|value| STANDARD.encode(value)),
            "content_type": record.content_type,
            "expires_at": record.expires_at,
            "meta": record.meta,
        }))
    }
}

impl From<ExportedRecord> for NewRecord {
    fn from(ExportedRecord { record, timestamp }: ExportedRecord) -> Self {
        let NewRecord(mut line) = record.into();
        if let (Some(fields), Some(timestamp)) = (line.as_object_mut(), timestamp) {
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
        let NewRecord(line) = record.into();
        let line = format!("{line}\n");
        self.bytes += line.len();
        self.lines.push(line);
        while self.lines.len() >= MAX_IMPORT_RECORDS || self.bytes > MAX_IMPORT_BYTES {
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

    /// Imports the remaining records of an export, with their timestamps. Fails like [`Export::next`] and [`Import::add`]. After a failure,
    /// call it again to continue the copy.
    pub async fn copy(&mut self, export: &mut Export) -> Result<(), Error> {
        while let Some(record) = export.next_with_timestamp().await? {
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

    /// Writes the first lines that fit one request. A line above the size limit gets a request of its own.
    async fn write(&mut self) -> Result<(), Error> {
        let (mut body, mut count) = (String::new(), 0);
        for line in self.lines.iter().take(MAX_IMPORT_RECORDS) {
            if count > 0 && body.len() + line.len() > MAX_IMPORT_BYTES {
                break;
            }
            body.push_str(line);
            count += 1;
        }
        let bytes = body.len();
        // The server rejects a request whose count differs from the number of lines that arrived.
        body.push_str(&format!("{{\"end\":true,\"count\":{count}}}\n"));
        let request = self.client.request(Method::POST, "import");
        let request = request
            .query(&[("on_conflict", self.on_conflict.as_str())])
            .header(CONTENT_TYPE, "application/x-ndjson")
            .body(body);
        let ImportResponse { written, end_seen } = self.client.send(Effect::Write, request).await?.json().await?;
        if end_seen == Some(false) {
            return Err(Error::Unexpected {
                status: 200,
                body: "only a part of the import request arrived; import again".to_owned(),
            });
        }
        self.lines.drain(..count);
        self.bytes -= bytes;
        self.progress = Imported {
            imported: self.progress.imported + written.imported,
            skipped: self.progress.skipped + written.skipped,
            revision: self.progress.revision.max(written.revision),
        };
        Ok(())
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
