//! Changes of records that one member no longer has and another does: it was replaced, or has received a copy of the state. In: what a feed lacks.
//! Out: the changes, a page at a time. Absent: who may see them (`app`); the member that is asked looks at its own files only, so a question never
//! travels on.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use super::{
    core::Core,
    engine::encoding::{HistoryRequest, HistoryResponse, RpcBody},
};
use crate::{
    changefeed::{Compacted, Feeds, ReadLimits, decode_batch, encode_batch},
    peer::{Lane, RpcMethod},
    runtime,
    state::{ChangeBatch, TenantId},
};

/// How long one member may take: another may have the changes too.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Looks for other members at a time. Each may read 32 MiB.
const MAX_CONCURRENT_READS: usize = 4;

/// What a feed asks for.
#[derive(Clone, Debug)]
pub struct HistoryQuery {
    /// Whose changes.
    pub tenant: TenantId,
    /// Of keys that begin so.
    pub prefix: Arc<str>,
    /// From where on.
    pub start: HistoryStart,
    /// How many.
    pub limits: ReadLimits,
}

/// Where what is lacking begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryStart {
    /// After this revision.
    After(u64),
    /// At this moment, Unix milliseconds. Then the answer has no changes, and ends before it.
    AtTime(u64),
}

pub(super) struct RemoteHistory {
    core: Arc<Core>,
    /// This member's own.
    feeds: OnceLock<Feeds>,
    permits: Arc<Semaphore>,
}

impl RemoteHistory {
    pub(super) fn new(core: Arc<Core>) -> Self {
        RemoteHistory {
            core,
            feeds: OnceLock::new(),
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_READS)),
        }
    }

    pub(super) fn set_feeds(&self, feeds: Feeds) {
        // A second data port of one member would have the same.
        let _ = self.feeds.set(feeds);
    }

    /// Asks one member after the other, the leader first: it is never behind.
    pub(super) async fn fetch(&self, query: &HistoryQuery, deadline: Instant) -> Option<ChangeBatch> {
        let leader = self.core.leadership.borrow().leader;
        let mut peers = self.core.peers();
        peers.sort_by_key(|peer| Some(peer.id) != leader);
        for peer in peers {
            let until = deadline.min(Instant::now() + PEER_TIMEOUT);
            let request = query.to_request(until.saturating_duration_since(Instant::now()));
            let response = self
                .core
                .transport
                .call(&peer, Lane::Calls, RpcMethod::History, request.encode(), until);
            // One that does not answer, or does not know the call, has nothing for us.
            let Ok(response) = response.await else { continue };
            let batch = HistoryResponse::decode(response)
                .ok()
                .and_then(|response| decode_batch(response.batch));
            if batch.is_some() {
                return batch;
            }
        }
        None
    }

    pub(super) async fn serve(&self, request: HistoryRequest) -> HistoryResponse {
        let until = Instant::now() + Duration::from_millis(request.timeout_ms.into());
        let batch = self
            .read_local(request, until)
            .await
            .map(|changes| encode_batch(&changes))
            .unwrap_or_default();
        HistoryResponse { batch }
    }

    async fn read_local(&self, request: HistoryRequest, until: Instant) -> Option<ChangeBatch> {
        let history = self.feeds.get()?.reader(TenantId(request.tenant));
        let permit = timeout_at(until, Arc::clone(&self.permits).acquire_owned()).await.ok()?.ok()?;
        let read = move || {
            let _permit = permit;
            let in_time = || Instant::now() < until;
            let (through, list) = match request.before_ms {
                Some(time_ms) => (history.revision_before(time_ms)?, Vec::new()),
                None => {
                    let limits = ReadLimits {
                        changes: usize::try_from(request.max_changes).unwrap_or(usize::MAX).max(1),
                        bytes: request.max_bytes,
                    };
                    let page = history.read(&request.prefix, request.after, limits, &in_time)?;
                    (page.through, page.changes)
                }
            };
            Ok::<_, Compacted>(ChangeBatch {
                before: request.after,
                after: through,
                time_ms: 0,
                changes: list,
                deleted_tenants: Vec::new(),
            })
        };
        let changes = runtime::blocking(read).await.ok()?.ok()?;
        // A member that is behind the asker has nothing for it, and would be asked again without end.
        (request.before_ms.is_some() || changes.after > request.after).then_some(changes)
    }
}

impl HistoryQuery {
    fn to_request(&self, timeout: Duration) -> HistoryRequest {
        let (after, before_ms) = match self.start {
            HistoryStart::After(revision) => (revision, None),
            HistoryStart::AtTime(time_ms) => (0, Some(time_ms)),
        };
        HistoryRequest {
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            tenant: self.tenant.0,
            prefix: self.prefix.to_string(),
            after,
            before_ms,
            max_changes: self.limits.changes as u64,
            max_bytes: self.limits.bytes,
        }
    }
}
