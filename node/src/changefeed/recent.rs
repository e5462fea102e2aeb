//! The last changes, in memory, for all who keep up: no file is read for them, and no value copied for each. In: the changes of each batch that the
//! store has. Out: a tenant's changes after a revision, and word to its followers alone. Absent: older ones (`files`).
//!
//! Each tenant's changes stand in a line of their own, so that one follower never looks at what others write. Together they have a bound in
//! bytes, and the oldest goes first, of whichever tenant. Then its line remembers from where on it is whole.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use tokio::sync::watch;

use super::page::{Limits, Page, Recent as Found};
use crate::state::{Change, Changes, TenantId};

/// All changes together, bytes, beside those of the last batch: who keeps up has them.
const MOST: u64 = 8 << 20;
/// The same where no file has what goes.
const MOST_ALONE: u64 = 32 << 20;
/// What a change takes beside its own bytes, about.
const BESIDE: u64 = 160;
/// Changes that one look passes: the lock is held meanwhile.
const PASSED: usize = 4_096;
/// The longest value that is copied: 0.1 ms.
const COPIED: usize = 1 << 20;

/// Whether there are files for those who fall behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HasFiles {
    Yes,
    No,
}

struct Line {
    changes: VecDeque<Change>,
    /// All changes after this revision are here.
    whole_after: u64,
    followers: usize,
    news: watch::Sender<()>,
}

pub(super) struct Recent {
    lines: HashMap<TenantId, Line>,
    /// Whose change is the oldest, and so on.
    order: VecDeque<TenantId>,
    bytes: u64,
    /// The last revision of which a change has gone: a line that is not there is whole after it.
    whole_after: u64,
    end: u64,
    closed: bool,
    most: u64,
}

fn cost(change: &Change) -> u64 {
    change.bytes() + BESIDE
}

/// The same bytes by themselves: as they come, they may keep a whole entry of the log in memory, with much that was refused. A value of some MiB is
/// most of its entry, and is not copied.
fn alone(value: Bytes) -> Bytes {
    if value.len() <= COPIED {
        Bytes::copy_from_slice(&value)
    } else {
        value
    }
}

impl Recent {
    pub(super) fn new(revision: u64, has_files: HasFiles) -> Self {
        Recent {
            lines: HashMap::new(),
            order: VecDeque::new(),
            bytes: 0,
            whole_after: revision,
            end: revision,
            closed: false,
            most: if has_files == HasFiles::Yes { MOST } else { MOST_ALONE },
        }
    }

    #[cfg(test)]
    pub(super) fn set_most(&mut self, most: u64) {
        self.most = most;
    }

    fn line(&mut self, tenant: TenantId) -> &mut Line {
        let whole_after = self.whole_after;
        self.lines.entry(tenant).or_insert_with(|| Line {
            changes: VecDeque::new(),
            whole_after,
            followers: 0,
            news: watch::Sender::new(()),
        })
    }

    pub(super) fn add(&mut self, changes: Changes) {
        self.end = changes.after;
        let last = changes.list.len();
        let mut woken: Vec<TenantId> = Vec::new();
        for mut change in changes.list {
            let tenant = change.tenant;
            change.value = change.value.map(alone);
            self.bytes += cost(&change);
            self.order.push_back(tenant);
            let line = self.line(tenant);
            line.changes.push_back(change);
            if line.followers > 0 && woken.last() != Some(&tenant) {
                woken.push(tenant);
            }
        }
        while self.bytes > self.most
            && self.order.len() > last
            && let Some(tenant) = self.order.pop_front()
        {
            self.let_go(tenant);
        }
        for line in woken.iter().filter_map(|tenant| self.lines.get(tenant)) {
            line.news.send_replace(());
        }
    }

    /// Lets the oldest change of a tenant go.
    fn let_go(&mut self, tenant: TenantId) {
        let Some(line) = self.lines.get_mut(&tenant) else { return };
        if let Some(change) = line.changes.pop_front() {
            self.bytes -= cost(&change);
            line.whole_after = change.revision;
            self.whole_after = change.revision;
        }
        self.tidy(tenant);
    }

    /// Nothing of a deleted tenant stays.
    pub(super) fn forget(&mut self, tenant: TenantId) {
        if let Some(line) = self.lines.get_mut(&tenant) {
            self.bytes -= line.changes.drain(..).map(|change| cost(&change)).sum::<u64>();
            self.order.retain(|one| *one != tenant);
        }
        self.tidy(tenant);
    }

    fn tidy(&mut self, tenant: TenantId) {
        if self
            .lines
            .get(&tenant)
            .is_some_and(|line| line.changes.is_empty() && line.followers == 0)
        {
            self.lines.remove(&tenant);
        }
    }

    /// Nothing is known of what led to this revision.
    pub(super) fn begin(&mut self, revision: u64) {
        self.order.clear();
        self.bytes = 0;
        (self.whole_after, self.end) = (revision, revision);
        self.lines.retain(|_, line| line.followers > 0);
        for line in self.lines.values_mut() {
            line.changes.clear();
            line.whole_after = revision;
        }
        self.wake_all();
    }

    /// From now on every follower is told that it has ended.
    pub(super) fn close(&mut self) {
        self.closed = true;
        self.wake_all();
    }

    fn wake_all(&self) {
        for line in self.lines.values() {
            line.news.send_replace(());
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// After which revision a tenant's changes are all here.
    pub(super) fn whole_after(&self, tenant: TenantId) -> u64 {
        self.lines.get(&tenant).map_or(self.whole_after, |line| line.whole_after)
    }

    /// One follower more, if the tenant has fewer than `most`.
    pub(super) fn follow(&mut self, tenant: TenantId, most: usize) -> Option<watch::Receiver<()>> {
        let line = self.line(tenant);
        if line.followers >= most {
            return None;
        }
        line.followers += 1;
        Some(line.news.subscribe())
    }

    pub(super) fn leave(&mut self, tenant: TenantId) {
        if let Some(line) = self.lines.get_mut(&tenant) {
            line.followers = line.followers.saturating_sub(1);
        }
        self.tidy(tenant);
    }

    /// How many follow, all tenants together.
    pub(super) fn followers(&self) -> u64 {
        self.lines.values().map(|line| line.followers as u64).sum()
    }

    /// A tenant's changes after a revision whose keys begin so.
    pub(super) fn read(&self, tenant: TenantId, prefix: &str, after: u64, limits: Limits) -> Found {
        if self.closed {
            return Found::Closed;
        }
        if after < self.whole_after(tenant) {
            return Found::Behind;
        }
        let mut page = Page::after(after);
        let Some(line) = self.lines.get(&tenant) else {
            (page.through, page.is_last) = (after.max(self.end), true);
            return Found::Page(page);
        };
        let first = line.changes.partition_point(|change| change.revision <= after);
        for (passed, change) in line.changes.iter().skip(first).enumerate() {
            if passed >= PASSED || !page.has_room(limits, change.bytes()) {
                return Found::Page(page);
            }
            if change.key.starts_with(prefix) {
                page.push(change.clone());
            } else {
                page.through = change.revision;
            }
        }
        (page.through, page.is_last) = (after.max(self.end), true);
        Found::Page(page)
    }
}
