//! Reads the rows that a command will need into the row cache, in parallel, so that the apply thread does not wait for the disk
//! (docs/internals/adr/0068). A prefetch is only a hint: no result depends on whether it runs.

mod pool;
mod target;

use std::{convert::Infallible, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;

pub use self::pool::Prefetch;
use self::{
    pool::{Order, Pool},
    target::Target,
};
use crate::{
    locked::Locked,
    state::{Command, Operation, TenantId, Views},
    storage::Warmth,
};

/// A command with this many rows is large: a thread switch is a small part of its cost.
const MANY_ROWS: usize = 16;
/// An entry of this size may have many rows.
const LARGE_ENTRY_BYTES: usize = 2 << 10;
/// Interval at which the apply of such an entry is checked for disk reads.
const WARMTH_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The rows of an entry that is further ahead of the applied index might be evicted before they are used.
const MAX_ENTRIES_AHEAD: u64 = 32;
/// Sweeps take their turn as the tenant with this id.
const BACKGROUND: u32 = u32::MAX;

/// Never resolves.
pub type ApplyPrefetch = BoxFuture<'static, Infallible>;

/// Its threads start on demand, and exit when they are idle.
pub struct Prefetcher {
    views: Views,
    pool: Arc<Pool<Target>>,
    /// The indexes of the latest entries that were prefetched when they reached the log.
    logged: Locked<Range<u64>>,
}

impl Prefetcher {
    pub fn new(views: Views) -> Self {
        // Each read takes the latest view, so a queued job keeps no store open.
        let latest = views.clone();
        Prefetcher {
            views,
            pool: Pool::new(Target::bytes, move |target| target.read(&latest.latest())),
            logged: Locked::default(),
        }
    }

    /// Prefetches records for a read. Returns `None` if they are cached, or if the store is not cold.
    pub fn records(&self, tenant: TenantId, keys: impl Iterator<Item = impl AsRef<str>>) -> Option<Prefetch> {
        let view = Some(self.views.peek()).filter(|view| view.warmth() == Warmth::Cold)?;
        self.pool.start(Order::Request(tenant.0), target::missing(&view, tenant, keys))
    }

    /// Prefetches for a command that the leader is about to propose. Returns `None` if the command should not wait. It waits if two of
    /// these hold: the store is cold, the command is large, and tenants compete.
    pub fn before_proposal(
        &self,
        command: &Command,
        is_contended: impl FnOnce() -> bool,
        now_ms: impl FnOnce() -> u64,
    ) -> Option<Prefetch> {
        let view = self.views.peek();
        let is_small = matches!(command, Command::Write(write)
            if write.checks.len() + write.all_operations().map(Operation::rows).sum::<usize>() < MANY_ROWS);
        let tenant = match command {
            Command::Write(write) => write.tenant.0,
            _ => BACKGROUND,
        };
        let must_wait = match view.warmth() {
            Warmth::InMemory => false,
            Warmth::Warm => !is_small && is_contended(),
            Warmth::Cold => !is_small || is_contended(),
        };
        must_wait.then(|| self.pool.start(Order::Request(tenant), target::of_command(&view, command, now_ms)))?
    }

    /// Prefetches for an entry that has reached the log.
    pub fn on_append(&self, index: u64, entry: &Bytes) {
        let is_near = || index <= self.views.peek().applied().map_or(0, |applied| applied.index) + MAX_ENTRIES_AHEAD;
        if self.is_cold()
            && is_near()
            && let Some(prefetch) = self.pool.start(Order::Log, vec![Target::Entry(entry.clone())])
        {
            prefetch.detach();
            let mut logged = self.logged.lock();
            *logged = if logged.end == index { logged.start } else { index }..index + 1;
        }
    }

    /// Returns a future that prefetches ahead of the apply thread, for the entries that [`Prefetcher::on_append`] has skipped. They are
    /// those of a replay or a backlog, and the first ones that find the store cold. Drop it once they are applied.
    pub fn during_apply<'e>(self: &Arc<Self>, entries: impl Iterator<Item = (u64, &'e Bytes)>) -> Option<ApplyPrefetch> {
        let warmth = Some(self.views.peek().warmth()).filter(|warmth| *warmth != Warmth::InMemory)?;
        let unread = entries.filter(|(_, entry)| warmth == Warmth::Cold || entry.len() >= LARGE_ENTRY_BYTES);
        let unread = unread.filter(|(index, _)| !self.logged.lock().contains(index));
        let targets: Vec<_> = unread.map(|(_, entry)| Target::Entry(entry.clone())).collect();
        let this = (!targets.is_empty()).then(|| Arc::clone(self))?;
        Some(Box::pin(async move {
            while !this.is_cold() {
                tokio::time::sleep(WARMTH_POLL_INTERVAL).await;
            }
            let _prefetch = this.pool.start(Order::Applying, targets);
            std::future::pending().await
        }))
    }

    fn is_cold(&self) -> bool {
        self.views.peek().warmth() == Warmth::Cold
    }
}
