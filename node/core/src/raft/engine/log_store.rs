//! openraft's log storage, implemented on the write-ahead log. Writes complete after their `fdatasync`.
//!
//! Log ids in the WAL have a leader field. With one leader per term it is redundant and always 0.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    sync::Arc,
};

use bytes::Bytes;
use futures::{Stream, TryStreamExt, stream};
use openraft::{
    OptionalSend,
    storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage},
};
use tokio::sync::{oneshot, watch};

use super::{
    encoding,
    types::{self, Entry, EntryData, LogId, Payload, Types, Vote},
};
use crate::{
    log::{self, Wal},
    prefetch::{ApplyPrefetch, Prefetcher},
    runtime,
};

/// Limit on one append to a follower, and on one chunk read for applying. A single entry may be larger.
const MAX_READ_BYTES: usize = 4 << 20;

/// The log, shared with openraft's tasks.
#[derive(Clone)]
pub(crate) struct LogStore {
    wal: Wal,
    durable: watch::Sender<DurableEnd>,
    prefetcher: Option<Arc<Prefetcher>>,
}

/// The extent of the log on this member's own disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DurableEnd {
    /// Entries below this index are on disk.
    Below(u64),
    /// The log accepts no more writes.
    Failed,
}

impl LogStore {
    /// Entries that the log has recovered count as durable.
    pub(crate) fn new(wal: Wal) -> Self {
        let end = wal.last().map_or(0, |last| last.index.saturating_add(1));
        LogStore {
            wal,
            durable: watch::Sender::new(DurableEnd::Below(end)),
            prefetcher: None,
        }
    }

    pub(crate) fn with_prefetcher(mut self, prefetcher: &Arc<Prefetcher>) -> Self {
        self.prefetcher = Some(Arc::clone(prefetcher));
        self
    }

    pub(super) fn prefetch_for_apply(&self, entries: &[Entry]) -> Option<ApplyPrefetch> {
        self.prefetcher.as_ref()?.during_apply(entries.iter().filter_map(indexed_proposal))
    }

    pub(crate) fn durable_end(&self) -> watch::Receiver<DurableEnd> {
        self.durable.subscribe()
    }

    /// Starts a write and waits until it is durable. Used for rare writes (votes, truncation), so each may wait for its own `fdatasync`.
    pub(crate) async fn write_durably(&self, write: impl FnOnce(&Wal, log::WriteCallback)) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        // The waiter may have been dropped.
        write(&self.wal, Box::new(move |outcome| drop(done.send(outcome))));
        durable
            .await
            .map_err(|_| io::Error::other("the log closed before the write was durable"))?
    }

    /// Reads cached entries directly and all others on a blocking thread.
    async fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let entries = if range.start >= self.wal.cached_from() {
            self.wal.read(range, max_bytes)?
        } else {
            let wal = self.wal.clone();
            runtime::blocking(move || wal.read(range, max_bytes)).await??
        };
        entries.into_iter().map(from_stored).collect()
    }

    /// Limits a range to the end of the log.
    fn clamp_range(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let last = self.wal.last().map_or(0, |last| last.index.saturating_add(1));
        start..end.min(last).max(start)
    }
}

/// Restores the proposals of consecutive entries from `entries_stream`. Holds at most [`MAX_READ_BYTES`], or one larger entry.
#[derive(Default)]
pub(super) struct ProposalLoader {
    read_ahead: std::vec::IntoIter<Entry>,
}

impl ProposalLoader {
    /// Returns the complete entry. Reads ahead by at most `following` entries.
    pub(super) async fn load(&mut self, log: &LogStore, entry: Entry, following: usize) -> io::Result<Entry> {
        let mut loaded = self.read_ahead.next();
        if !matches!(&entry.payload, Payload::Normal(EntryData(bytes)) if bytes.is_empty()) {
            return Ok(entry);
        }
        let index = entry.log_id.index;
        if loaded.is_none() {
            self.read_ahead = log.read(index..index + 1 + following as u64, MAX_READ_BYTES).await?.into_iter();
            loaded = self.read_ahead.next();
        }
        loaded.filter(|loaded| loaded.log_id == entry.log_id).ok_or_else(|| missing(index))
    }
}

/// Empties a proposal. No stored proposal is empty, because it starts with its format.
fn without_proposal(mut entry: Entry) -> Entry {
    if let Payload::Normal(EntryData(bytes)) = &mut entry.payload {
        *bytes = Bytes::new();
    }
    entry
}

fn missing(index: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("entry {index} is missing from the log"))
}

fn indexed_proposal(entry: &Entry) -> Option<(u64, &Bytes)> {
    match &entry.payload {
        Payload::Normal(EntryData(bytes)) => Some((entry.log_id.index, bytes)),
        Payload::Blank | Payload::Membership(_) => None,
    }
}

pub(crate) fn from_stored(entry: log::Entry) -> io::Result<Entry> {
    let log_id = from_id(entry.id);
    let payload = encoding::decode_payload(entry.payload)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("log entry {log_id}: {error}")))?;
    Ok(Entry { log_id, payload })
}

fn from_id(id: log::LogId) -> LogId {
    types::log_id(id.term, id.index)
}

fn to_id(id: &LogId) -> log::LogId {
    log::LogId {
        term: id.leader_id.term,
        leader: 0,
        index: id.index,
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(self.clamp_range(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end, MAX_READ_BYTES).await
    }

    /// Returns entries without their proposals, which the state machine loads with a [`ProposalLoader`]. openraft collects this stream
    /// before it applies anything, and a backlog may be larger than memory.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let chunks = stream::try_unfold((self.clone(), self.clamp_range(&range)), |(log, remaining)| async move {
            if remaining.is_empty() {
                return Ok::<_, io::Error>(None);
            }
            let entries = log.read(remaining.clone(), MAX_READ_BYTES).await?;
            let Some(last) = entries.last() else {
                return Err(missing(remaining.start));
            };
            let remaining = last.log_id.index.saturating_add(1)..remaining.end;
            Ok(Some((
                stream::iter(entries.into_iter().map(without_proposal).map(Ok)),
                (log, remaining),
            )))
        });
        // openraft requires an `Unpin` stream.
        Box::pin(chunks.try_flatten())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        // A term is never saved without a vote: openraft learns of a term only through a candidate.
        Ok(self
            .wal
            .vote()
            .map(|vote| types::vote(vote.term, vote.voted_for.unwrap_or(0), vote.committed)))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        Ok(LogState {
            last_purged_log_id: self.wal.purged().map(from_id),
            last_log_id: self.wal.last().map(from_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = log::Vote {
            term: vote.leader_id.term,
            voted_for: Some(vote.leader_id.voted_for),
            committed: vote.committed,
        };
        self.write_durably(|wal, done| wal.save_vote(vote, done)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.wal.save_committed(committed.as_ref().map(to_id));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.wal.committed().map(from_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let stored: Vec<_> = entries
            .into_iter()
            .inspect(|entry| {
                if let (Some(prefetcher), Some((index, proposal))) = (&self.prefetcher, indexed_proposal(entry)) {
                    prefetcher.on_append(index, proposal);
                }
            })
            .map(|entry| log::Entry {
                id: to_id(&entry.log_id),
                payload: encoding::encode_payload(&entry.payload),
            })
            .collect();
        let end = stored.last().map(|entry| entry.id.index.saturating_add(1));
        let durable = self.durable.clone();
        let done = move |outcome: io::Result<()>| {
            match (&outcome, end) {
                (Ok(()), Some(end)) => durable.send_replace(DurableEnd::Below(end)),
                (Ok(()), None) => *durable.borrow(),
                (Err(_), _) => durable.send_replace(DurableEnd::Failed),
            };
            callback.io_completed(outcome);
        };
        self.wal.append(stored, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let end = last.as_ref().map_or(0, |last| last.index.saturating_add(1));
        self.write_durably(|wal, done| wal.truncate_after(last.as_ref().map(to_id), done))
            .await?;
        // Callbacks run in order: no append from before the truncation raises this again.
        self.durable.send_if_modified(|durable| match durable {
            DurableEnd::Below(current) if *current > end => {
                *current = end;
                true
            }
            DurableEnd::Below(_) | DurableEnd::Failed => false,
        });
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.write_durably(|wal, done| wal.purge_through(to_id(&upto), done)).await
    }
}
