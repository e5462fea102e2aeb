//! Which files there are, what each tenant has in them, and what of it goes. In: what is written, and what is owed. Out: from where on a tenant's
//! changes are all there; work for who rewrites files ([`Chore`]). Absent: reading and writing.
//!
//! A tenant's history goes from its oldest end, in parts: what one file has of it. It goes when the rest is as much as the tenant is owed, when
//! it is too old, or when all histories together are above their bound: then who has most loses first, so a busy tenant costs a quiet one nothing.
//! From then on no reader gets the part. Its bytes go when the file is rewritten: when half of it has gone, when all files are above the bound, or
//! at once when a tenant was deleted.
//!
//! Files without a living change stay, as a header and a mark, until they are too old: a reader whose tenant has written nothing can begin in them.

use std::{
    collections::{BinaryHeap, HashMap, HashSet, VecDeque},
    sync::Arc,
};

use super::{
    contents::{Contents, Moment, Part},
    page::Gone,
    segment::Segment,
};
use crate::state::TenantId;

/// Files that may be open. Above that, neighbours are made one.
const FILES: usize = 64;
/// Neighbours are made one only if they span no more than this part of the retention: a file is too old when its last change is.
const SPAN: u64 = 8;
/// This part of the bound is for what has gone and is in files still. Without it, each file in which a little goes would be rewritten at once.
const ROOM: u64 = 8;

#[derive(Default)]
struct Account {
    bytes: u64,
    /// Oldest first.
    parts: VecDeque<Part>,
    /// The last change that has gone.
    gone: Moment,
}

struct Slot {
    segment: Arc<Segment>,
    /// The last revision in it, and its time.
    through: Moment,
    /// Bytes of changes that are there for readers.
    live: u64,
    /// Bytes of changes that have gone, and are in the file still.
    dead: u64,
    gaps: HashMap<TenantId, Moment>,
    /// Deleted tenants whose changes are in the file.
    deleted: HashSet<TenantId>,
    /// Whether its contents are in it.
    is_described: bool,
}

impl Slot {
    fn of(segment: Arc<Segment>) -> Self {
        Slot {
            through: segment.first.moment(),
            segment,
            live: 0,
            dead: 0,
            gaps: HashMap::new(),
            deleted: HashSet::new(),
            is_described: false,
        }
    }

    fn is_half_dead(&self) -> bool {
        self.dead > 0 && self.dead * 2 >= self.segment.end()
    }

    /// Its bytes once it is rewritten.
    fn settled(&self) -> u64 {
        self.segment.end().saturating_sub(self.dead)
    }
}

/// Adds gaps. Of a tenant's, the later one counts.
fn widen(gaps: &mut HashMap<TenantId, Moment>, more: impl IntoIterator<Item = (TenantId, Moment)>) {
    for (tenant, gap) in more {
        let known = gaps.entry(tenant).or_default();
        *known = gap.max(*known);
    }
}

/// All files, oldest first, and all tenants that have something in them.
#[derive(Default)]
pub(super) struct Ledger {
    slots: VecDeque<Slot>,
    accounts: HashMap<TenantId, Account>,
    /// The revision up to which all changes are known here, kept or not.
    end: u64,
}

/// What is to be done to files.
pub(super) enum Chore {
    /// Write this behind the frames of a finished file.
    Describe(Arc<Segment>, Contents),
    /// Write what is left of these neighbours into one file.
    Rewrite(Rewrite),
}

/// What is left of some neighbours.
pub(super) struct Rewrite {
    /// Oldest first.
    pub(super) old: Vec<Arc<Segment>>,
    pub(super) through: Moment,
    /// Bytes of changes that stay.
    pub(super) live: u64,
    /// Of these tenants, the changes up to here go …
    pub(super) gaps: HashMap<TenantId, Moment>,
    /// … and of these all.
    pub(super) deleted: HashSet<TenantId>,
}

impl Ledger {
    pub(super) fn add(&mut self, segment: Arc<Segment>) {
        self.slots.push_back(Slot::of(segment));
    }

    /// A file that was there, with what it has.
    pub(super) fn restore(&mut self, segment: Arc<Segment>, contents: Contents, is_described: bool) {
        let mut slot = Slot::of(segment);
        slot.through = contents.through;
        slot.is_described = is_described;
        for (tenant, part) in contents.parts {
            slot.live += part.bytes;
            let account = self.accounts.entry(tenant).or_default();
            account.bytes += part.bytes;
            account.parts.push_back(part);
        }
        slot.gaps.extend(contents.gaps.iter().copied());
        self.slots.push_back(slot);
        for (tenant, gap) in contents.gaps {
            self.lose_through(tenant, gap);
        }
    }

    /// A file says that a tenant's changes up to here have gone. Older files may have some still, if they were not rewritten: no reader gets them.
    fn lose_through(&mut self, tenant: TenantId, gap: Moment) {
        let account = self.accounts.entry(tenant).or_default();
        account.gone = account.gone.max(gap);
        let mut gone = Vec::new();
        while account.parts.front().is_some_and(|part| part.last.revision <= gap.revision) {
            gone.extend(account.let_go(tenant));
        }
        for (tenant, part) in gone {
            self.lose(tenant, part);
        }
    }

    /// The file that is written to.
    pub(super) fn last(&self) -> Option<&Arc<Segment>> {
        self.slots.back().map(|slot| &slot.segment)
    }

    /// The store has reached this.
    pub(super) fn reach(&mut self, moment: Moment) {
        self.end = moment.revision;
        if let Some(last) = self.slots.back_mut() {
            last.through = moment;
        }
    }

    /// So many bytes of a tenant's changes are in the last file, up to this one.
    pub(super) fn wrote(&mut self, tenant: TenantId, bytes: u64, last: Moment) {
        let Some(slot) = self.slots.back_mut() else { return };
        slot.live += bytes;
        let first = slot.segment.first.revision;
        let account = self.accounts.entry(tenant).or_default();
        account.bytes += bytes;
        match account.parts.back_mut() {
            Some(part) if part.first == first => {
                part.bytes += bytes;
                part.last = last;
            }
            _ => account.parts.push_back(Part { first, bytes, last }),
        }
    }

    /// They are not: the store has not taken them.
    pub(super) fn took_back(&mut self, tenant: TenantId, bytes: u64) {
        let (Some(slot), Some(account)) = (self.slots.back_mut(), self.accounts.get_mut(&tenant)) else {
            return;
        };
        if let Some(part) = account.parts.back_mut().filter(|part| part.first == slot.segment.first.revision) {
            part.bytes = part.bytes.saturating_sub(bytes);
            part.last = part.last.min(slot.through);
            account.bytes = account.bytes.saturating_sub(bytes);
            slot.live = slot.live.saturating_sub(bytes);
        }
    }

    /// Bytes of a tenant's changes that readers can have.
    pub(super) fn used(&self, tenant: TenantId) -> u64 {
        self.accounts.get(&tenant).map_or(0, |account| account.bytes)
    }

    /// Lets go of what is more than owed, older than this, or beyond the bound of all. The last file is empty or stays. Answers the files that go.
    pub(super) fn trim(&mut self, owed: &dyn Fn(TenantId) -> u64, old_ms: u64, most: u64) -> Vec<Arc<Segment>> {
        let Some(last) = self.last().map(|last| last.first.revision) else {
            return Vec::new();
        };
        let mut gone = Vec::new();
        for (tenant, account) in &mut self.accounts {
            let owed = owed(*tenant);
            while let Some(part) = account.parts.front()
                && part.first < last
                && (part.last.time_ms < old_ms || account.bytes - part.bytes >= owed)
            {
                gone.extend(account.let_go(*tenant));
            }
        }
        for (tenant, part) in gone {
            self.lose(tenant, part);
        }
        self.trim_to(most, last);
        let old = self.slots.iter().take_while(|slot| slot.through.time_ms < old_ms).count();
        self.remove_oldest(old.min(self.slots.len().saturating_sub(1)))
    }

    /// Who has most loses first.
    fn trim_to(&mut self, most: u64, last: u64) {
        let most = most - most / ROOM;
        let settled = |slots: &VecDeque<Slot>| slots.iter().map(Slot::settled).sum::<u64>();
        if settled(&self.slots) <= most {
            return;
        }
        let mut largest: BinaryHeap<_> = self.accounts.iter().map(|(tenant, account)| (account.bytes, tenant.0)).collect();
        while settled(&self.slots) > most
            && let Some((_, tenant)) = largest.pop()
        {
            let tenant = TenantId(tenant);
            let Some(account) = self.accounts.get_mut(&tenant) else { continue };
            if account.parts.front().is_none_or(|part| part.first >= last) {
                continue;
            }
            let gone = account.let_go(tenant);
            largest.push((account.bytes, tenant.0));
            if let Some((tenant, part)) = gone {
                self.lose(tenant, part);
            }
        }
    }

    fn slot_of(&mut self, part: &Part) -> Option<&mut Slot> {
        let behind = self.slots.partition_point(|slot| slot.segment.first.revision <= part.first);
        self.slots.get_mut(behind.checked_sub(1)?)
    }

    /// Notes in its file that a part has gone.
    fn lose(&mut self, tenant: TenantId, part: Part) {
        if let Some(slot) = self.slot_of(&part) {
            slot.live = slot.live.saturating_sub(part.bytes);
            slot.dead += part.bytes;
            widen(&mut slot.gaps, [(tenant, part.last)]);
        }
    }

    /// Lets go of all that a deleted tenant has. Answers whether some of it is in the file that is written to.
    pub(super) fn forget(&mut self, tenant: TenantId) -> bool {
        let Some(account) = self.accounts.remove(&tenant) else {
            return false;
        };
        let last = self.last().map(|last| last.first.revision);
        let is_in_last = account.parts.back().is_some_and(|part| Some(part.first) == last);
        for part in account.parts {
            self.lose(tenant, part);
        }
        // Also where it has only a part that has gone: the bytes are there still.
        for slot in &mut self.slots {
            if slot.gaps.remove(&tenant).is_some() {
                slot.deleted.insert(tenant);
            }
        }
        is_in_last
    }

    /// The tenants that have something here.
    pub(super) fn tenants(&self) -> Vec<TenantId> {
        self.accounts.keys().copied().collect()
    }

    /// Takes the oldest files away, with what tenants have in them.
    pub(super) fn remove_oldest(&mut self, count: usize) -> Vec<Arc<Segment>> {
        let gone: Vec<_> = self.slots.drain(..count.min(self.slots.len())).map(|slot| slot.segment).collect();
        if !gone.is_empty() {
            let begin = self.slots.front().map_or(u64::MAX, |slot| slot.segment.first.revision);
            self.accounts.retain(|_, account| {
                while account.parts.front().is_some_and(|part| part.first < begin) {
                    let part = account.parts.pop_front();
                    account.bytes -= part.map_or(0, |part| part.bytes);
                }
                !account.parts.is_empty() || account.gone.revision > begin
            });
        }
        gone
    }

    /// All files up to this one; none when it is not there any more.
    pub(super) fn remove_through(&mut self, segment: &Arc<Segment>) -> Option<Vec<Arc<Segment>>> {
        let last = self.slots.iter().position(|slot| Arc::ptr_eq(&slot.segment, segment))?;
        Some(self.remove_oldest(last + 1))
    }

    pub(super) fn remove_all(&mut self) -> Vec<Arc<Segment>> {
        self.accounts.clear();
        self.slots.drain(..).map(|slot| slot.segment).collect()
    }

    /// How many files there are.
    pub(super) fn files(&self) -> usize {
        self.slots.len()
    }

    /// The revision after which the files begin.
    pub(super) fn oldest(&self) -> u64 {
        self.slots.front().map_or(self.end, |slot| slot.segment.first.revision)
    }

    /// Bytes of all files.
    pub(super) fn bytes(&self) -> u64 {
        self.slots.iter().map(|slot| slot.segment.end()).sum()
    }

    /// The last change of a tenant that has gone.
    pub(super) fn gone(&self, tenant: TenantId) -> Moment {
        self.accounts.get(&tenant).map(|account| account.gone).unwrap_or_default()
    }

    /// What a tenant is told that asks for more than there is.
    pub(super) fn compacted(&self, tenant: TenantId) -> Gone {
        Gone {
            oldest: self.oldest().max(self.gone(tenant).revision),
        }
    }

    /// The files from the last one on that is good for this; none when there are no files and nothing comes after `after` anyway.
    pub(super) fn from(&self, tenant: TenantId, is_good: impl Fn(&Segment) -> bool, after: Option<u64>) -> Result<Vec<Arc<Segment>>, Gone> {
        match self.slots.partition_point(|slot| is_good(&slot.segment)).checked_sub(1) {
            Some(first) => Ok(self.slots.iter().skip(first).map(|slot| Arc::clone(&slot.segment)).collect()),
            None if self.slots.is_empty() && after.is_some_and(|after| after >= self.end) => Ok(Vec::new()),
            None => Err(self.compacted(tenant)),
        }
    }
}

impl Account {
    /// The oldest part goes.
    fn let_go(&mut self, tenant: TenantId) -> Option<(TenantId, Part)> {
        let part = self.parts.pop_front()?;
        self.bytes -= part.bytes;
        // Never back: what lies between would be missing, and no reader told.
        self.gone = self.gone.max(part.last);
        Some((tenant, part))
    }
}

/// Work on files that are finished.
impl Ledger {
    /// What is to be done next, if anything. `full` is the size of a file, `most` the bound of all, `retention_ms` how long changes are kept.
    pub(super) fn chore(&self, full: u64, most: u64, retention_ms: u64) -> Option<Chore> {
        let finished = self.slots.len().saturating_sub(1);
        let find = |is_due: fn(&Slot) -> bool| self.slots.iter().take(finished).position(is_due);
        if let Some(at) = find(|slot| !slot.deleted.is_empty()).or_else(|| find(Slot::is_half_dead)) {
            return Some(Chore::Rewrite(self.rewrite(at, 1)));
        }
        if let Some(slot) = find(|slot| !slot.is_described).and_then(|at| self.slots.get(at)) {
            return Some(Chore::Describe(Arc::clone(&slot.segment), self.describe(slot)));
        }
        // After the descriptions: contents that are written before a part goes tell the next start of its bytes.
        if let Some(at) = self.most_dead(finished, most) {
            return Some(Chore::Rewrite(self.rewrite(at, 1)));
        }
        let at = (self.slots.len() > FILES).then(|| self.neighbours(finished, full, retention_ms / SPAN))?;
        Some(Chore::Rewrite(self.rewrite(at?, 2)))
    }

    /// Where most has gone, while all are above their bound.
    fn most_dead(&self, finished: usize, most: u64) -> Option<usize> {
        let slots = self.slots.iter().take(finished).enumerate();
        let (at, slot) = slots.max_by_key(|(_, slot)| slot.dead)?;
        (slot.dead > 0 && self.bytes() > most).then_some(at)
    }

    /// The two that cost least to be made one.
    fn neighbours(&self, finished: usize, full: u64, span_ms: u64) -> Option<usize> {
        let pairs = self
            .slots
            .iter()
            .take(finished)
            .zip(self.slots.iter().take(finished).skip(1))
            .enumerate();
        let cost = |(at, (one, next)): (usize, (&Slot, &Slot))| {
            let live = one.live + next.live;
            let is_large = live > full || next.through.time_ms.saturating_sub(one.segment.first.time_ms) > span_ms;
            (is_large, live, at)
        };
        pairs.map(cost).min().map(|(_, _, at)| at)
    }

    fn rewrite(&self, at: usize, count: usize) -> Rewrite {
        let mut rewrite = Rewrite {
            old: Vec::new(),
            through: Moment::default(),
            live: 0,
            gaps: HashMap::new(),
            deleted: HashSet::new(),
        };
        for slot in self.slots.iter().skip(at).take(count) {
            rewrite.old.push(Arc::clone(&slot.segment));
            rewrite.through = slot.through;
            rewrite.live += slot.live;
            widen(&mut rewrite.gaps, slot.gaps.iter().map(|(tenant, gap)| (*tenant, *gap)));
            rewrite.deleted.extend(&slot.deleted);
        }
        rewrite
    }

    fn describe(&self, slot: &Slot) -> Contents {
        let first = slot.segment.first.revision;
        let part_of = |account: &Account| account.parts.iter().find(|part| part.first == first).copied();
        let parts = self
            .accounts
            .iter()
            .filter_map(|(tenant, account)| Some((*tenant, part_of(account)?)));
        Contents {
            through: slot.through,
            parts: parts.collect(),
            gaps: slot.gaps.iter().map(|(tenant, gap)| (*tenant, *gap)).collect(),
        }
    }

    /// The contents are written.
    pub(super) fn described(&mut self, segment: &Arc<Segment>) {
        if let Some(slot) = self.slots.iter_mut().find(|slot| Arc::ptr_eq(&slot.segment, segment)) {
            slot.is_described = true;
        }
    }

    /// Where the files stand that were rewritten; none when some have gone since.
    pub(super) fn place_of(&self, rewrite: &Rewrite) -> Option<usize> {
        let first = rewrite.old.first()?;
        let at = self.slots.iter().position(|slot| Arc::ptr_eq(&slot.segment, first))?;
        // They go from the oldest on, so those behind the first are there too.
        (at + rewrite.old.len() < self.slots.len()).then_some(at)
    }

    /// Puts the new file in the place of the old ones.
    pub(super) fn replace(&mut self, at: usize, rewrite: &Rewrite, new: Arc<Segment>) {
        let first = new.first.revision;
        let mut slot = Slot::of(new);
        (slot.through, slot.is_described) = (rewrite.through, true);
        for old in self.slots.drain(at..at + rewrite.old.len()) {
            slot.live += old.live;
            widen(&mut slot.gaps, old.gaps);
            // Those that were deleted meanwhile.
            slot.deleted.extend(old.deleted.difference(&rewrite.deleted));
        }
        // What has gone meanwhile.
        slot.dead = rewrite.live.saturating_sub(slot.live);
        let through = slot.through.revision;
        self.slots.insert(at, slot);
        if rewrite.old.len() > 1 {
            for account in self.accounts.values_mut() {
                account.join(first, through);
            }
        }
    }
}

impl Account {
    /// Makes one part of those that are in one file now.
    fn join(&mut self, first: u64, through: u64) {
        let begin = self.parts.partition_point(|part| part.first < first);
        let end = self.parts.partition_point(|part| part.first < through);
        let Some(last) = end
            .checked_sub(1)
            .filter(|last| *last >= begin)
            .and_then(|last| self.parts.get(last))
            .copied()
        else {
            return;
        };
        let bytes = self.parts.drain(begin..end).map(|part| part.bytes).sum();
        self.parts.insert(
            begin,
            Part {
                first,
                bytes,
                last: last.last,
            },
        );
    }
}
