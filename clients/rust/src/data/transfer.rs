//! Streaming export and import of a tenant's records. Memory use does not depend on the number of records.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use kvfleet_api::Problem;
use reqwest::{Method, Response, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::{
    client::{Client, Effect, MAX_BACKOFF, MIN_BACKOFF},
    error::{Error, check_status},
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
    /// Received bytes that are not parsed yet. The first `searched` bytes contain no newline.
    buffer: BytesMut,
    searched: usize,
    is_finished: bool,
    /// Records of the current response, to compare with the count in its last line.
    received: u64,
    /// The count of an end line that differed from `received`. The error is permanent, because resuming after the last key would leave a
    /// gap.
    mismatch: Option<u64>,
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

/// The last line of an export.
#[derive(Deserialize)]
struct EndLine {
    end: bool,
    count: Option<u64>,
    problem: Option<Box<Problem>>,
}

impl Client {
    /// Exports all records, or those with a prefix. Concurrent writes may or may not be included; see [`Export::revision`].
    pub fn export_records(&self, options: ExportOptions) -> Export {
        Export {
            client: self.clone(),
            options,
            revision: None,
            response: None,
            buffer: BytesMut::new(),
            searched: 0,
            is_finished: false,
            received: 0,
            mismatch: None,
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
        let deadline = Instant::now() + self.client.retry_timeout();
        let mut backoff = MIN_BACKOFF;
        loop {
            let error = match self.read().await {
                Ok(next) => return Ok(next),
                Err(error) => error,
            };
            self.response = None;
            self.buffer.clear();
            self.searched = 0;
            // The token may have expired during the response. A new request renews it.
            if error.is_token_rejected() && std::mem::take(&mut may_reconnect) {
                continue;
            }
            if !error.is_transient() || backoff >= deadline.saturating_duration_since(Instant::now()) {
                return Err(error);
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Returns the key of the last returned record, after which another export can resume.
    pub fn last_key(&self) -> Option<&str> {
        self.options.start_after.as_deref()
    }

    /// Returns the revision after which the [changes](Client::changes) include every write made during the export. `None` before the first
    /// record.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    async fn read(&mut self) -> Result<Option<ExportedRecord>, Error> {
        self.check_count()?;
        while !self.is_finished {
            if let Some(line) = self.next_line() {
                return self.parse_line(&line);
            }
            let response = match &mut self.response {
                Some(response) => response,
                none => {
                    let response = open_export(&self.client, &self.options).await?;
                    if self.revision.is_none() {
                        self.revision = Some(response_revision(&response)?);
                    }
                    self.received = 0;
                    none.insert(response)
                }
            };
            match timeout(CHUNK_TIMEOUT, response.chunk()).await {
                Ok(chunk) => self.buffer.extend_from_slice(&chunk?.ok_or(Error::BrokenOff)?),
                Err(_) => return Err(Error::BrokenOff),
            }
        }
        Ok(None)
    }

    fn next_line(&mut self) -> Option<Bytes> {
        let rest = self.buffer.get(self.searched..).unwrap_or_default();
        let Some(index) = rest.iter().position(|byte| *byte == b'\n') else {
            self.searched = self.buffer.len();
            return None;
        };
        let line = self.buffer.split_to(self.searched + index + 1);
        self.searched = 0;
        Some(line.freeze())
    }

    fn check_count(&self) -> Result<(), Error> {
        let Some(count) = self.mismatch else { return Ok(()) };
        let received = self.received;
        Err(Error::Unexpected {
            status: 200,
            body: format!("the export counted {count} records, but {received} arrived; start a new export"),
        })
    }

    fn parse_line(&mut self, line: &[u8]) -> Result<Option<ExportedRecord>, Error> {
        if let Ok(mut envelope) = serde_json::from_slice::<Envelope>(line)
            && let (timestamp, Ok(record)) = (envelope.timestamp.take(), Record::try_from(envelope))
        {
            self.options.start_after = Some(record.key.clone());
            self.received += 1;
            return Ok(Some(ExportedRecord { record, timestamp }));
        }
        match serde_json::from_slice(line) {
            Ok(EndLine {
                end: true,
                count: Some(count),
                ..
            }) => {
                self.mismatch = Some(count).filter(|count| *count != self.received);
                self.check_count()?;
                self.is_finished = true;
                self.response = None;
                Ok(None)
            }
            Ok(EndLine {
                problem: Some(problem), ..
            }) => Err(Error::Refused(problem)),
            Ok(_) | Err(_) => Err(Error::Unexpected {
                status: 200,
                body: String::from_utf8_lossy(line).chars().take(200).collect(),
            }),
        }
    }
}

async fn open_export(client: &Client, options: &ExportOptions) -> Result<Response, Error> {
    let strings = [("prefix", &options.prefix), ("start_after", &options.start_after)];
    let strings = strings.into_iter().filter_map(|(name, text)| Some((name, text.clone()?)));
    let query: Vec<_> = strings.chain(options.read.query()).collect();
    let request = client.request(Method::GET, "export").query(&query).timeout(EXPORT_TIMEOUT);
    let response = timeout(CHUNK_TIMEOUT, client.execute(request))
        .await
        .map_err(|_| Error::BrokenOff)?;
    check_status(response?).await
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
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    fn line(key: &str) -> String {
        format!(r#"{{"key":"{key}","kind":"string","value":"x","revision":2,"create_revision":1,"created_at":"","updated_at":""}}"#) + "\n"
    }

    /// Starts a server that sends one of `bodies` per connection, each shorter than its `Content-Length`. The task returns the received
    /// queries.
    async fn truncating_server(bodies: Vec<String>) -> (Client, tokio::task::JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serve = async move {
            let mut queries = Vec::new();
            for body in bodies {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(connection.read_u8().await.unwrap());
                }
                let head = String::from_utf8(head).unwrap();
                queries.push(head.split(' ').nth(1).unwrap().rsplit('/').next().unwrap().to_owned());
                let response = format!(
                    "HTTP/1.1 200 OK\r\nkv-revision: {}\r\ncontent-length: 9999\r\n\r\n{body}",
                    queries.len()
                );
                connection.write_all(response.as_bytes()).await.unwrap();
            }
            queries
        };
        let client = Client::new(&format!("http://{address}/api/v1/tenants/acme"), "t").unwrap();
        (client, tokio::spawn(serve))
    }

    #[tokio::test]
    async fn export_resumes_after_interruption() {
        let last = "{\"end\":true,\"count\":1,\"revision\":3}\n";
        let half = &line("c")[..20];
        let (client, queries) = truncating_server(vec![line("a") + &line("b") + half, String::new(), line("c") + last]).await;
        let mut export = client
            .with_retries(Duration::from_secs(20))
            .export_records(ExportOptions::default());
        for key in ["a", "b", "c"] {
            let record = export.next().await.unwrap().unwrap();
            assert_eq!(
                (record.key.as_str(), export.last_key(), export.revision()),
                (key, Some(key), Some(1))
            );
        }
        assert_eq!(export.next().await.unwrap(), None);
        assert_eq!(export.next().await.unwrap(), None);
        assert_eq!(queries.await.unwrap(), ["export", "export?start_after=b", "export?start_after=b"]);
    }

    #[tokio::test]
    async fn export_without_retries_resumes_on_next_call() {
        let (client, _queries) = truncating_server(vec![line("a"), line("b")]).await;
        let mut export = client.export_records(ExportOptions::default());
        assert_eq!(export.next().await.unwrap().unwrap().key, "a");
        assert!(export.next().await.unwrap_err().is_retryable());
        assert_eq!(export.next().await.unwrap().unwrap().key, "b");
    }

    #[test]
    fn import_line_preserves_record() {
        let record: Record = serde_json::from_str(&line("a")).unwrap();
        let NewRecord(json) = record.into();
        assert_eq!(
            (&json["key"], &json["value_base64"], &json["kind"]),
            (&"a".into(), &"eA==".into(), &"string".into())
        );
        let NewRecord(json) = Operation::put("a", "x").into();
        assert_eq!(json, serde_json::json!({"key": "a", "value": "x"}));
    }
}
