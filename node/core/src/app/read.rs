//! Reads of records, pages and usage, each with the revision and time of the state that was read.
//!
//! Access is checked on the view that is read, so the authorisation of a linearizable read is linearizable too. Store reads block on the
//! disk, and a slow disk must not delay requests that only wait for the network. They therefore run on blocking threads (`blocking`); only
//! tenants and cached records are read inline.
//!
//! Every read has a bounded cost: a page by the rows and bytes that it examines, a large response by its tenant's share of memory
//! (`memory`).

use std::{sync::Arc, time::Duration};

use kvfleet_api::{
    record::Consistency,
    usage::{Gauge, RetainedBytes, Usage},
};
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::{Admission, Freshness},
    blocking::{acquire_slot, blocking, read_in_slot},
    collections::omission::IntactPage,
    failure,
    memory::{TenantMemory, UNTRACKED_BYTES, memory_exhausted, try_wait_slot},
    principal::Principal,
    reclaim::read_tracking::TrackedPage,
    service::App,
    unchanged::Remaining,
};
use crate::{
    limits::{fair_share::Share, rate::RateScope},
    prefetch::Prefetch,
    protocol::problem::Failure,
    raft::{ACCESS_LEASE, Barrier, ReadError, ReadPoint},
    state::{PageEnd, PageSink, Record, ScanLimits, ScanPosition, ScanRange, TenantId},
    storage::StoreError,
};

/// Maximum bytes of rows read for one page: twice the largest page. Only a keys-only page comes near it, because small values are read with
/// their headers. A large value is read only if the page includes it.
const MAX_SCAN_BYTES: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadOptions {
    pub consistency: Consistency,
    /// The minimum revision to read at, such as that of the reader's last write.
    pub min_revision: Option<u64>,
    /// The read's effect on the tenant's rate limit.
    pub count_as: CountAs,
}

/// The way that an operation counts against the rate limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CountAs {
    /// Not counted: it is part of a request that has already been counted.
    #[default]
    Part,
    /// Counted as one request.
    Request,
}

/// Describes the state that a read observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadInfo {
    /// The last revision of the state that was read.
    pub revision: u64,
    /// The time of the read, in Unix milliseconds.
    pub now_ms: u64,
    /// Upper bound of the state's staleness. Set for local reads only.
    pub age: Option<Duration>,
    pub tenant: TenantId,
}

/// The result of reading one record.
#[derive(Debug)]
pub struct GetResult {
    pub record: Option<Record>,
    /// Memory reserved for a large response.
    pub share: Option<Share>,
    pub admission: Admission,
    pub info: ReadInfo,
}

/// One page of a scan.
pub struct ScanRequest {
    pub range: ScanRange,
    pub limits: PageLimits,
}

impl ScanRequest {
    pub fn list(range: ScanRange, limits: PageLimits) -> Self {
        ScanRequest { range, limits }
    }
}

/// A read of several records by key.
pub struct KeysRequest {
    pub keys: Arc<[String]>,
    /// Bytes to reserve for the page, including `held`.
    pub memory: u64,
    /// The memory that the request already holds for its keys.
    pub held: Option<Share>,
    /// The revision of an earlier read that this one continues. It fails if one of the keys has changed since.
    pub revision: Option<u64>,
}

/// Size limits of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageLimits {
    /// Maximum number of records, at least 1.
    pub items: usize,
    /// Bytes of the tenant's memory to reserve. The page uses more only if its first record needs it.
    pub memory: u64,
}

/// A page of records. `L` is the position of the last row examined.
#[derive(Debug)]
pub struct PageResult<P, L> {
    pub page: P,
    /// The position to continue after, if there may be more records.
    pub next: Option<L>,
    pub info: ReadInfo,
}

impl App {
    /// Returns the consistency level of the caller's reads that name none. The read of a write or a condition must not use it.
    pub fn default_consistency(&self, principal: &Principal) -> Consistency {
        self.views.peek().default_consistency(principal.claimed_id()).into()
    }

    /// Reads one record. `response_len` returns the size of its response in bytes. A paged collection may lack its value: see
    /// [`Record::omission`].
    ///
    /// # Errors
    /// Those of [`App::admit`]; `too-stale`; `overloaded` when there is no memory for a large response; or no leader responded in time.
    pub async fn get(
        &self,
        principal: &Principal,
        tenant: &str,
        key: &str,
        options: ReadOptions,
        deadline: Instant,
        response_len: impl Fn(&Record, u64) -> u64,
    ) -> Result<GetResult, Failure> {
        let action = Action::new(tenant, Verb::Get, Keys::One(key), 0);
        let (admission, mut point) = self.read_point(principal, &action, options, deadline).await?;
        let tenant = admission.tenant().id;
        // Read at the log's time first, to detect an expiry that the log has not recorded.
        let clock_ms = point.view.clock_ms();
        let cached = point
            .view
            .get_cached(tenant, key, clock_ms)
            .map_err(|error| Failure::from(&error))?;
        let mut record = match cached {
            Some(record) => record,
            None => Box::pin(self.read_record(&point, tenant, key, deadline)).await?,
        };
        if record.take_if(|record| record.is_expired(point.now_ms)).is_some() && options.consistency == Consistency::Linearizable {
            point = Box::pin(self.record_time(&admission, point, deadline)).await?;
            record = Box::pin(self.read_record(&point, tenant, key, deadline)).await?;
        }
        let info = ReadInfo::new(&point, tenant);
        if record.is_some() && admission.tenant().config.limits.evicts() {
            self.group.record_read(tenant, key, info.revision);
        }
        let bytes = record.as_ref().map_or(0, |record| response_len(record, info.now_ms));
        let memory = self.memory(&admission);
        let (record, share) = if bytes <= UNTRACKED_BYTES {
            (record, None)
        } else if let Some(share) = memory.try_acquire(bytes) {
            (record, Some(share))
        } else {
            // Hold no memory while waiting for it. The record is read again from the same view afterwards.
            drop(record);
            let share = Box::pin(memory.acquire(bytes, deadline)).await?;
            (Box::pin(self.read_record(&point, tenant, key, deadline)).await?, Some(share))
        };
        Ok(GetResult {
            record,
            share,
            admission,
            info,
        })
    }

    /// Reads a record's revision (0 if it is absent) and the shard's latest revision, linearizably, for the conditions of a write. `action`
    /// is that write: the scope `read` is not needed, because a failed condition reveals the revision too.
    ///
    /// # Errors
    /// Those of [`App::admit`]; or no leader responded in time.
    pub async fn revision_before_write(
        &self,
        principal: &Principal,
        action: &Action<'_>,
        key: &str,
        deadline: Instant,
    ) -> Result<(u64, u64), Failure> {
        let read = async {
            let (admission, mut point) = self.read_point(principal, action, ReadOptions::default(), deadline).await?;
            let tenant = admission.tenant().id;
            let mut record = self.read_record(&point, tenant, key, deadline).await?;
            if record.take_if(|record| record.is_expired(point.now_ms)).is_some() {
                point = self.record_time(&admission, point, deadline).await?;
                record = self.read_record(&point, tenant, key, deadline).await?;
            }
            Ok((record.map_or(0, |record| record.revision), point.view.revision()))
        };
        read.await.map_err(|Failure(problem)| match problem.status {
            500.. => failure::not_applied(Failure(problem)),
            _ => Failure(problem),
        })
    }

    /// Moves an admitted read to a later point, whose time the log has recorded.
    async fn record_time(&self, admission: &Admission, point: ReadPoint, deadline: Instant) -> Result<ReadPoint, Failure> {
        let point = self.group.record_time(point, deadline).await?;
        self.after_long_write(admission, point, deadline).await
    }

    /// Moves an admitted read behind its tenant's long write.
    async fn after_long_write(&self, admission: &Admission, point: ReadPoint, deadline: Instant) -> Result<ReadPoint, Failure> {
        let point = self.unlocked_point(point, admission.tenant().id, deadline).await?;
        self.check_storage_id(&point.view, admission.tenant())?;
        Ok(point)
    }

    /// Reads a record from the store, as of the view's clock.
    async fn read_record(&self, point: &ReadPoint, tenant: TenantId, key: &str, deadline: Instant) -> Result<Option<Record>, Failure> {
        // The prefetcher allows more reads at a time, because it reads no large values.
        if let Some(prefetch) = self.prefetch(tenant, std::iter::once(key)) {
            prefetch.wait(deadline).await;
            if let Ok(Some(record)) = point.view.get_cached(tenant, key, point.view.clock_ms()) {
                return Ok(record);
            }
        }
        let view = Arc::clone(&point.view);
        let key = key.to_owned();
        blocking(&self.pools.points, tenant, deadline, move || {
            view.get(tenant, &key, view.clock_ms())
        })
        .await
    }

    /// [`App::read_point`] for a read of many records. A linearizable one waits until the log has recorded every expiry of the tenant.
    pub(super) async fn multi_read_point(
        &self,
        principal: &Principal,
        action: &Action<'_>,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<(Admission, ReadPoint), Failure> {
        let (admission, mut point) = self.read_point(principal, action, options, deadline).await?;
        if options.consistency == Consistency::Linearizable && point.view.may_have_unrecorded_expiry(point.now_ms) {
            let view = Arc::clone(&point.view);
            let tenant = admission.tenant().id;
            let now_ms = point.now_ms;
            let search = move || view.has_unrecorded_expiry(tenant, now_ms);
            if Box::pin(blocking(&self.pools.scans, tenant, deadline, search)).await? {
                point = Box::pin(self.record_time(&admission, point, deadline)).await?;
            }
        }
        Ok((admission, point))
    }

    /// Reads a page of a range. `new_page` creates the empty page from the read time (Unix milliseconds) and the reserved memory.
    ///
    /// A page ends early, with a position to continue from, after examining 10,000 rows or reading 16 MiB.
    ///
    /// # Errors
    /// Those of [`App::admit`]; `too-stale`; `overloaded` when there is no memory for the page; or no leader responded in time.
    pub async fn scan<P: PageSink + Send + 'static>(
        &self,
        principal: &Principal,
        tenant: &str,
        request: ScanRequest,
        options: ReadOptions,
        deadline: Instant,
        new_page: impl FnOnce(u64, Share) -> P + Send + 'static,
    ) -> Result<PageResult<P, ScanPosition>, Failure> {
        let ScanRequest { range, limits } = request;
        let action = Action::new(tenant, Verb::List, Keys::Range(&range), limits.memory);
        let (admission, point) = self.multi_read_point(principal, &action, options, deadline).await?;
        self.scan_at(&admission, point, range, limits, deadline, new_page).await
    }

    /// Like [`App::scan`], for a read that has been admitted with the page's memory.
    pub(super) async fn scan_at<P: PageSink + Send + 'static>(
        &self,
        admission: &Admission,
        point: ReadPoint,
        range: ScanRange,
        limits: PageLimits,
        deadline: Instant,
        new_page: impl FnOnce(u64, Share) -> P + Send + 'static,
    ) -> Result<PageResult<P, ScanPosition>, Failure> {
        let limits = ScanLimits {
            items: limits.items,
            rows: admission.estimate().rows,
            read_bytes: MAX_SCAN_BYTES,
        };
        self.fill_page(
            admission,
            point,
            None,
            deadline,
            new_page,
            move |point, tenant, is_waiting, page| point.view.scan(tenant, &range, limits, point.now_ms, is_waiting, page),
        )
        .await
    }

    /// Reads the existing records among `keys`, in that order and from one view. If the page fills up, [`PageResult::next`] is the number
    /// of keys examined. Fails like [`App::scan`].
    pub async fn get_many<P: PageSink + Send + 'static>(
        &self,
        principal: &Principal,
        tenant: &str,
        request: KeysRequest,
        options: ReadOptions,
        deadline: Instant,
        new_page: impl FnOnce(u64, Share) -> P + Send + 'static,
    ) -> Result<PageResult<P, usize>, Failure> {
        let KeysRequest {
            keys,
            memory,
            held,
            revision,
        } = request;
        let action = Action::new(tenant, Verb::List, Keys::Many(&keys), memory);
        let min_revision = options.min_revision.max(revision);
        let options = ReadOptions { min_revision, ..options };
        let (admission, point) = self.multi_read_point(principal, &action, options, deadline).await?;
        if let Some(since) = revision {
            let remaining = Remaining::Keys(keys.iter().cloned().collect());
            Box::pin(self.check_unchanged(admission.tenant(), &point.view, since, remaining, deadline)).await?;
        }
        if let Some(prefetch) = self.prefetch(admission.tenant().id, keys.iter()) {
            prefetch.wait(deadline).await;
        }
        let lru_group = admission.tenant().config.limits.evicts().then(|| self.group.clone());
        self.fill_page(
            &admission,
            point,
            held,
            deadline,
            new_page,
            move |point, tenant, is_waiting, page| {
                let Some(group) = &lru_group else {
                    return point.view.get_many(tenant, &keys, point.now_ms, is_waiting, page);
                };
                let revision = point.view.revision();
                let mut page = TrackedPage {
                    page,
                    group,
                    tenant,
                    revision,
                };
                point.view.get_many(tenant, &keys, point.now_ms, is_waiting, &mut page)
            },
        )
        .await
    }

    /// Reads records from a cold store in parallel, so that the caller finds them in the cache.
    pub fn prefetch(&self, tenant: TenantId, keys: impl Iterator<Item = impl AsRef<str>>) -> Option<Prefetch> {
        self.group.prefetcher().records(tenant, keys)
    }

    /// Fills a page by running `read` in a scan slot.
    pub(super) async fn fill_page<P: PageSink + Send + 'static, L: Send + 'static>(
        &self,
        admission: &Admission,
        point: ReadPoint,
        held: Option<Share>,
        deadline: Instant,
        new_page: impl FnOnce(u64, Share) -> P + Send + 'static,
        read: impl FnOnce(&ReadPoint, TenantId, &dyn Fn() -> bool, &mut IntactPage<P>) -> Result<PageEnd<L>, StoreError> + Send + 'static,
    ) -> Result<PageResult<P, L>, Failure> {
        let tenant = admission.tenant().id;
        let info = ReadInfo::new(&point, tenant);
        // Acquire memory last, so that a request waiting for a slot holds none except for a large body.
        let slot = acquire_slot(&self.pools.scans, tenant, deadline).await?;
        let bytes = admission.estimate().bytes_out;
        let share = self.memory(admission).acquire_or_grow(held, bytes, deadline).await?;
        let result = read_in_slot(slot, deadline, move |waiter| {
            let mut page = IntactPage {
                page: new_page(info.now_ms, share),
                damage: None,
            };
            Ok(match read(&point, tenant, &|| waiter.is_waiting(), &mut page)? {
                PageEnd::Complete => Some(Ok((page.page, None))),
                PageEnd::After(last) => Some(Ok((page.page, Some(last)))),
                PageEnd::NoSpace => Some(Err(page.damage.unwrap_or_else(memory_exhausted))),
                PageEnd::Cancelled => None,
            })
        });
        let (page, next) = result.await??;
        Ok(PageResult { page, next, info })
    }

    /// Returns the tenant's usage, limits and default read consistency.
    ///
    /// # Errors
    /// Those of [`App::admit`]; `too-stale`; or no leader responded in time.
    pub async fn usage(
        &self,
        principal: &Principal,
        tenant: &str,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<(Usage, ReadInfo), Failure> {
        let action = Action::new(tenant, Verb::Usage, Keys::None, 0);
        let (admission, point) = self.read_point(principal, &action, options, deadline).await?;
        let tenant = admission.tenant();
        let info = ReadInfo::new(&point, tenant.id);
        let id = tenant.id;
        let tombstones = point.view.tombstone_bytes(id);
        let used = blocking(&self.pools.scans, id, deadline, move || point.view.used(id, info.now_ms)).await?;
        let limits = tenant.config.limits.clone();
        let gauge = |used, provisioned| Gauge { used, provisioned };
        let usage = Usage {
            storage: gauge(used.storage, limits.quota_storage),
            keys: gauge(used.keys, limits.quota_keys),
            history: RetainedBytes { used: self.feeds.used(id) },
            tombstones: RetainedBytes { used: tombstones },
            limits,
            consistency: tenant.options.consistency,
        };
        Ok((usage, info))
    }

    /// Builds a large response on a blocking thread. Uses a scan slot, because it takes about as long as a scan. Fails with
    /// `deadline-exceeded`.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        admission: &Admission,
        deadline: Instant,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let slot = acquire_slot(&self.pools.scans, admission.tenant().id, deadline).await?;
        read_in_slot(slot, deadline, move |_| Ok(Some(work()))).await
    }

    /// Returns the admitted tenant's handle to the member's memory.
    pub fn memory(&self, admission: &Admission) -> TenantMemory<'_> {
        self.tenant_memory(admission.tenant().id)
    }

    /// Like `memory`, for a request that was admitted earlier.
    pub fn tenant_memory(&self, tenant: TenantId) -> TenantMemory<'_> {
        TenantMemory::new(&self.memory, &self.waiting, tenant)
    }

    /// Admits a read and returns the point to read at. Every wait is boxed, to keep the future small for local reads, which rarely wait.
    pub(super) async fn read_point(
        &self,
        principal: &Principal,
        action: &Action<'_>,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<(Admission, ReadPoint), Failure> {
        let ReadOptions {
            consistency,
            min_revision,
            count_as,
        } = options;
        let scope = match consistency {
            Consistency::Linearizable | Consistency::Leader => RateScope::Leader,
            Consistency::Bounded(_) | Consistency::Any => RateScope::Local,
        };
        // Apply the rate limit before anything slow. If the latest view does not admit the request, it is counted once a newer view has.
        let mut uncounted = count_as == CountAs::Request;
        let mut payer = None;
        let mut early = None;
        if (uncounted && scope == RateScope::Leader) || min_revision.is_some() {
            early = match self.admit_cached(principal, action) {
                Ok(admission) => Some(admission),
                Err(denial) if principal.is_denial_final(denial.0.code) => return Err(denial),
                // A revoked token must not take its tenant's wait slots.
                Err(_) if min_revision.is_some() => Some(Box::pin(self.admit_part(principal, *action, deadline)).await?),
                Err(_) => None,
            };
            if uncounted && let Some(admission) = &early {
                self.count_request(admission, scope)?;
                payer = Some(admission.tenant().id);
                uncounted = false;
            }
        }
        if let Some(revision) = min_revision {
            Box::pin(self.unless_moved(principal.claimed_id(), self.wait_for_revision(principal, revision, deadline))).await?;
        }
        let point = match consistency {
            Consistency::Linearizable => Box::pin(self.group.read_barrier_for(payer, Barrier::Quorum, deadline)).await,
            Consistency::Leader => Box::pin(self.group.read_barrier_for(payer, Barrier::Lease, deadline)).await,
            Consistency::Bounded(_) | Consistency::Any => self.group.local_read(),
        };
        let mut point = point?;
        if point.age.is_some_and(|age| age > ACCESS_LEASE) {
            drop(point);
            Box::pin(self.group.renew_access_lease()).await;
            point = self.group.local_read()?;
        }
        if let Consistency::Bounded(bound) = consistency
            && point.age.is_none_or(|age| age > bound)
        {
            return Err(failure::too_stale(bound, point.age));
        }
        if let Some(admission) = early.filter(|admission| admission.holds_in(&point.view) && !point.view.is_locked(admission.tenant().id)) {
            return Ok((admission, point));
        }
        let freshness = match consistency {
            Consistency::Linearizable => Freshness::UpToDate,
            Consistency::Leader | Consistency::Bounded(_) | Consistency::Any => Freshness::MayLag,
        };
        let admission = match self.admit_in(&point.view, freshness, principal, action, deadline).await {
            // Only an up-to-date view may deny access.
            Err(_) if freshness == Freshness::MayLag => {
                let admission = Box::pin(self.admit_part(principal, *action, deadline)).await?;
                self.check_storage_id(&point.view, admission.tenant())?;
                admission
            }
            decision => decision?,
        };
        if uncounted {
            self.count_request(&admission, scope)?;
        }
        if point.view.is_locked(admission.tenant().id) {
            point = Box::pin(self.after_long_write(&admission, point, deadline)).await?;
        }
        Ok((admission, point))
    }

    /// Waits until this member has applied a revision.
    async fn wait_for_revision(&self, principal: &Principal, revision: u64, deadline: Instant) -> Result<(), Failure> {
        let applied = self.views.peek().revision();
        if revision <= applied {
            return Ok(());
        }
        let _slot = try_wait_slot(&self.waiting, self.storage_id(principal))?;
        if self.is_too_far_ahead(revision, deadline).await {
            return Err(failure::revision_too_far_ahead(revision, applied));
        }
        match self.group.wait_revision(revision, deadline).await {
            Err(ReadError::Deadline) => Err(failure::revision_not_reached(revision, self.views.latest().revision())),
            other => other.map_err(Failure::from),
        }
    }
}

impl ReadInfo {
    pub(super) fn new(point: &ReadPoint, tenant: TenantId) -> Self {
        ReadInfo {
            tenant,
            revision: point.view.revision(),
            now_ms: point.now_ms,
            age: point.age,
        }
    }
}
