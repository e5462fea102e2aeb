//! Reads. In: who calls and what it wants to see. Out: records, pages, usage, with the revision and the moment that they are as of.
//!
//! Access is decided on the very view that is read, so a linearizable read is linearizable in this too. The store blocks: a record that
//! is not in memory is a read of the disk, and one slow disk must not hold up requests that only wait for the network. So every look at
//! rows runs on tokio's threads for blocking work (`blocking`); only the tables (tenants) and hot records are read in place.
//!
//! What a read costs is bounded: a page by the rows and bytes that it looks at, a large answer by its tenant's share of memory (`memory`).

use std::{sync::Arc, time::Duration};

use kvfleet_api::{
    Code,
    record::Consistency,
    usage::{Gauge, Kept, Usage},
};
use tokio::time::Instant;

use super::{
    admission::{Action, Admission, Keys, Principal, Verb, admit},
    blocking::{blocking, look, place},
    failure,
    memory::{FREE_BYTES, Memory, no_room, wait},
    noted::Noted,
    shared::App,
};
use crate::{
    limits::{fair_share::Share, rate::Way},
    protocol::problem::Failure,
    raft::{Barrier, ReadError, ReadPoint},
    state::{Collect, Ended, Reached, Record, ScanLimits, ScanRange, TenantId},
    storage::StoreError,
};

/// Bytes of rows that one page reads: twice the largest page. Only a page of keys comes near it, for small values are read with their
/// headers; a large value is read only for a page that takes it.
const READ_BYTES: u64 = 16 << 20;

/// How far ahead of what this member has applied a reader may want to see. A member that lacks more is catching up, and another one answers
/// sooner; most likely no write has ever had that revision.
pub(super) const AHEAD: u64 = 1_000_000;

/// What a read asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// How fresh.
    pub consistency: Consistency,
    /// And at least this revision: the reader's own last write, say.
    pub min_revision: Option<u64>,
    /// What it counts for in the tenant's rate.
    pub counts: Counts,
}

/// What a read counts for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Counts {
    /// Nothing: it is a part of a request that was counted when it was let in.
    #[default]
    Part,
    /// A request.
    Request,
}

/// What a read saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The last revision of the state that was read.
    pub revision: u64,
    /// The moment as of which it was read, Unix milliseconds.
    pub now_ms: u64,
    /// For a local read: how old the state may have been at most.
    pub age: Option<Duration>,
    /// Whose records were read.
    pub tenant: TenantId,
}

/// A record, if it is there.
#[derive(Debug)]
pub struct Found {
    /// The record.
    pub record: Option<Record>,
    /// What a large answer holds of the tenant's memory.
    pub share: Option<Share>,
    /// By which it was read.
    pub admission: Admission,
    /// What was read.
    pub seen: Seen,
}

/// How large a page may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageLimits {
    /// Records, at least 1.
    pub items: usize,
    /// What it takes of the tenant's memory, unless its first record alone needs more.
    pub memory: u64,
}

/// A page that was read. `L` says what was looked at last.
#[derive(Debug)]
pub struct Listing<P, L> {
    /// The records.
    pub page: P,
    /// Where there may be more: after this.
    pub next: Option<L>,
    /// What was read.
    pub seen: Seen,
}

impl App {
    /// One record. `answer` tells how many bytes the answer will have.
    ///
    /// # Errors
    /// Those of [`App::admit`]; that no leader answered in time; `too-stale`; `overloaded` when there is no memory for a large answer.
    pub async fn get(
        &self,
        principal: &Principal,
        (tenant, key): (&str, &str),
        reading: Reading,
        deadline: Instant,
        answer: impl Fn(&Record, u64) -> u64,
    ) -> Result<Found, Failure> {
        let action = Action::new(tenant, Verb::Get, Keys::One(key), 0);
        let (admission, mut point) = self.point(principal, &action, reading, deadline).await?;
        let tenant = admission.tenant().id;
        // As of the log's time first, to notice an expiry that the log has not recorded.
        let stamp_ms = point.view.stamp_ms();
        let recalled = point.view.recall(tenant, key, stamp_ms).map_err(|error| failure::store(&error))?;
        let mut record = match recalled {
            Some(record) => record,
            None => Box::pin(self.look_at(&point, tenant, key, deadline)).await?,
        };
        if record.take_if(|record| record.is_expired(point.now_ms)).is_some() && reading.consistency == Consistency::Linearizable {
            point = Box::pin(self.group.record_time(point, deadline)).await?;
            record = Box::pin(self.look_at(&point, tenant, key, deadline)).await?;
        }
        let seen = Seen::of(&point, tenant);
        if record.is_some() && admission.tenant().config.limits.evicts() {
            self.group.note_read(tenant, key, seen.revision);
        }
        let bytes = record.as_ref().map_or(0, |record| answer(record, seen.now_ms));
        let memory = self.memory(&admission);
        let (record, share) = if bytes <= FREE_BYTES {
            (record, None)
        } else if let Some(share) = memory.try_take(bytes) {
            (record, Some(share))
        } else {
            // Who waits for memory holds none: the record is read again, in the same view, when there is room for it.
            drop(record);
            let share = Box::pin(memory.take(bytes, deadline)).await?;
            (Box::pin(self.look_at(&point, tenant, key, deadline)).await?, Some(share))
        };
        Ok(Found {
            record,
            share,
            admission,
            seen,
        })
    }

    /// Reads a record's revision (0 if it is absent) and the shard's latest revision, linearizably, for the conditions of a write.
    /// `action` is that write: the scope `read` is not needed, because a failed condition reveals the revision too.
    ///
    /// # Errors
    /// Those of [`App::admit`]; that no leader answered in time.
    pub async fn revision_before_write(
        &self,
        principal: &Principal,
        action: &Action<'_>,
        key: &str,
        deadline: Instant,
    ) -> Result<(u64, u64), Failure> {
        let read = async {
            let (admission, mut point) = self.point(principal, action, Reading::default(), deadline).await?;
            let tenant = admission.tenant().id;
            let mut record = self.look_at(&point, tenant, key, deadline).await?;
            if record.take_if(|record| record.is_expired(point.now_ms)).is_some() {
                point = self.group.record_time(point, deadline).await?;
                record = self.look_at(&point, tenant, key, deadline).await?;
            }
            Ok((record.map_or(0, |record| record.revision), point.view.revision()))
        };
        read.await.map_err(|Failure(problem)| match problem.status {
            500.. => failure::untouched(Failure(problem)),
            _ => Failure(problem),
        })
    }

    /// Reads a record from the store, as of the view's stamp.
    async fn look_at(&self, point: &ReadPoint, tenant: TenantId, key: &str, deadline: Instant) -> Result<Option<Record>, Failure> {
        let (view, key) = (Arc::clone(&point.view), key.to_owned());
        blocking(&self.lanes.points, tenant, deadline, move || {
            view.get(tenant, &key, view.stamp_ms())
        })
        .await
    }

    /// [`App::point`] for a read of many records. A linearizable one waits until the log has recorded every expiry of the tenant.
    async fn point_for_many(
        &self,
        principal: &Principal,
        action: &Action<'_>,
        reading: Reading,
        deadline: Instant,
    ) -> Result<(Admission, ReadPoint), Failure> {
        let (admission, mut point) = self.point(principal, action, reading, deadline).await?;
        if reading.consistency == Consistency::Linearizable && point.view.may_have_unrecorded_expiry(point.now_ms) {
            let (view, tenant, now_ms) = (Arc::clone(&point.view), admission.tenant().id, point.now_ms);
            let search = move || view.has_unrecorded_expiry(tenant, now_ms);
            if Box::pin(blocking(&self.lanes.scans, tenant, deadline, search)).await? {
                point = Box::pin(self.group.record_time(point, deadline)).await?;
            }
        }
        Ok((admission, point))
    }

    /// A page of records. `begin` makes the empty page, as of a moment (Unix milliseconds) and with memory for what it may hold.
    ///
    /// A page ends early, with a place to go on from, when it has looked at 10,000 rows or read 16 MiB of them.
    ///
    /// # Errors
    /// Those of [`App::admit`]; that no leader answered in time; `too-stale`; `overloaded` when there is no memory for the page.
    pub async fn scan<P: Collect + Send + 'static>(
        &self,
        principal: &Principal,
        (tenant, range): (&str, ScanRange),
        limits: PageLimits,
        reading: Reading,
        deadline: Instant,
        begin: impl FnOnce(u64, Share) -> P + Send + 'static,
    ) -> Result<Listing<P, Reached>, Failure> {
        let action = Action::new(tenant, Verb::List, Keys::Range(&range), limits.memory);
        let (admission, point) = self.point_for_many(principal, &action, reading, deadline).await?;
        let limits = ScanLimits {
            items: limits.items,
            rows: admission.estimate().rows,
            read_bytes: READ_BYTES,
        };
        self.fill((&admission, point), None, deadline, begin, move |point, tenant, is_wanted, page| {
            point.view.scan(tenant, &range, limits, point.now_ms, is_wanted, page)
        })
        .await
    }

    /// The records of these keys that are there, all as of one moment, in the order of the keys, as far as there is room for them; then
    /// [`Listing::next`] is how many keys were looked at. The page takes so much of the tenant's memory, of which the request may hold some
    /// already: for its keys.
    ///
    /// # Errors
    /// As [`App::scan`].
    pub async fn get_many<P: Collect + Send + 'static>(
        &self,
        principal: &Principal,
        (tenant, keys): (&str, Arc<[String]>),
        (memory, held): (u64, Option<Share>),
        reading: Reading,
        deadline: Instant,
        begin: impl FnOnce(u64, Share) -> P + Send + 'static,
    ) -> Result<Listing<P, usize>, Failure> {
        let action = Action::new(tenant, Verb::List, Keys::Many(&keys), memory);
        let (admission, point) = self.point_for_many(principal, &action, reading, deadline).await?;
        let cache = admission.tenant().config.limits.evicts().then(|| self.group.clone());
        self.fill((&admission, point), held, deadline, begin, move |point, tenant, is_wanted, page| {
            let Some(group) = &cache else {
                return point.view.get_many(tenant, &keys, point.now_ms, is_wanted, page);
            };
            let revision = point.view.revision();
            let mut page = Noted {
                page,
                group,
                tenant,
                revision,
            };
            point.view.get_many(tenant, &keys, point.now_ms, is_wanted, &mut page)
        })
        .await
    }

    /// Has a page filled by `read`, in a place for reads of many rows.
    async fn fill<P: Collect + Send + 'static, L: Send + 'static>(
        &self,
        (admission, point): (&Admission, ReadPoint),
        held: Option<Share>,
        deadline: Instant,
        begin: impl FnOnce(u64, Share) -> P + Send + 'static,
        read: impl FnOnce(&ReadPoint, TenantId, &dyn Fn() -> bool, &mut P) -> Result<Ended<L>, StoreError> + Send + 'static,
    ) -> Result<Listing<P, L>, Failure> {
        let tenant = admission.tenant().id;
        let seen = Seen::of(&point, tenant);
        // Memory last: who waits for a place holds none, but for a large body.
        let place = place(&self.lanes.scans, tenant, deadline).await?;
        let bytes = admission.estimate().bytes_out;
        let share = self.memory(admission).take_with(held, bytes, deadline).await?;
        let looked = look(place, deadline, move |wanted| {
            let mut page = begin(seen.now_ms, share);
            Ok(match read(&point, tenant, &|| wanted.is_wanted(), &mut page)? {
                Ended::AtTheEnd => Some(Ok((page, None))),
                Ended::After(last) => Some(Ok((page, Some(last)))),
                Ended::NoRoom => Some(Err(no_room())),
                Ended::Unwanted => None,
            })
        });
        let (page, next) = looked.await??;
        Ok(Listing { page, next, seen })
    }

    /// What the tenant uses, and what it may use.
    ///
    /// # Errors
    /// Those of [`App::admit`]; that no leader answered in time; `too-stale`.
    pub async fn usage(&self, principal: &Principal, tenant: &str, reading: Reading, deadline: Instant) -> Result<(Usage, Seen), Failure> {
        let action = Action::new(tenant, Verb::Usage, Keys::None, 0);
        let (admission, point) = self.point(principal, &action, reading, deadline).await?;
        let tenant = admission.tenant();
        let seen = Seen::of(&point, tenant.id);
        let id = tenant.id;
        let tombstones = point.view.tombstone_bytes(id);
        let used = blocking(&self.lanes.scans, id, deadline, move || point.view.used(id, seen.now_ms)).await?;
        let limits = tenant.config.limits.clone();
        let gauge = |used, provisioned| Gauge { used, provisioned };
        let usage = Usage {
            storage: gauge(used.storage, limits.quota_storage),
            keys: gauge(used.keys, limits.quota_keys),
            history: Kept { used: self.feeds.used(id) },
            tombstones: Kept { used: tombstones },
            limits,
        };
        Ok((usage, seen))
    }

    /// Has a large answer made off the async threads, in a place for reads of many rows: it takes as long.
    ///
    /// # Errors
    /// `deadline-exceeded`
    pub async fn aside<T: Send + 'static>(
        &self,
        admission: &Admission,
        deadline: Instant,
        make: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let place = place(&self.lanes.scans, admission.tenant().id, deadline).await?;
        look(place, deadline, move |_| Ok(Some(make()))).await
    }

    /// The member's memory, as this tenant sees it.
    pub fn memory(&self, admission: &Admission) -> Memory<'_> {
        self.memory_of(admission.tenant().id)
    }

    /// The same for a call that was admitted before.
    pub fn memory_of(&self, tenant: TenantId) -> Memory<'_> {
        Memory::new(&self.memory, &self.waiting, tenant)
    }

    /// Lets a read in, and says where to read. Every wait is boxed: a local read has none, and would carry the room for all of them.
    pub(super) async fn point(
        &self,
        principal: &Principal,
        action: &Action<'_>,
        reading: Reading,
        deadline: Instant,
    ) -> Result<(Admission, ReadPoint), Failure> {
        let Reading {
            consistency,
            min_revision,
            counts,
        } = reading;
        let way = match consistency {
            Consistency::Linearizable | Consistency::Leader => Way::Leader,
            Consistency::Bounded(_) | Consistency::Any => Way::Local,
        };
        // A refusal for the rate comes before anything that takes time. Whom the latest view does not let in is counted when it is known whose
        // request it is.
        let mut uncounted = counts == Counts::Request;
        let mut payer = None;
        if uncounted && (way == Way::Leader || min_revision.is_some()) {
            match admit(&self.views.peek(), principal, action) {
                Ok(admission) => {
                    self.count(&admission, way)?;
                    payer = Some(admission.tenant().id);
                    uncounted = false;
                }
                // That follows from the token and the path, whatever a later view has.
                Err(denial) if matches!(denial.0.code, Code::TenantForbidden | Code::ScopeMissing) => return Err(denial),
                Err(_) => {}
            }
        }
        if let Some(revision) = min_revision {
            Box::pin(self.reach(principal, revision, deadline)).await?;
        }
        let point = match consistency {
            Consistency::Linearizable => Box::pin(self.group.read_for(payer, Barrier::Quorum, deadline)).await,
            Consistency::Leader => Box::pin(self.group.read_for(payer, Barrier::Lease, deadline)).await,
            Consistency::Bounded(_) | Consistency::Any => self.group.local_read(),
        };
        let point = point?;
        if let Consistency::Bounded(bound) = consistency
            && point.age.is_none_or(|age| age > bound)
        {
            return Err(failure::older_than(bound, point.age));
        }
        let admission = match (admit(&point.view, principal, action), consistency) {
            (Ok(admission), _) => admission,
            (Err(denial), Consistency::Linearizable) => return Err(denial),
            // Only a view that is certainly up to date may say no.
            (Err(_), Consistency::Leader | Consistency::Bounded(_) | Consistency::Any) => {
                Box::pin(self.let_in(principal, *action, deadline)).await?
            }
        };
        if uncounted {
            self.count(&admission, way)?;
        }
        Ok((admission, point))
    }

    /// Waits until this member has applied a revision.
    async fn reach(&self, principal: &Principal, revision: u64, deadline: Instant) -> Result<(), Failure> {
        let applied = self.views.peek().revision();
        if revision <= applied {
            return Ok(());
        }
        if revision > applied.saturating_add(AHEAD) {
            return Err(failure::far_ahead(revision, applied));
        }
        // The token is genuine; whether it still opens the tenant is told by the view that is waited for.
        let _place = wait(&self.waiting, principal.claimed())?;
        match self.group.wait_revision(revision, deadline).await {
            Err(ReadError::Deadline) => Err(failure::not_reached(revision, self.views.latest().revision())),
            other => other.map_err(Failure::from),
        }
    }
}

impl Seen {
    pub(super) fn of(point: &ReadPoint, tenant: TenantId) -> Self {
        Seen {
            tenant,
            revision: point.view.revision(),
            now_ms: point.now_ms,
            age: point.age,
        }
    }
}
