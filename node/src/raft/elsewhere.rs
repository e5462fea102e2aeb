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
    engine::encoding::{Body, HistoryAnswer, HistoryCall},
};
use crate::{
    changefeed::{Feeds, Gone, Limits, pack, unpack},
    peer::{Lane, Method},
    runtime,
    state::{Changes, TenantId},
};

/// How long one member may take: another may have the changes too.
const PATIENCE: Duration = Duration::from_secs(3);
/// Looks for other members at a time. Each may read 32 MiB.
const LOOKS: usize = 4;

/// What a feed asks for.
#[derive(Clone, Debug)]
pub struct Lacking {
    /// Whose changes.
    pub tenant: TenantId,
    /// Of keys that begin so.
    pub prefix: Arc<str>,
    /// From where on.
    pub begin: Begin,
    /// How many.
    pub limits: Limits,
}

/// Where what is lacking begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// After this revision.
    After(u64),
    /// At this moment, Unix milliseconds. Then the answer has no changes, and ends before it.
    Moment(u64),
}

pub(super) struct Elsewhere {
    core: Arc<Core>,
    /// This member's own.
    feeds: OnceLock<Feeds>,
    looks: Arc<Semaphore>,
}

impl Elsewhere {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Elsewhere {
            core,
            feeds: OnceLock::new(),
            looks: Arc::new(Semaphore::new(LOOKS)),
        }
    }

    pub(super) fn tell(&self, feeds: Feeds) {
        // A second data port of one member would have the same.
        let _ = self.feeds.set(feeds);
    }

    /// Asks one member after the other, the leader first: it is never behind.
    pub(super) async fn ask(&self, lacking: &Lacking, deadline: Instant) -> Option<Changes> {
        let leader = self.core.leadership.borrow().leader;
        let mut others = self.core.others();
        others.sort_by_key(|other| Some(other.id) != leader);
        for other in others {
            let until = deadline.min(Instant::now() + PATIENCE);
            let call = lacking.call(until.saturating_duration_since(Instant::now()));
            let answer = self.core.transport.call(&other, Lane::Calls, Method::History, call.encode(), until);
            // One that does not answer, or does not know the call, has nothing for us.
            let Ok(answer) = answer.await else { continue };
            let batch = HistoryAnswer::decode(answer).ok().and_then(|answer| unpack(answer.batch));
            if batch.is_some() {
                return batch;
            }
        }
        None
    }

    pub(super) async fn answer(&self, call: HistoryCall) -> HistoryAnswer {
        let until = Instant::now() + Duration::from_millis(call.patience_ms.into());
        let batch = self.look(call, until).await.map(|changes| pack(&changes)).unwrap_or_default();
        HistoryAnswer { batch }
    }

    async fn look(&self, call: HistoryCall, until: Instant) -> Option<Changes> {
        let kept = self.feeds.get()?.kept(TenantId(call.tenant));
        let place = timeout_at(until, Arc::clone(&self.looks).acquire_owned()).await.ok()?.ok()?;
        let look = move || {
            let _place = place;
            let is_wanted = || Instant::now() < until;
            let (through, list) = match call.before_ms {
                Some(moment) => (kept.before(moment)?, Vec::new()),
                None => {
                    let limits = Limits {
                        changes: usize::try_from(call.changes).unwrap_or(usize::MAX).max(1),
                        bytes: call.bytes,
                    };
                    let page = kept.read(&call.prefix, call.after, limits, &is_wanted)?;
                    (page.through, page.changes)
                }
            };
            Ok::<_, Gone>(Changes {
                before: call.after,
                after: through,
                time_ms: 0,
                list,
                deleted: Vec::new(),
            })
        };
        let found = runtime::blocking(look).await.ok()?.ok()?;
        // A member that is behind the asker has nothing for it, and would be asked again without end.
        (call.before_ms.is_some() || found.after > call.after).then_some(found)
    }
}

impl Lacking {
    fn call(&self, patience: Duration) -> HistoryCall {
        let (after, before_ms) = match self.begin {
            Begin::After(revision) => (revision, None),
            Begin::Moment(moment) => (0, Some(moment)),
        };
        HistoryCall {
            patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
            tenant: self.tenant.0,
            prefix: self.prefix.to_string(),
            after,
            before_ms,
            changes: self.limits.changes as u64,
            bytes: self.limits.bytes,
        }
    }
}
