//! A local copy of the records under a prefix, which shows only states that the store has had.

mod snapshot;

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::{sync::watch, time::Instant};

pub use self::snapshot::Snapshot;
use super::{
    client::Client,
    error::{Error, unexpected},
    events::{Event, Events},
    outage::Outage,
    scan::ScanOptions,
};

const MEMBER_TOO_OLD: &str = "the member does not mark whole states, which a mirror needs; upgrade it to release 0.8.0 or later";

/// A local copy of a prefix. A background task keeps it current until the mirror and its clones are dropped.
#[derive(Clone, Debug)]
pub struct Mirror(watch::Receiver<Published>);

#[derive(Debug)]
struct Published {
    snapshot: Snapshot,
    confirmed_at: Instant,
    /// The refusal that keeps the mirror from following the store.
    refusal: Option<Arc<Error>>,
}

impl Client {
    /// Copies the records under `prefix` into memory, and keeps the copy current. Returns once the copy is complete.
    ///
    /// After a lost connection or a gap in the history, the mirror loads the prefix again, and serves its last state meanwhile.
    ///
    /// # Errors
    /// The last error after 30 s of failed requests, or [`Error::Refused`] if a retry cannot help.
    pub async fn mirror(&self, prefix: &str) -> Result<Mirror, Error> {
        let mut follower = Follower {
            client: self.for_own_retries(),
            prefix: prefix.to_owned(),
            stream: None,
        };
        let mut outage = Outage::default();
        let snapshot = loop {
            match Box::pin(follower.next_state()).await {
                Ok(snapshot) => break snapshot,
                Err(error) if is_temporary(&error) => outage.wait(error.of_read()).await?,
                Err(error) => return Err(error.of_read()),
            }
        };

        let (sender, receiver) = watch::channel(Published {
            snapshot,
            confirmed_at: Instant::now(),
            refusal: None,
        });
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = Box::pin(follower.publish(&sender)) => {}
            }
        });
        Ok(Mirror(receiver))
    }
}

impl Mirror {
    /// Returns the latest state, without waiting.
    pub fn latest(&self) -> Snapshot {
        self.0.borrow().snapshot.clone()
    }

    /// Waits until the records have changed since the last call, or since the first state, and returns the latest state. A slow caller
    /// skips states. Cancel safe.
    ///
    /// # Errors
    /// A refusal such as `token-invalid`, once. The mirror keeps trying, and another call waits until it has recovered.
    pub async fn next(&mut self) -> Result<Snapshot, Arc<Error>> {
        // The task ends early only with its runtime.
        self.0.changed().await.map_err(|_| Error::BrokenOff.of_read())?;
        let published = self.0.borrow_and_update();
        published.refusal.clone().map_or_else(|| Ok(published.snapshot.clone()), Err)
    }

    /// Returns the time since a member last confirmed the latest state. It stays below about 2 s while the store is available.
    pub fn age(&self) -> Duration {
        self.0.borrow().confirmed_at.elapsed()
    }
}

struct Follower {
    client: Client,
    prefix: String,
    stream: Option<Stream>,
}

struct Stream {
    events: Events,
    /// The result of the events so far. It may contain a part of a write.
    draft: Snapshot,
    /// The store's revision before the stream was opened. A lagging member starts below it, and would take the mirror back in time.
    min_revision: u64,
}

impl Follower {
    async fn publish(&mut self, sender: &watch::Sender<Published>) {
        let mut outage = Outage::new(Duration::MAX);
        loop {
            let error = match self.next_state().await {
                Ok(snapshot) => {
                    outage.end();
                    // Only this task writes, so the comparison can precede the exclusive lock.
                    let has_changed = !snapshot.has_same_records(&sender.borrow().snapshot);
                    sender.send_if_modified(|published| {
                        published.snapshot = snapshot;
                        published.confirmed_at = Instant::now();
                        published.refusal.take().is_some() || has_changed
                    });
                    continue;
                }
                Err(error) => error.of_read(),
            };

            if !outage.is_ongoing() {
                tracing::warn!(prefix = ?self.prefix, %error, "the mirror serves its last state until it has loaded the prefix again");
            }
            if !is_temporary(&error) {
                sender.send_if_modified(|published| published.refusal.replace(Arc::new(error)).is_none());
            }
            outage.pause().await;
        }
    }

    /// Applies events up to the next whole state. After an error, the next call starts with no records.
    async fn next_state(&mut self) -> Result<Snapshot, Error> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.open().await?,
        };
        loop {
            match stream.events.next().await? {
                Event::Change(change) => match (change.kind.as_str(), change.item) {
                    (_, Some(record)) => stream.draft.insert(record),
                    ("delete" | "expire" | "evict", None) => stream.draft.remove(&change.key),
                    (kind, None) => return Err(unexpected(200, format!("unknown change `{kind}`; upgrade the client").as_bytes())),
                },
                Event::Bookmark { is_whole: false, .. } => return Err(unexpected(200, MEMBER_TOO_OLD.as_bytes())),
                Event::Bookmark { revision, .. } if revision < stream.min_revision => {}
                Event::Bookmark { revision, .. } => {
                    stream.draft.revision = revision;
                    return Ok(self.stream.insert(stream).draft.clone());
                }
            }
        }
    }

    async fn open(&self) -> Result<Stream, Error> {
        let first_key = ScanOptions {
            prefix: Some(self.prefix.clone()),
            limit: Some(1),
            keys_only: true,
            ..ScanOptions::default()
        };
        let min_revision = self.client.scan(&first_key).await?.revision;

        let query = [("initial", Some("true".to_owned())), ("prefix", first_key.prefix)];
        Ok(Stream {
            events: Events::open(&self.client, &query).await?,
            draft: Snapshot::default(),
            min_revision,
        })
    }
}

fn is_temporary(error: &Error) -> bool {
    error.is_retryable() || error.is_transient() || error.has_code(Code::RevisionCompacted)
}
