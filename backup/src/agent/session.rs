//! The copy of one shard into one timeline. It ends when the shard's history diverges from the timeline.

use std::{
    sync::{Arc, MutexGuard},
    time::Duration,
};

use kvfleet_api::backup::{Begin, FROM_POINTER, IncrementRequest};
use tokio::sync::Notify;

use super::{
    context::Context,
    limits::{SMALL_STREAM_BYTES, Slots},
    progress::{ShardProgress, SharedProgress, TenantProgress},
};
use crate::{
    error::{Error, Result},
    members::{CopyStream, Shard},
    repository::{
        IncrementWriter, Repository,
        names::{TenantKey, Timeline},
    },
};

/// Requests are retried for the duration of an election. After that, the error belongs in the status.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// A storage id that no tenant has.
pub(super) const NO_TENANT: u32 = u32::MAX;

pub(super) struct Session {
    pub(super) context: Arc<Context>,
    pub(super) repository: Repository,
    pub(super) timeline: Timeline,
    pub(super) shard: Shard,
    pub(super) progress: SharedProgress,
    pub(super) diverged: Notify,
}

impl Session {
    pub(super) fn new(context: &Arc<Context>, repository: &Repository, timeline: Timeline, progress: ShardProgress) -> Arc<Self> {
        Arc::new(Session {
            context: Arc::clone(context),
            repository: repository.clone(),
            shard: context.members.shard(timeline.shard).with_retry_timeout(RETRY_TIMEOUT),
            timeline,
            progress: SharedProgress::new(progress),
            diverged: Notify::new(),
        })
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, ShardProgress> {
        self.progress.lock()
    }

    /// Returns `None` if the tenant no longer exists.
    pub(super) fn with_tenant<T>(&self, id: u32, action: impl FnOnce(&mut TenantProgress) -> T) -> Option<T> {
        self.progress().tenants.get_mut(&id).map(action)
    }

    /// Ends the session, whose supervisor then cancels the calling task.
    pub(super) async fn diverge<T>(&self) -> T {
        self.diverged.notify_one();
        std::future::pending().await
    }

    /// Requests an increment from `shard`, which is this session's or one of its members.
    pub(super) async fn request(&self, shard: &Shard, request: &IncrementRequest) -> Result<CopyStream> {
        let request = IncrementRequest {
            from_is_view: request.from == self.progress().newest_view,
            ..request.clone()
        };
        match shard.increment(&request).await {
            Ok(stream) if stream.begin().from == request.from => Ok(stream),
            Ok(stream) => {
                let message = format!("the member at {} sent another increment than requested", stream.member());
                Err(Error::internal(message))
            }
            Err(failed) if failed.conflict() == Some(FROM_POINTER) => self.diverge().await,
            Err(failed) => Err(failed.into()),
        }
    }

    /// Must precede storing anything from the view of `begin`.
    ///
    /// A member checks only the position from which an increment starts. Full copies and other increments may have been read from later
    /// views, whose changes the shard may have lost since. An increment for no tenant checks the newest of those views.
    pub(super) async fn verify_history(&self, begin: &Begin) -> Result<()> {
        let from = self.progress().newest_view;
        if from != begin.from && from != begin.view {
            let probe = IncrementRequest {
                from,
                tenant: Some(NO_TENANT),
                ..IncrementRequest::default()
            };
            let mut stream = self.request(&self.shard, &probe).await?;
            while stream.next().await?.is_some() {}
        }
        let mut progress = self.progress();
        progress.newest_view = progress.newest_view.max(begin.view);
        Ok(())
    }

    /// Whether the tenant has left the shard, or no longer exists. Members still serve the increments of a tenant that has left to its
    /// mover. Check this after requesting one, because it must not become a recovery point.
    pub(super) async fn has_left(&self, id: u32) -> Result<bool> {
        Ok(self.shard.listing().await?.tenants.iter().all(|tenant| tenant.id != id))
    }

    /// Stores an increment of the shard or of one tenant. The caller holds a slot.
    pub(super) async fn store(&self, stream: &mut CopyStream, tenant: Option<&TenantKey>) -> Result<()> {
        self.try_store(stream, tenant, None).await.map(drop)
    }

    /// Like [`Self::store`], but a large increment takes one of `slots`. If none is free, it stores nothing and returns `false`, because
    /// waiting would use up the stream's deadline.
    pub(super) async fn try_store(&self, stream: &mut CopyStream, tenant: Option<&TenantKey>, mut slots: Option<&Slots>) -> Result<bool> {
        self.verify_history(stream.begin()).await?;
        let recipients = &self.context.options.recipients;
        let mut writer = IncrementWriter::new(&self.repository, &self.timeline, recipients, tenant, stream.begin())?;
        let mut bytes = 0;
        let mut _slot = None;
        while let Some(chunk) = stream.next().await? {
            bytes += chunk.len();
            if let Some(slots) = slots.take_if(|_| bytes > SMALL_STREAM_BYTES) {
                let Some(slot) = slots.try_acquire() else { return Ok(false) };
                _slot = Some(slot);
            }
            writer.write(&chunk).await?;
        }
        writer.finish(!stream.fingerprinted().is_empty()).await.map(|()| true)
    }

    /// Updates the earliest recovery point, after the progress has recorded a stored increment.
    pub(super) fn record_point(&self, begin: &Begin) {
        let has_point = self.progress().tenants.values().any(TenantProgress::has_intact_point);
        if has_point && begin.is_point() {
            self.context.board().record_point(begin.read_at_ms);
        }
    }

    /// `cause` completes a sentence about the tenant.
    pub(super) fn record_restart(&self, tenant: &str, cause: &str) {
        let message = format!("the tenant {tenant} needs a new full copy, because {cause}");
        self.context.board().record_restart(message);
    }
}
