//! The changes of a tenant's records, each once and in order, over broken connections and changing members.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use kvfleet_api::record::Consistency;
use reqwest::Method;
use serde::Deserialize;

use super::{
    client::{Client, check_status},
    error::Error,
    records::GetOptions,
    scan::{Record, ScanOptions},
};

/// How long the server waits for a change, and the way there and back.
const POLL_TIMEOUT: Duration = Duration::from_secs(35);
/// Between an attempt and the next one; doubled each time, up to the longest.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Which changes; the default: all from now on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangesOptions {
    /// Those after this revision.
    pub since: Option<u64>,
    /// Only of keys that begin so.
    pub prefix: Option<String>,
    /// First a `put` for each record as it is, in the order of their keys. `since` has no part in it then.
    pub initial: bool,
}

/// What happened to a record.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Change {
    /// `put`, `delete`, `expire` or, in a cache, `evict`; later servers may have more.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its key.
    pub key: String,
    /// The revision that the change took.
    pub revision: u64,
    /// When it happened, RFC 3339.
    pub time: String,
    /// Of a put: the record as it was written. Its value is missing where the put left a large one as it was, and another has taken its place
    /// since: then it is that of the put before.
    #[serde(default)]
    pub item: Option<Record>,
}

#[derive(Deserialize)]
struct ChangesPage {
    changes: Vec<Change>,
    revision: u64,
}

/// Follows changes. It holds no connection while no caller waits for the next one.
#[derive(Debug)]
pub struct Changes {
    client: Client,
    prefix: Option<String>,
    /// All changes up to it were handed out.
    revision: Option<u64>,
    /// Not handed out yet, each with the revision that is reached then.
    pending: VecDeque<(Change, Option<u64>)>,
    /// Up to where changes have come; none before the server has told where it is.
    fetched: Option<u64>,
    /// The next page of records, which come before changes.
    initial_scan: Option<ScanOptions>,
    /// Records that were written while they came: up to these revisions, changes are older than what was handed out.
    scanned: HashMap<String, u64>,
    max_scanned: u64,
}

impl Client {
    /// Follows the changes of the tenant's records.
    pub fn changes(&self, options: ChangesOptions) -> Changes {
        let ChangesOptions { since, prefix, initial } = options;
        let since = since.filter(|_| !initial);
        let initial_scan = initial.then(|| ScanOptions {
            prefix: prefix.clone(),
            ..ScanOptions::default()
        });
        Changes {
            client: self.clone(),
            prefix,
            revision: since,
            pending: VecDeque::new(),
            fetched: since,
            initial_scan,
            scanned: HashMap::new(),
            max_scanned: 0,
        }
    }
}

impl Changes {
    /// After which revision the next change lies: to go on from later, or at another member. None before the first answer, and with `initial`
    /// until all records have come.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// The next change. Waits for it, however long, and asks again after a broken connection and while the server cannot answer. It may be
    /// dropped at any moment, and loses nothing.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not help to ask again: `revision-compacted` when the changes are no longer kept.
    pub async fn next(&mut self) -> Result<Change, Error> {
        let mut backoff = MIN_BACKOFF;
        loop {
            if let Some((change, resume)) = self.pending.pop_front() {
                self.revision = resume;
                return Ok(change);
            }
            match self.fetch().await {
                Ok(()) => backoff = MIN_BACKOFF,
                Err(error) if error.is_transient() => {
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes one request.
    async fn fetch(&mut self) -> Result<(), Error> {
        if let (Some(start), Some(scan)) = (self.fetched, &self.initial_scan) {
            return self.fetch_records(start, scan.clone()).await;
        }
        let mut page = self.poll().await?;
        if self.initial_scan.is_some() {
            // The records have these already.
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
        // Any member will do that has all changes up to where the feed goes on.
        scan.read = GetOptions {
            consistency: Consistency::Any,
            min_revision: Some(start),
        };
        let page = self.client.scan(&scan).await?;
        scan.cursor = page.cursor;
        self.initial_scan = scan.cursor.is_some().then_some(scan);
        for record in page.items {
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

    async fn poll(&self) -> Result<ChangesPage, Error> {
        let mut query = Vec::new();
        match self.fetched {
            Some(revision) => query.push(("since", revision.to_string())),
            // Where it is now, at once: what comes while a connection breaks must not be missed.
            None => query.push(("timeout", "0s".to_owned())),
        }
        query.extend(self.prefix.clone().map(|prefix| ("prefix", prefix)));
        let request = self.client.request(Method::GET, "changes").query(&query).timeout(POLL_TIMEOUT);
        Ok(check_status(self.client.execute(request).await?).await?.json().await?)
    }
}

impl Change {
    /// A record as it is.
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
        // As after records of which `b` was written again, at 11 and at 13, while they came.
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
