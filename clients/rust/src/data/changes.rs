//! Change feed of a tenant. Delivers each change once and in order, across reconnects and member changes.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use kvfleet_api::record::Consistency;
use reqwest::Method;
use serde::Deserialize;

use super::{
    backoff::Backoff,
    client::Client,
    error::{Error, check_status},
    options::GetOptions,
    scan::{Record, ScanOptions},
};

/// The server's long-poll timeout plus a margin for the round trip.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(35);

/// Options of a change feed. The default follows all future changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangesOptions {
    /// Start after this revision.
    pub since: Option<u64>,
    /// Only changes of keys with this prefix.
    pub prefix: Option<String>,
    /// First deliver a `put` for every current record, in key order. `since` is then ignored.
    pub initial: bool,
}

/// A change of one record.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Change {
    /// `put`, `delete`, `expire` or, in a cache, `evict`. Later servers may add more kinds.
    #[serde(rename = "type")]
    pub kind: String,
    /// The record's key.
    pub key: String,
    /// The revision of the change.
    pub revision: u64,
    /// The time of the change in RFC 3339.
    pub time: String,
    /// For a `put`, the record as it was written. The value is missing if the put left a large value unchanged and that value has been
    /// replaced since. It is then the same as in the previous put.
    #[serde(default)]
    pub item: Option<Record>,
}

#[derive(Deserialize)]
struct ChangesPage {
    changes: Vec<Change>,
    revision: u64,
}

/// How long a poll waits for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollWait {
    Long,
    None,
}

/// A change feed. It holds a connection only while a caller waits for the next change.
#[derive(Debug)]
pub struct Changes {
    client: Client,
    prefix: Option<String>,
    key: Option<String>,
    /// All changes up to this revision have been returned.
    revision: Option<u64>,
    /// Changes not returned yet, each with the revision to resume from after it.
    pending: VecDeque<(Change, Option<u64>)>,
    /// The revision up to which changes have been fetched. `None` until the server has reported its current revision.
    fetched: Option<u64>,
    /// Options for the next page of the initial records, which precede the changes.
    initial_scan: Option<ScanOptions>,
    /// Revisions of the records that were written during the initial scan. Changes up to them are already covered by the scan.
    scanned: HashMap<String, u64>,
    max_scanned: u64,
}

impl Client {
    /// Follows the changes of the tenant's records.
    pub fn changes(&self, options: ChangesOptions) -> Changes {
        let ChangesOptions { since, prefix, initial } = options;
        let since = if initial { None } else { since };
        let initial_scan = initial.then(|| ScanOptions {
            prefix: prefix.clone(),
            ..ScanOptions::default()
        });
        Changes {
            client: self.clone(),
            prefix,
            key: None,
            revision: since,
            pending: VecDeque::new(),
            fetched: since,
            initial_scan,
            scanned: HashMap::new(),
            max_scanned: 0,
        }
    }

    /// Follows the changes of exactly one key, and ignores `options.prefix`. [`Client::watch`] also recovers from a gap in the history.
    pub fn key_changes(&self, key: &str, options: ChangesOptions) -> Changes {
        Changes {
            prefix: None,
            key: Some(key.to_owned()),
            ..self.changes(options)
        }
    }
}

impl Changes {
    /// Returns the revision to resume from, later or on another member. `None` before the first response, and with `initial` until all
    /// records have been returned.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Waits for the next change, without a time limit. Retries after a broken connection and while the server is unavailable, and
    /// resumes with a renewed token after a 401. Cancel safe: dropping the future loses no change.
    ///
    /// # Errors
    /// [`Error::Refused`] if a retry cannot help, such as `revision-compacted` if the history no longer has the changes.
    pub async fn next(&mut self) -> Result<Change, Error> {
        let mut backoff = Backoff::new(Duration::MAX);
        loop {
            if let Some(change) = self.pop() {
                return Ok(change);
            }
            let token = self.client.token.current();
            match self.fetch(PollWait::Long).await {
                Ok(()) => backoff = Backoff::new(Duration::MAX),
                Err(error) if self.client.can_resume(&error, &token) => {
                    backoff.wait().await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the next change that has already been fetched.
    pub(super) fn pop(&mut self) -> Option<Change> {
        let (change, resume) = self.pending.pop_front()?;
        self.revision = resume;
        Some(change)
    }

    /// Fetches the next page, without retries. All earlier changes must have been popped.
    pub(super) async fn fetch(&mut self, wait: PollWait) -> Result<(), Error> {
        if let (Some(start), Some(scan)) = (self.fetched, &self.initial_scan) {
            return self.fetch_records(start, scan.clone()).await;
        }

        let mut page = self.poll(wait).await?;
        if self.initial_scan.is_some() {
            // The initial scan covers these changes.
            page.changes.clear();
        }
        self.enqueue(page);
        Ok(())
    }

    fn enqueue(&mut self, ChangesPage { changes, revision }: ChangesPage) {
        let is_new = |change: &Change| self.scanned.get(&change.key).is_none_or(|scanned| change.revision > *scanned);
        let mut unseen = changes.into_iter().filter(is_new).peekable();
        let mut pending = VecDeque::new();
        while let Some(change) = unseen.next() {
            let resume = if unseen.peek().is_some() { change.revision } else { revision };
            pending.push_back((change, self.resume_point(resume)));
        }
        drop(unseen);
        self.pending = pending;
        self.fetched = Some(revision);
        if self.pending.is_empty() {
            self.revision = self.resume_point(revision);
        }
        if revision >= self.max_scanned {
            self.scanned.clear();
        }
    }

    fn resume_point(&self, revision: u64) -> Option<u64> {
        (self.initial_scan.is_none() && revision >= self.max_scanned).then_some(revision)
    }

    async fn fetch_records(&mut self, start: u64, mut scan: ScanOptions) -> Result<(), Error> {
        // Any member can serve the scan once it has applied the revision at which the feed starts.
        scan.read = GetOptions {
            consistency: Consistency::Any,
            min_revision: Some(start),
        };
        let (records, cursor) = match &self.key {
            Some(key) => (self.client.get_many(&[key], &scan.read).await?.items, None),
            None => self.client.scan(&scan).await.map(|page| (page.items, page.cursor))?,
        };
        scan.cursor = cursor;
        self.initial_scan = scan.cursor.is_some().then_some(scan);
        for record in records {
            if record.revision > start {
                self.scanned.insert(record.key.clone(), record.revision);
                self.max_scanned = self.max_scanned.max(record.revision);
            }
            self.pending.push_back((Change::from_record(record), None));
        }
        let resume = self.resume_point(start);
        match self.pending.back_mut() {
            Some((_, last)) => *last = resume,
            None => self.revision = resume,
        }
        Ok(())
    }

    async fn poll(&self, wait: PollWait) -> Result<ChangesPage, Error> {
        let mut query = Vec::from_iter(self.fetched.map(|revision| ("since", revision.to_string())));
        // The first poll gets the current revision without waiting, so that no change is missed if a long poll breaks.
        if self.fetched.is_none() || wait == PollWait::None {
            query.push(("timeout", "0s".to_owned()));
        }
        query.extend(self.prefix.clone().map(|prefix| ("prefix", prefix)));
        query.extend(self.key.clone().map(|key| ("key", key)));

        let request = self.client.request(Method::GET, "changes").query(&query).timeout(POLL_TIMEOUT);
        Ok(check_status(self.client.execute(request).await?).await?.json().await?)
    }
}

impl Change {
    /// Represents a current record as a `put`.
    fn from_record(record: Record) -> Self {
        Change {
            kind: "put".to_owned(),
            key: record.key.clone(),
            revision: record.revision,
            time: record.updated_at.clone(),
            item: Some(record),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(revision: u64, changes: &[(&str, u64)]) -> ChangesPage {
        let change = |(key, revision): &(&str, u64)| Change {
            kind: "put".to_owned(),
            key: (*key).to_owned(),
            revision: *revision,
            time: String::new(),
            item: None,
        };
        let changes = changes.iter().map(change).collect();
        ChangesPage { changes, revision }
    }

    #[test]
    fn changes_covered_by_initial_scan_are_skipped() {
        let client = Client::new("http://kv.example/api/v1/tenants/acme", "token").unwrap();
        let mut changes = client.changes(ChangesOptions::default());
        // Simulate an initial scan during which `b` was rewritten at revisions 11 and 13.
        changes.scanned.insert("b".to_owned(), 13);
        changes.max_scanned = 13;
        let mut actual = Vec::new();
        for page in [
            page(12, &[("b", 11), ("a", 12)]),
            page(15, &[("b", 13), ("b", 14), ("a", 15)]),
            page(17, &[]),
        ] {
            changes.enqueue(page);
            actual.extend(
                changes
                    .pending
                    .drain(..)
                    .map(|(change, resume)| (change.key, change.revision, resume)),
            );
        }
        let expected = [("a", 12, None), ("b", 14, Some(14)), ("a", 15, Some(15))];
        assert_eq!(actual, expected.map(|(key, revision, resume)| (key.to_owned(), revision, resume)));
        assert_eq!((changes.revision(), changes.fetched), (Some(17), Some(17)));
    }
}
