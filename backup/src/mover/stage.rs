//! Copies records and rows from the source of a move into a stage. A round has each key at most once, and is loaded completely before the
//! next one starts. So the stage always has the newest state that was read of a key.

use std::time::{Duration, Instant};

use futures::{
    TryStreamExt,
    stream::{self, FuturesOrdered},
};
use kvfleet_api::{
    backup::{
        Begin, ControlLine, ENTRY_PREFIX, Fingerprint, FingerprintRequest, FullRequest, IncrementRequest, LOAD_BYTES, MAX_LINE_BYTES,
    },
    moves::{LOAD_WINDOW, LoadRowsRequest, RowsRequest},
};

use super::{
    blocked::{self, Cause, MoveResult},
    steps::Move,
};
use crate::{
    members::{CopyStream, RequestResult, Shard},
    transfer::{CONCURRENT_LOADS, OUTLIVE_POINTER},
};

/// An increment is loaded while it is read, which a member allows for a minute.
const INCREMENT_BYTES: u64 = 16 << 20;
/// A long copy loads an increment at this interval, so that it needs little of the source's history.
const INCREMENT_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of consecutive streams that may break.
const MAX_BROKEN_STREAMS: u32 = 5;
/// Fingerprints omit the records that expire within a margin, because the target may remove those before it is read. The second margin is
/// for a comparison that takes longer than the first.
const EXPIRY_MARGINS_MS: [u64; 2] = [60_000, 3_600_000];

pub(super) struct Stage<'a> {
    moving: &'a Move,
    /// The tenant's storage id on the source.
    pub(super) source_id: u32,
    target_id: u32,
    round: u64,
    /// The number of the last load.
    loads: u64,
    /// The first page or the last increment. The next increment starts at its end.
    reach: Option<Begin>,
    rows_cursor: Option<String>,
    /// The freeze with which the last page of rows has sealed the stage.
    pub(super) sealed: Option<u64>,
    broken_streams: u32,
}

/// A page or an increment.
pub(super) struct Copied {
    pub(super) begin: Begin,
    /// The size of the entries.
    pub(super) bytes: usize,
    /// Whether the source hides some of the records by a pending range delete. The stage does not.
    pub(super) has_range_delete: bool,
    fingerprint: Option<Fingerprint>,
    next: Option<String>,
}

impl<'a> Stage<'a> {
    pub(super) fn new(moving: &'a Move, source_id: u32, target_id: u32) -> Self {
        Stage {
            moving,
            source_id,
            target_id,
            round: 0,
            loads: 0,
            reach: None,
            rows_cursor: None,
            sealed: None,
            broken_streams: 0,
        }
    }

    pub(super) async fn copy_full(&mut self) -> MoveResult<()> {
        let tenant = self.source_id;
        let mut pages = PageCursor {
            source: self.moving.source.clone(),
            request: FullRequest { tenant, after: None },
            increment_at: Instant::now() + INCREMENT_INTERVAL,
        };
        loop {
            let stream = pages.open().await?;
            // A page that breaks counts too, because some of its keys may be loaded and then deleted.
            self.reach.get_or_insert_with(|| stream.begin().clone());
            let Some(page) = self.load(stream, Some(&mut pages)).await? else {
                continue;
            };
            pages.request.after = page.next;
            if pages.request.after.is_none() {
                return Ok(());
            }
            self.copy_increment(None).await?;
            // This fails if the move has been cancelled.
            self.copy_rows(None).await?;
            pages.increment_at = Instant::now() + INCREMENT_INTERVAL;
        }
    }

    /// Copies increments up to the current state of a frozen tenant. Returns `false` if the shard time `until_ms` comes first.
    pub(super) async fn copy_last_increments(&mut self, until_ms: u64) -> MoveResult<bool> {
        loop {
            let begin = self.copy_increment(None).await?.begin;
            if begin.is_point() || begin.read_at_ms >= until_ms {
                return Ok(begin.is_point());
            }
        }
    }

    /// With a margin, also requests the fingerprint of the records that outlive it.
    pub(super) async fn copy_increment(&mut self, margin_ms: Option<u64>) -> MoveResult<Copied> {
        let request = IncrementRequest {
            from: self.reach.as_ref().map(|reach| reach.to).unwrap_or_default(),
            from_is_view: self.reach.as_ref().is_some_and(Begin::is_point),
            tenant: Some(self.source_id),
            fingerprints: Vec::from_iter(margin_ms.map(|_| self.source_id)),
            max_bytes: Some(INCREMENT_BYTES),
        };
        loop {
            let stream = self.open_increment(&request, margin_ms).await?;
            if let Some(increment) = self.load(stream, None).await? {
                self.reach = Some(increment.begin.clone());
                return Ok(increment);
            }
        }
    }

    /// Finds a member that has the tenant's history.
    async fn open_increment(&self, request: &IncrementRequest, margin_ms: Option<u64>) -> MoveResult<CopyStream> {
        let source = &self.moving.source;
        for _ in 0..=source.members().len() {
            let stream = source.increment_with_margin(request, margin_ms).await?;
            if stream.begin().tenants != [self.source_id] {
                return Err(blocked::restored());
            }
            if stream.begin().omitted.is_empty() {
                return Ok(stream);
            }
            source.avoid(stream.member());
        }
        Err(Cause::HistoryLost.with(format!(
            "no member of shard {} has all changes of the tenant since its copy began; if this repeats, reduce the shard's writes or \
             enlarge its history",
            source.number()
        )))
    }

    /// Copies an increment, and compares both shards' records at its end. Returns `false` if they cannot be compared there.
    pub(super) async fn verify(&mut self) -> MoveResult<bool> {
        for margin_ms in EXPIRY_MARGINS_MS {
            let increment = self.copy_increment(Some(margin_ms)).await?;
            if increment.has_range_delete {
                break;
            }
            let Some(expected) = increment.fingerprint else { break };
            let tenant = self.target_id;
            let outlive_ms = increment.begin.read_at_ms.saturating_add(margin_ms);
            match self.moving.target.fingerprint(&FingerprintRequest { tenant, outlive_ms }).await {
                Ok(found) if found == expected => return Ok(true),
                Ok(found) => {
                    self.check_loads().await?;
                    let message = format!("the target has {found}, but the source has {expected}; check the members' logs");
                    return Err(Cause::CopyMismatch.with(message));
                }
                Err(failed) if failed.conflict() == Some(OUTLIVE_POINTER) => {}
                Err(failed) if failed.is_not_found() => return Err(Cause::StageLost.with(failed.error.message)),
                Err(failed) => return Err(failed.into()),
            }
        }
        Ok(false)
    }

    /// Copies a pass of rows, which seals the stage if it is that of a freeze. Any other returns `false` if an increment is due first.
    pub(super) async fn copy_rows(&mut self, freeze: Option<u64>) -> RequestResult<bool> {
        let started = Instant::now();
        loop {
            let request = RowsRequest {
                id: self.moving.id.clone(),
                tenant: self.moving.tenant.clone(),
                cursor: self.rows_cursor.clone(),
                freeze,
            };
            let page = self.moving.source.read_rows(&request).await?;
            if !page.rows.is_empty() {
                self.round += 1;
                let storage_id = self.target_id;
                let round = self.round;
                let rows = page.rows;
                let request = LoadRowsRequest { storage_id, round, rows };
                let number = self.next_number();
                let state = self.moving.target.load_rows(&request, number).await?;
                self.sealed = state.arrival.and_then(|arrival| arrival.sealed);
            }
            self.rows_cursor = Some(page.cursor);
            if !page.more || (freeze.is_none() && started.elapsed() >= INCREMENT_INTERVAL) {
                return Ok(!page.more);
            }
        }
    }

    fn next_number(&mut self) -> u64 {
        self.loads += 1;
        self.loads
    }

    /// Fails if the target has lost a load, by sending an empty one at the end of the window. The stage must not be used afterwards.
    async fn check_loads(&self) -> MoveResult<()> {
        let Move { target, tenant, .. } = self.moving;
        let number = Some(self.loads + LOAD_WINDOW);
        target
            .load_round(self.target_id, self.round, number, tenant, bytes::Bytes::new())
            .await?;
        Ok(())
    }

    /// Loads a stream in a new round, and the following `pages` until an increment is due. Returns the last stream's summary, or `None` if
    /// it broke and should be requested again.
    async fn load(&mut self, stream: CopyStream, pages: Option<&mut PageCursor>) -> MoveResult<Option<Copied>> {
        self.round += 1;
        let Move { target, tenant, .. } = self.moving;
        let storage_id = self.target_id;
        let round = self.round;
        let mut reader = BatchReader::new(stream);
        let mut loads = FuturesOrdered::new();
        let mut is_reading = true;
        let mut result = Ok(());
        // No key repeats within a round, so the order of its loads does not matter. All of them are completed even if a stream breaks,
        // because their numbers must have no gap.
        {
            let mut batches = Box::pin(stream::try_unfold((&mut reader, pages), |(reader, mut pages)| async move {
                let batch = match &mut pages {
                    Some(pages) => pages.next_batch(reader).await?,
                    None => reader.next().await?,
                };
                MoveResult::Ok(batch.map(|batch| (batch, (reader, pages))))
            }));
            while is_reading || !loads.is_empty() {
                tokio::select! {
                    batch = batches.try_next(), if is_reading && loads.len() < CONCURRENT_LOADS => match batch {
                        Ok(Some(batch)) => {
                            let number = Some(self.next_number());
                            loads.push_back(target.load_round(storage_id, round, number, tenant, batch.into()));
                        }
                        end => {
                            is_reading = false;
                            result = end.map(drop);
                        }
                    },
                    loaded = loads.try_next(), if !loads.is_empty() => loaded.map(drop)?,
                }
            }
        }
        if reader.follows_a_page {
            self.broken_streams = 0;
        }
        if reader.stream.is_broken() && self.broken_streams < MAX_BROKEN_STREAMS {
            self.broken_streams += 1;
            return Ok(None);
        }
        self.broken_streams = 0;
        result.map(|()| Some(reader.copied))
    }
}

/// The position of a full copy.
struct PageCursor {
    source: Shard,
    /// The current page. All batches of the earlier ones have been returned.
    request: FullRequest,
    increment_at: Instant,
}

impl PageCursor {
    async fn open(&self) -> MoveResult<CopyStream> {
        match self.source.full(&self.request).await {
            Err(failed) if failed.is_not_found() => Err(blocked::restored()),
            stream => Ok(stream?),
        }
    }

    /// Moves `reader` on to the next page when it ends. Returns `None` after the last page, or between two pages if an increment is due.
    async fn next_batch(&mut self, reader: &mut BatchReader) -> MoveResult<Option<Vec<u8>>> {
        loop {
            let batch = reader.next().await?;
            if batch.is_some() || reader.copied.next.is_none() || Instant::now() >= self.increment_at {
                return Ok(batch);
            }
            self.request.after.clone_from(&reader.copied.next);
            *reader = BatchReader::new(self.open().await?);
            reader.follows_a_page = true;
        }
    }
}

/// Splits the entries of a stream into the bodies of loads, and summarizes its other lines.
struct BatchReader {
    stream: CopyStream,
    unread: bytes::Bytes,
    /// Complete entries, followed by the current line from `line_start` on.
    buffer: Vec<u8>,
    line_start: usize,
    has_ended: bool,
    /// Whether the round has read a complete page before this one.
    follows_a_page: bool,
    copied: Copied,
}

impl BatchReader {
    fn new(stream: CopyStream) -> Self {
        BatchReader {
            copied: Copied {
                begin: stream.begin().clone(),
                bytes: 0,
                has_range_delete: false,
                fingerprint: None,
                next: None,
            },
            stream,
            unread: bytes::Bytes::new(),
            buffer: Vec::new(),
            line_start: 0,
            has_ended: false,
            follows_a_page: false,
        }
    }

    async fn next(&mut self) -> MoveResult<Option<Vec<u8>>> {
        while !self.has_ended && (self.line_start == 0 || self.buffer.len() <= LOAD_BYTES) {
            if self.unread.is_empty() {
                let chunk = self.stream.next().await?;
                self.has_ended = chunk.is_none();
                self.unread = chunk.unwrap_or_default();
            } else {
                self.read_line()?;
            }
        }
        let rest = self.buffer.split_off(std::mem::take(&mut self.line_start));
        let batch = std::mem::replace(&mut self.buffer, rest);
        self.copied.bytes += batch.len();
        Ok((!batch.is_empty()).then_some(batch))
    }

    fn read_line(&mut self) -> MoveResult<()> {
        let malformed = || Cause::Internal.with("a member sent a malformed line; use the same release of kvbackup as of the members");
        let length = std::io::BufRead::skip_until(&mut self.unread.as_ref(), b'\n').map_err(|_| malformed())?;
        self.buffer.extend_from_slice(&self.unread.split_to(length));
        let line = self.buffer.get(self.line_start..).filter(|line| line.len() <= MAX_LINE_BYTES);
        let line = line.ok_or_else(malformed)?;
        if !line.ends_with(b"\n") {
            return Ok(());
        }
        if !line.starts_with(ENTRY_PREFIX.as_bytes()) {
            match serde_json::from_slice(line).map_err(|_| malformed())? {
                ControlLine::Begin(_) => {}
                ControlLine::Tenant(section) => self.copied.has_range_delete = !section.ranges.is_empty(),
                ControlLine::Fingerprint(fingerprint) => self.copied.fingerprint = Some(fingerprint.value),
                ControlLine::End(end) => self.copied.next = end.next,
            }
            self.buffer.truncate(self.line_start);
        }
        self.line_start = self.buffer.len();
        Ok(())
    }
}
