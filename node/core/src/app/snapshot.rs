//! Reads one revision of a key range in many steps, at the pace of a client.
//!
//! If the held view has been released, the read continues on the current view, provided that the change history shows no change of the
//! remaining keys. A resumed read starts with the same check.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::{export::parts::PART_BYTES, record::Consistency};
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::Admission,
    blocking::{acquire_slot, read_in_slot},
    collections::omission::tree_failure,
    held_view::HeldView,
    memory::memory_exhausted,
    principal::Principal,
    read::{CountAs, PageLimits, PageResult, ReadInfo, ReadOptions},
    service::App,
    unchanged::{Remaining, check_not_replaced},
};
use crate::{
    limits::fair_share::Share,
    protocol::problem::Failure,
    raft::ReadPoint,
    state::{Header, PageSink, ScanPosition, ScanRange},
};

/// Each step is authorised on the current view, and reads the held one.
pub struct Snapshot {
    principal: Principal,
    tenant: String,
    options: ReadOptions,
    /// `None` until the first step, unless the read is resumed.
    revision: Option<u64>,
    /// The last revision at which the remaining keys are known to be unchanged.
    checked_revision: Option<u64>,
    /// The read time of the held view.
    now_ms: u64,
    view: HeldView,
}

impl Snapshot {
    /// Prepares a read of the current state, or with `revision` the rest of an earlier read.
    pub fn new(principal: Principal, tenant: String, revision: Option<u64>, options: ReadOptions) -> Self {
        let min_revision = options.min_revision.max(revision);
        Snapshot {
            principal,
            tenant,
            options: ReadOptions { min_revision, ..options },
            revision,
            checked_revision: revision,
            now_ms: 0,
            view: HeldView::default(),
        }
    }

    /// Returns the revision of all steps. Call it after the first one.
    pub fn revision(&self) -> u64 {
        self.revision.unwrap_or_default()
    }

    /// Reads the first page of `rest`, which is what remains of the range.
    ///
    /// # Errors
    /// Those of [`App::scan`]; `revision-compacted` if the revision is no longer available.
    pub async fn scan<P: PageSink + Send + 'static>(
        &mut self,
        app: &App,
        rest: ScanRange,
        limits: PageLimits,
        deadline: Instant,
        new_page: impl FnOnce(u64, Share) -> P + Send + 'static,
    ) -> Result<PageResult<P, ScanPosition>, Failure> {
        let (admission, point) = self.point(app, &rest, limits.memory, deadline).await?;
        app.scan_at(&admission, point, rest, limits, deadline, new_page).await
    }

    /// Returns the part of a paged collection that starts at `position`, with the memory for it and for its line. The collection is the
    /// first record of `rest`. Fails like [`Snapshot::scan`].
    pub async fn read_part(
        &mut self,
        app: &App,
        rest: &ScanRange,
        key: &str,
        header: &Header,
        position: usize,
        deadline: Instant,
    ) -> Result<PageResult<(Bytes, Share), usize>, Failure> {
        let (admission, point) = self.point(app, rest, 0, deadline).await?;
        let info = ReadInfo::new(&point, admission.tenant().id);

        let slot = acquire_slot(&app.pools.scans, info.tenant, deadline).await?;
        let mut share = app.memory(&admission).acquire(3 * PART_BYTES as u64, deadline).await?;

        let header = header.clone();
        let read = read_in_slot(slot, deadline, move |_| {
            let collection = point.view.collection(info.tenant, &header);
            Ok(Some(collection.and_then(|collection| collection.part(position, PART_BYTES))))
        });
        let (json, next) = read.await?.map_err(|error| tree_failure(key, error))?;

        if !share.try_grow(3 * json.len() as u64) {
            return Err(memory_exhausted());
        }
        Ok(PageResult {
            page: (json, share),
            next,
            info,
        })
    }

    /// Admits a step, and returns a point at which `rest` has the state of the snapshot's revision.
    async fn point(&mut self, app: &App, rest: &ScanRange, bytes: u64, deadline: Instant) -> Result<(Admission, ReadPoint), Failure> {
        let action = Action::new(&self.tenant, Verb::List, Keys::Range(rest), bytes);
        let (admission, current) = app.multi_read_point(&self.principal, &action, self.options, deadline).await?;
        let revision = *self.revision.get_or_insert(current.view.revision());

        if let Some(view) = self.view.get() {
            check_not_replaced(admission.tenant(), revision)?;
            let now_ms = self.now_ms;
            return Ok((admission, ReadPoint { view, now_ms, age: None }));
        }

        if let Some(since) = self.checked_revision {
            let remaining = Remaining::Range {
                prefix: rest.prefix.clone().unwrap_or_default(),
                start_after: rest.start_after.clone().unwrap_or_default(),
            };
            app.check_unchanged(admission.tenant(), &current.view, since, remaining, deadline)
                .await?;
        }
        self.hold(app, &current);
        Ok((admission, current))
    }

    fn hold(&mut self, app: &App, point: &ReadPoint) {
        self.checked_revision = Some(point.view.revision());
        self.now_ms = point.now_ms;
        self.options = ReadOptions {
            consistency: Consistency::Any,
            min_revision: self.checked_revision,
            count_as: CountAs::Part,
        };
        self.view = HeldView::new(Arc::clone(&point.view), &app.views);
    }
}
