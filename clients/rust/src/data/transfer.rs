//! All records of a tenant, one after the other, and records back into one. However many there are, both need the memory of a few.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use kvfleet_api::Problem;
use reqwest::{Method, Response, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::{
    client::{Client, Effect, MAX_BACKOFF, MIN_BACKOFF, check_status},
    error::Error,
    headers::response_revision,
    operation::Operation,
    records::GetOptions,
    scan::{Envelope, Record},
};

/// An export as a whole takes as long as it takes; its next part comes within this time, or it is asked for again.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// What the server writes at once: a request of no more is done whole or not at all.
const MAX_IMPORT_RECORDS: usize = 500;
/// Keeps a request, with its last line, within 1 MiB: one step of the server, and the default body limit of nginx.
const MAX_IMPORT_BYTES: usize = (1 << 20) - 64;

/// Which records an export has; the default: all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// Only keys that begin so.
    pub prefix: Option<String>,
    /// From behind this key on: where an earlier export had come ([`Export::last_key`]).
    pub start_after: Option<String>,
    /// How fresh.
    pub read: GetOptions,
}

/// Records in the order of their keys.
#[derive(Debug)]
pub struct Export {
    client: Client,
    options: ExportOptions,
    revision: Option<u64>,
    /// None before the first record, and after a failure.
    response: Option<Response>,
    /// What has come and was not handed out; before `searched` there is no end of a line.
    buffer: BytesMut,
    searched: usize,
    is_finished: bool,
    /// Records of the current response, to compare with the count in its last line.
    received: u64,
    /// The count of a last line that differed from `received`. Resuming after the last key would leave a gap.
    mismatch: Option<u64>,
}

/// A record with everything that a copy of it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportedRecord {
    /// The record.
    pub record: Record,
    /// The timestamp that decides between late writes, RFC 3339; none if the record was never written with one.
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
    /// Reads all records, or those below a prefix. What is written meanwhile may or may not be among them: [`Export::revision`].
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

    /// Writes records: those of an export, or others.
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
    /// The next record; none behind the last one. After a failure that passes, a client that is [repeating](Client::repeating) goes on behind
    /// the last record, and so does any client whose caller asks again.
    ///
    /// A [`Record`] has no timestamp. To copy records, use [`Import::copy`] or [`Export::next_with_timestamp`].
    ///
    /// # Errors
    /// [`Error::BrokenOff`] and [`Error::Transport`] when the rest did not come; [`Error::Refused`] with the server's problem;
    /// [`Error::Unexpected`] when fewer records came than the server sent.
    pub async fn next(&mut self) -> Result<Option<Record>, Error> {
        Ok(self.next_with_timestamp().await?.map(|exported| exported.record))
    }

    /// Returns the next record with its timestamp, for [`Import::add`].
    ///
    /// # Errors
    /// As [`Export::next`].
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
            // The token may have expired during the response. A new request reads the token file again.
            if matches!(&error, Error::Refused(problem) if problem.status == 401) && std::mem::take(&mut may_reconnect) {
                continue;
            }
            if !error.is_transient() || backoff >= deadline.saturating_duration_since(Instant::now()) {
                return Err(error);
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// The key of the last record that was handed out: where another export would go on.
    pub fn last_key(&self) -> Option<&str> {
        self.options.start_after.as_deref()
    }

    /// After this revision, [changes](Client::changes) have all that was written during the export. None before the first record.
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

/// What an import does about a key that is there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnConflict {
    /// The new record takes its place.
    #[default]
    Overwrite,
    /// It stays, and the new record is left out.
    Skip,
    /// The import fails there.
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

/// What has become of the records of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// Those that were written.
    pub imported: u64,
    /// Those that were left out: their keys were there, or their time was over.
    pub skipped: u64,
    /// The last revision that was taken.
    #[serde(default)]
    pub revision: Option<u64>,
}

#[derive(Deserialize)]
struct ImportResponse {
    #[serde(flatten)]
    written: Imported,
    /// Whether the last line arrived. Members of earlier releases do not say.
    end_seen: Option<bool>,
}

/// Writes records, up to 500 in one request: all of them or none. Nothing is written before that many have come, or [`Import::finish`].
///
/// An import that has failed can be made again from its beginning: with [`OnConflict::Skip`], what is in stays as it is.
#[derive(Debug)]
#[must_use = "the last records are written by `finish`"]
pub struct Import {
    client: Client,
    on_conflict: OnConflict,
    /// Lines that wait to be written, and the sum of their lengths.
    lines: Vec<String>,
    bytes: usize,
    progress: Imported,
}

/// A record on its way into an import: an [`ExportedRecord`], or [`Operation::put`]. A plain [`Record`] is written without a timestamp.
#[derive(Clone, Debug)]
pub struct NewRecord(serde_json::Value);

impl From<Record> for NewRecord {
    fn from(record: Record) -> Self {
        // In base64, because JSON may have line breaks, and is to stay as it is.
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
        // The server refuses any other.
        if line.get("op").is_some_and(|op| op == "put")
            && let Some(fields) = line.as_object_mut()
        {
            fields.remove("op");
        }
        NewRecord(line)
    }
}

impl Import {
    /// Takes a record, and writes those that have come when they are many. After a failure they wait still, and are tried again with the next.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem, which names a record by its place in the request: `key-exists`, `invalid-body`,
    /// `storage-quota-exceeded`.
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

    /// Takes all of these records, as they come.
    ///
    /// # Errors
    /// As [`Import::add`].
    pub async fn add_all<R: Into<NewRecord>>(&mut self, records: impl IntoIterator<Item = R>) -> Result<(), Error> {
        for record in records {
            self.add(record).await?;
        }
        Ok(())
    }

    /// Takes the remaining records of an export, with their timestamps. After a failure, the same call continues the copy.
    ///
    /// # Errors
    /// As [`Export::next`] and [`Import::add`].
    pub async fn copy(&mut self, export: &mut Export) -> Result<(), Error> {
        while let Some(record) = export.next_with_timestamp().await? {
            self.add(record).await?;
        }
        Ok(())
    }

    /// What has been written so far.
    pub fn progress(&self) -> Imported {
        self.progress
    }

    /// Writes the last records.
    ///
    /// # Errors
    /// As [`Import::add`].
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
        // The server refuses a request whose count differs from the lines that arrived.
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

    /// Gives each connection the next of these bodies, all of which say to be longer than they are; the queries that came.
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
