//! Reads one revision of a large collection in parts, at the pace of a client.
//!
//! A view keeps all later writes in memory. So each part comes from the newest view that still has the revision, and the last such view is
//! released when the member has written too much since.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use kvfleet_api::{Code, export::parts::PART_BYTES};
use tokio::time::{Instant, sleep};

use super::omission::tree_failure;
use crate::{
    app::{
        action::{Action, Keys, Verb},
        blocking::{acquire_slot, blocking, read_in_slot},
        memory::memory_exhausted,
        principal::Principal,
        read::{PageResult, ReadInfo, ReadOptions},
        service::App,
    },
    limits::fair_share::Share,
    protocol::problem::Failure,
    runtime::memory::MemoryBudget,
    state::{Header, TenantId, View, Views},
};

const RELEASE_INTERVAL: Duration = Duration::from_millis(100);
/// A view also keeps old rows on disk.
const MAX_VIEW_AGE_MS: u64 = 600_000;

#[derive(Clone)]
pub struct PartReader {
    tenant: TenantId,
    pub key: String,
    pub header: Header,
    /// The newest view that is known to have this header.
    view: Arc<ArcSwapOption<View>>,
}

impl App {
    /// Returns `None` if the key is not a paged collection. Fails like [`App::get`].
    pub async fn open_parts(
        &self,
        principal: &Principal,
        tenant: &str,
        key: String,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<Option<PartReader>, Failure> {
        let action = Action::new(tenant, Verb::Get, Keys::One(&key), 0);
        let (admission, point) = self.read_point(principal, &action, options, deadline).await?;
        let tenant = admission.tenant().id;
        let view = Arc::new(ArcSwapOption::new(Some(Arc::clone(&point.view))));
        tokio::spawn(release_when_old(Arc::downgrade(&view), self.views.clone()));
        let open = move || {
            let header = point.view.header(tenant, &key)?.filter(|header| header.paged().is_some());
            Ok(header.map(|header| PartReader { tenant, key, header, view }))
        };
        blocking(&self.pools.points, tenant, deadline, open).await
    }
}

impl PartReader {
    /// Returns the part that starts at `position`, with the memory for it and for its line.
    ///
    /// # Errors
    /// Those of [`App::scan`]; `overloaded` if the revision is no longer available.
    pub async fn read(
        &self,
        app: &App,
        principal: &Principal,
        tenant: &str,
        position: usize,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<PageResult<(Bytes, Share), usize>, Failure> {
        let action = Action::new(tenant, Verb::Get, Keys::One(&self.key), 0);
        let (admission, point) = app.read_point(principal, &action, options, deadline).await?;
        let info = ReadInfo::new(&point, admission.tenant().id);

        let slot = acquire_slot(&app.pools.scans, info.tenant, deadline).await?;
        let mut share = app.memory(&admission).acquire(3 * PART_BYTES as u64, deadline).await?;

        let PartReader { tenant, key, header, view } = self.clone();
        let read = read_in_slot(slot, deadline, move |_| {
            // If the collection is unchanged, switch to the current view, so that the older one can be released.
            if tenant == info.tenant
                && point
                    .view
                    .header(tenant, &key)?
                    .is_some_and(|current| current.revision == header.revision)
            {
                view.store(Some(point.view));
            }

            Ok(Some(view.load_full().ok_or_else(|| outdated(&key)).and_then(|view| {
                let part = view
                    .collection(tenant, &header)
                    .and_then(|collection| collection.part(position, PART_BYTES));
                part.map_err(|error| tree_failure(&key, error))
            })))
        });
        let (json, next) = read.await??;

        if !share.try_grow(3 * json.len() as u64) {
            return Err(memory_exhausted());
        }
        Ok(PageResult {
            page: (json, share),
            next,
            info,
        })
    }
}

/// Runs as a task, because nothing polls the reader while its client is stalled. Ends with the reader.
async fn release_when_old(held: Weak<ArcSwapOption<View>>, views: Views) {
    let is_old = |view: &Arc<View>| {
        let latest = views.latest();
        latest.written_bytes().saturating_sub(view.written_bytes()) > MemoryBudget::current().memtables
            || latest.clock_ms().saturating_sub(view.clock_ms()) > MAX_VIEW_AGE_MS
    };
    loop {
        sleep(RELEASE_INTERVAL).await;
        let Some(held) = held.upgrade() else { return };
        held.rcu(|view| view.clone().filter(|view| !is_old(view)));
    }
}

fn outdated(key: &str) -> Failure {
    let detail = format!(
        "key {key:?} changed during its export, and the member cannot keep the earlier state any longer; read the export faster, pause \
         the writes to this key, or use `kvbackup export`"
    );
    Failure::new(Code::Overloaded, detail)
}
