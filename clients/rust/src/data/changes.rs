//! The changes of a tenant's records, each once and in order, over broken connections and changing members.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use kvfleet_api::record::Consistency;
use reqwest::Method;
use serde::Deserialize;

use super::{
    client::{Client, accepted},
    error::Error,
    pages::{Record, ScanOptions},
    records::GetOptions,
};

/// How long the server waits for a change, and the way there and back.
const WAIT: Duration = Duration::from_secs(35);
/// Between an attempt and the next one; doubled each time, up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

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
struct Page {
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
    waiting: VecDeque<(Change, Option<u64>)>,
    /// Up to where changes have come; none before the server has told where it is.
    through: Option<u64>,
    /// The next page of records, which come before changes.
    records: Option<ScanOptions>,
    /// Records that were written while they came: up to these revisions, changes are older than what was handed out.
    newer: HashMap<String, u64>,
    newest: u64,
}

impl Client {
    /// Follows the changes of the tenant's records.
    pub fn changes(&self, options: ChangesOptions) -> Changes {
        let ChangesOptions { since, prefix, initial } = options;
        let since = since.filter(|_| !initial);
        let records = initial.then(|| ScanOptions {
            prefix: prefix.clone(),
            ..ScanOptions::default()
        });
        Changes {
            client: self.clone(),
            prefix,
            revision: since,
            waiting: VecDeque::new(),
            through: since,
            records,
            newer: HashMap::new(),
            newest: 0,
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
        let mut pause = FIRST_PAUSE;
        loop {
            if let Some((change, reached)) = self.waiting.pop_front() {
                self.revision = reached;
                return Ok(change);
            }
            match self.fetch().await {
                Ok(()) => pause = FIRST_PAUSE,
                Err(error) if error.ends_a_read_for_now() => {
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(LONGEST_PAUSE);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes one request.
    async fn fetch(&mut self) -> Result<(), Error> {
        if let (Some(begun), Some(scan)) = (self.through, &self.records) {
            return self.fetch_records(begun, scan.clone()).await;
        }
        let mut page = self.ask().await?;
        if self.records.is_some() {
            // The records have these already.
            page.changes.clear();
        }
        self.take(page);
        Ok(())
    }

    fn take(&mut self, Page { changes, revision }: Page) {
        let is_news = |change: &Change| self.newer.get(&change.key).is_none_or(|newer| change.revision > *newer);
        let mut news = changes.into_iter().filter(is_news).peekable();
        let mut waiting = VecDeque::new();
        while let Some(change) = news.next() {
            let reached = if news.peek().is_some() { change.revision } else { revision };
            waiting.push_back((change, self.known(reached)));
        }
        drop(news);
        self.waiting = waiting;
        self.through = Some(revision);
        if self.waiting.is_empty() {
            self.revision = self.known(revision);
        }
        if revision >= self.newest {
            self.newer.clear();
        }
    }

    fn known(&self, revision: u64) -> Option<u64> {
        (self.records.is_none() && revision >= self.newest).then_some(revision)
    }

    async fn fetch_records(&mut self, begun: u64, mut scan: ScanOptions) -> Result<(), Error> {
        // Any member will do that has all changes up to where the feed goes on.
        scan.read = GetOptions {
            consistency: Consistency::Any,
            min_revision: Some(begun),
        };
        let page = self.client.scan(&scan).await?;
        scan.cursor = page.cursor;
        self.records = scan.cursor.is_some().then_some(scan);
        for record in page.items {
            if record.revision > begun {
                self.newer.insert(record.key.clone(), record.revision);
                self.newest = self.newest.max(record.revision);
            }
            self.waiting.push_back((Change::of(record), None));
        }
        let reached = self.known(begun);
        match self.waiting.back_mut() {
            Some((_, last)) => *last = reached,
            None => self.revision = reached,
        }
        Ok(())
    }

    async fn ask(&self) -> Result<Page, Error> {
        let mut query = Vec::new();
        match self.through {
            Some(revision) => query.push(("since", revision.to_string())),
            // Where it is now, at once: what comes while a connection breaks must not be missed.
            None => query.push(("timeout", "0s".to_owned())),
        }
        query.extend(self.prefix.clone().map(|prefix| ("prefix", prefix)));
        let request = self.client.tenants(Method::GET, "changes").query(&query).timeout(WAIT);
        Ok(accepted(self.client.execute(request).await?).await?.json().await?)
    }
}

impl Change {
    /// A record as it is.
    fn of(record: Record) -> Self {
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

    fn page(revision: u64, changes: &[(&str, u64)]) -> Page {
        let change = |(key, revision): &(&str, u64)| Change {
            kind: "put".to_owned(),
            key: (*key).to_owned(),
            revision: *revision,
            time: String::new(),
            item: None,
        };
        let changes = changes.iter().map(change).collect();
        Page { changes, revision }
    }

    #[test]
    fn a_change_that_a_record_already_has_does_not_come_again() {
        let client = Client::new("http://kv.example/api/v1/tenants/acme", "token").unwrap();
        let mut changes = client.changes(ChangesOptions::default());
        // As after records of which `b` was written again, at 11 and at 13, while they came.
        changes.newer.insert("b".to_owned(), 13);
        changes.newest = 13;
        let mut seen = Vec::new();
        for page in [
            page(12, &[("b", 11), ("a", 12)]),
            page(15, &[("b", 13), ("b", 14), ("a", 15)]),
            page(17, &[]),
        ] {
            changes.take(page);
            seen.extend(
                changes
                    .waiting
                    .drain(..)
                    .map(|(change, reached)| (change.key, change.revision, reached)),
            );
        }
        let wanted = [("a", 12, None), ("b", 14, Some(14)), ("a", 15, Some(15))];
        assert_eq!(seen, wanted.map(|(key, revision, reached)| (key.to_owned(), revision, reached)));
        assert_eq!((changes.revision(), changes.through), (Some(17), Some(17)));
    }
}
