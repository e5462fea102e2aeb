//! Change feed of a tenant. Delivers each change once and in order, across reconnects and member changes.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use kvfleet_api::record::Consistency;

use super::{
    client::Client,
    error::Error,
    events::{Change, Event, Events},
    options::GetOptions,
    outage::Outage,
    scan::{Record, ScanOptions},
};

/// Options of a change feed. The default follows all future changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangesOptions {
    /// Start after this revision.
    pub since: Option<u64>,
    /// Only changes of keys with this prefix.
    pub prefix: Option<String>,
    /// First deliver a `put` for every current record, in key order. `since` is then ignored. For a local copy, use [`Client::mirror`].
    pub initial: bool,
}

/// A change feed. It holds a connection from the first call of [`Changes::next`] until it is dropped.
#[derive(Debug)]
pub struct Changes {
    client: Client,
    prefix: Option<String>,
    key: Option<String>,
    events: Option<Events>,
    /// The revision up to which changes have been read. `None` until the server has reported its current revision.
    cursor: Option<u64>,
    /// The last `expire`. A stream that resumes between it and the `put` that caused it sends it again.
    expired: Option<(String, u64)>,
    /// Options for the next page of the initial records, which precede the changes.
    initial_scan: Option<ScanOptions>,
    /// Initial records that are not returned yet.
    records: VecDeque<Record>,
    /// Revisions of the records that were written during the initial scan. Changes up to them are already covered by the scan.
    scanned: HashMap<String, u64>,
    max_scanned: u64,
}

impl Client {
    /// Follows the changes of the tenant's records.
    pub fn changes(&self, options: ChangesOptions) -> Changes {
        let ChangesOptions { since, prefix, initial } = options;
        let initial_scan = initial.then(|| ScanOptions {
            prefix: prefix.clone(),
            ..ScanOptions::default()
        });
        Changes {
            client: self.for_own_retries(),
            prefix,
            key: None,
            events: None,
            cursor: since.filter(|_| !initial),
            expired: None,
            initial_scan,
            records: VecDeque::new(),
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
        let has_all_records = self.initial_scan.is_none() && self.records.is_empty();
        self.cursor.filter(|cursor| has_all_records && *cursor >= self.max_scanned)
    }

    /// Waits for the next change, without a time limit. Retries after a broken or silent connection and while the server is unavailable,
    /// and resumes with a renewed token after a 401. Cancel safe: dropping the future loses no change.
    ///
    /// # Errors
    /// [`Error::Refused`] if a retry cannot help, such as `revision-compacted` if the history no longer has the changes.
    pub async fn next(&mut self) -> Result<Change, Error> {
        let mut outage = Outage::new(Duration::MAX);
        loop {
            match self.step().await {
                Ok(Some(change)) => return Ok(change),
                Ok(None) => outage.end(),
                Err(error) if error.is_transient() => outage.wait(error).await?,
                Err(error) => return Err(error.of_read()),
            }
        }
    }

    /// Returns an initial record, fetches a page of them, or reads one event. It does not retry.
    pub(super) async fn step(&mut self) -> Result<Option<Change>, Error> {
        if let Some(record) = self.records.pop_front() {
            return Ok(Some(put_of(record)));
        }
        if let (Some(start), Some(scan)) = (self.cursor, &self.initial_scan) {
            // The stream has reported the revision that the scan starts at. It would only be idle during the scan.
            self.events = None;
            return self.fetch_records(start, scan.clone()).await.map(|()| None);
        }

        let query = [
            ("since", self.cursor.map(|revision| revision.to_string())),
            ("prefix", self.prefix.clone()),
            ("key", self.key.clone()),
        ];
        let events = match &mut self.events {
            Some(events) => events,
            closed => closed.insert(Events::open(&self.client, &query).await?),
        };
        let event = events.next().await.inspect_err(|_| self.events = None)?;
        Ok(self.advance(event))
    }

    /// Moves the cursor past an event. Returns its change, unless the caller already has it.
    fn advance(&mut self, event: Event) -> Option<Change> {
        let change = match event {
            Event::Bookmark { revision, .. } => {
                self.cursor = self.cursor.max(Some(revision));
                return None;
            }
            Event::Change(change) => *change,
        };
        self.cursor = self.cursor.max(Some(change.revision));

        let is_scanned = self.scanned.get(&change.key).is_some_and(|scanned| change.revision <= *scanned);
        if change.revision > self.max_scanned {
            self.scanned = HashMap::new();
        }
        let expired = (change.kind == "expire").then(|| (change.key.clone(), change.revision));
        let is_repeated = expired.is_some() && expired == self.expired;
        self.expired = expired;
        (!is_scanned && !is_repeated).then_some(change)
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

        for record in records.iter().filter(|record| record.revision > start) {
            self.scanned.insert(record.key.clone(), record.revision);
            self.max_scanned = self.max_scanned.max(record.revision);
        }
        self.records = records.into();
        Ok(())
    }
}

/// Represents a current record as a `put`.
fn put_of(record: Record) -> Change {
    Change {
        kind: "put".to_owned(),
        key: record.key.clone(),
        revision: record.revision,
        time: record.updated_at.clone(),
        value_omitted: record.value.is_none(),
        item: Some(record),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_that_the_caller_already_has_are_skipped() {
        let client = Client::new("http://kv.example/api/v1/tenants/acme", "token").unwrap();
        let mut changes = client.changes(ChangesOptions::default());
        // Simulate an initial scan during which `b` was rewritten at revisions 11 and 13.
        changes.scanned.insert("b".to_owned(), 13);
        changes.max_scanned = 13;
        for (kind, key, revision, is_returned, resume) in [
            ("put", "b", 11, false, None),
            ("put", "a", 12, true, None),
            ("put", "b", 13, false, Some(13)),
            ("put", "b", 14, true, Some(14)),
            ("expire", "a", 14, true, Some(14)),
            ("expire", "a", 14, false, Some(14)),
            ("put", "a", 15, true, Some(15)),
        ] {
            let change = serde_json::from_value(json!({"type": kind, "key": key, "revision": revision, "time": ""})).unwrap();
            let returned = changes.advance(Event::Change(change));
            assert_eq!((returned.is_some(), changes.revision()), (is_returned, resume), "{kind} {revision}");
        }
    }
}
