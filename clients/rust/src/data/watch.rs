//! Follows one key: its current state, and then its state after every change.

use std::time::Duration;

use kvfleet_api::Code;
use tokio::time::sleep;

use super::{
    changes::{Changes, ChangesOptions},
    client::Client,
    error::Error,
    events::Change,
    options::GetOptions,
    outage::Outage,
    scan::Record,
};

/// Limits the request rate while members keep responding with 410, as they may during a move.
const REREAD_DELAY: Duration = Duration::from_millis(50);

/// The state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyState {
    /// The record, or `None` if the key is absent. Only a collection above 8 MiB lacks its value.
    pub record: Option<Record>,
    /// The record's revision. For an absent key, the revision of its removal, or of the read that did not find it.
    pub revision: u64,
}

/// A watch of one key. It holds a connection from the second call of [`KeyWatch::next`] until it is dropped.
#[derive(Debug)]
pub struct KeyWatch {
    client: Client,
    key: String,
    /// The changes after `last`. `None` if the key must be read first.
    feed: Option<Changes>,
    /// The revision that a lost feed had reached.
    cursor: Option<u64>,
    /// The read after a reconnection, until the feed has caught up with it.
    reread: Option<Read>,
    /// The state that was returned last.
    last: Option<KeyState>,
    outage: Outage,
}

#[derive(Debug)]
struct Read {
    state: KeyState,
    /// The store's revision at the read.
    revision: u64,
}

impl Client {
    /// Watches a key: delivers its current state, and then every change.
    pub fn watch(&self, key: &str) -> KeyWatch {
        KeyWatch {
            client: self.for_own_retries(),
            key: key.to_owned(),
            feed: None,
            cursor: None,
            reread: None,
            last: None,
            outage: Outage::default(),
        }
    }
}

impl KeyWatch {
    /// Sets how long requests may keep failing before [`KeyWatch::next`] returns the error. The default is 30 s.
    #[must_use]
    pub fn with_outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage = Outage::new(timeout);
        self
    }

    /// Returns the current state at the first call. Each later call waits for the next change. Cancel safe: dropping the future loses no
    /// change.
    ///
    /// If the history lacks a change or its value, the watch reads the key again. It then skips the states in between, and returns the
    /// current one if it differs from the last. It also reads the key after each reconnection, because the store may have gone back to an
    /// older state.
    ///
    /// # Errors
    /// The last error after the [outage timeout](KeyWatch::with_outage_timeout), or [`Error::Refused`] if a retry cannot help. Another call
    /// continues the watch.
    pub async fn next(&mut self) -> Result<KeyState, Error> {
        loop {
            let state = match self.step().await {
                Ok(state) => state,
                Err(error) if error.is_retryable() || error.is_transient() => {
                    self.outage.wait(error.of_read()).await?;
                    continue;
                }
                Err(error) => return Err(error.of_read()),
            };

            if let Some(state) = state.filter(|state| self.is_new(state)) {
                self.outage.end();
                self.last = Some(state.clone());
                return Ok(state);
            }
        }
    }

    /// Reads the key, or applies one event.
    async fn step(&mut self) -> Result<Option<KeyState>, Error> {
        let Some(feed) = &mut self.feed else {
            return self.read().await.map(|()| None);
        };
        // If the feed has not led to the state that was read, the store has lost changes.
        if let Some(read) = self.reread.take_if(|read| feed.revision() >= Some(read.revision)) {
            return Ok(Some(read.state));
        }

        match feed.step().await {
            Ok(change) => {
                self.outage.end();
                let Some(change) = change else { return Ok(None) };
                if let Some(read) = self.reread.take_if(|read| change.revision > read.revision)
                    && self.is_new(&read.state)
                {
                    // The state that was read comes first. The next feed delivers this change again.
                    self.cursor = Some(read.revision);
                    self.feed = None;
                    return Ok(Some(read.state));
                }
                let state = self.state_after(change);
                if state.is_none() {
                    self.feed = None;
                }
                Ok(state)
            }
            Err(error) if error.has_code(Code::RevisionCompacted) => {
                self.feed = None;
                sleep(REREAD_DELAY).await;
                Ok(None)
            }
            Err(error) => {
                self.cursor = feed.revision();
                self.feed = None;
                Err(error)
            }
        }
    }

    /// Reads the current state. The feed continues at its cursor, or else starts at the revision of that read: the record's own revision
    /// may have left the history.
    async fn read(&mut self) -> Result<(), Error> {
        let mut read = self.client.get_many(&[&self.key], &GetOptions::default()).await?;
        let options = ChangesOptions {
            since: Some(self.cursor.take().map_or(read.revision, |cursor| cursor.min(read.revision))),
            ..ChangesOptions::default()
        };
        self.feed = Some(self.client.key_changes(&self.key, options));

        let record = read.items.pop();
        let revision = record.as_ref().map_or(read.revision, |record| record.revision);
        self.reread = Some(Read {
            state: KeyState { record, revision },
            revision: read.revision,
        });
        Ok(())
    }

    /// Returns the state after a change, or `None` if only a read can tell.
    fn state_after(&self, change: Change) -> Option<KeyState> {
        let record = match (change.kind.as_str(), change.item) {
            ("delete" | "expire" | "evict", _) => None,
            ("put", Some(record)) if record.value.is_some() => Some(record),
            ("put", Some(mut record)) if record.count.is_none() => {
                // The put changed only the metadata or the expiry.
                record.value = Some(self.last.as_ref()?.record.as_ref()?.value.clone()?);
                Some(record)
            }
            _ => return None,
        };
        let revision = change.revision;
        Some(KeyState { record, revision })
    }

    /// Whether a state differs from the last. An `expire` does not, if a read has already found the key absent. A store that has gone
    /// back to an older state uses its revisions again, so the value is compared too.
    fn is_new(&self, state: &KeyState) -> bool {
        let written = |state: &KeyState| state.record.as_ref().map(|record| (record.revision, record.value.clone()));
        self.last.as_ref().is_none_or(|last| written(last) != written(state))
    }
}
