//! Compares a session with the repository, and restarts the chains that can no longer be restored.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::TryStreamExt;
use kvfleet_api::backup::Position;

use super::{
    recipients,
    session::Session,
    summary::{self, last_point},
    ticks::Tick,
};
use crate::{
    error::{Error, Result},
    repository::{
        PartRef, manifest,
        names::{DAMAGE_DIRECTORY, Object, TenantKey},
    },
};

const AUDIT_INTERVAL: Duration = Duration::from_secs(3_600);
/// The markers of damage are listed after this many intervals, and at least every minute.
const INTERVALS_PER_POLL: u32 = 4;
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Audits every hour, and when damage is reported.
pub(super) async fn run(session: Arc<Session>) {
    let context = &session.context;
    let interval = AUDIT_INTERVAL.min(context.options.full_every / 2).max(context.interval());
    let mut audited = Tick::now();
    let mut known = session.progress().damage_markers.clone();
    let sample = std::mem::take(&mut session.progress().unscrubbed);
    let mut is_due = Box::pin(scrub(&session, sample)).await;
    loop {
        let mut result = Ok(());
        if is_due || session.progress().is_audited {
            result = poll(&session, &mut known, is_due || audited.elapsed() >= interval)
                .await
                .map(|at| audited = at.unwrap_or(audited));
        }
        is_due &= result.is_err();
        {
            let mut progress = session.progress();
            let task = format_args!("the audit of shard {}", session.timeline.shard);
            progress.audit_problem.record(task, &result);
            progress.is_audited |= result.is_ok();
        }
        if context.options.once && result.is_ok() {
            return;
        }
        tokio::time::sleep((context.interval() * INTERVALS_PER_POLL).min(MAX_POLL_INTERVAL).min(interval)).await;
    }
}

/// Audits if that is due or a marker is new, and then returns the time.
async fn poll(session: &Session, known: &mut BTreeSet<String>, is_due: bool) -> Result<Option<Tick>> {
    let markers = session.repository.list(&format!("{}/{DAMAGE_DIRECTORY}", session.timeline));
    let markers: BTreeSet<_> = markers.map_ok(|marker| marker.name).try_collect().await?;
    if !is_due && markers.is_subset(known) {
        return Ok(None);
    }
    Box::pin(audit(session)).await?;
    *known = markers;
    Ok(Some(Tick::now()))
}

async fn audit(session: &Session) -> Result<()> {
    let expected: Vec<(TenantKey, u64, Position)> = {
        let progress = session.progress();
        let copied = progress.tenants.values().filter(|tenant| tenant.last_full().is_some());
        copied
            .map(|tenant| (tenant.key.clone(), tenant.generation(), progress.reach(tenant)))
            .collect()
    };
    let timelines = summary::timelines(&session.context, &session.repository, session.timeline.shard).await?;
    let summary = summary::read(&session.context, &session.repository, &session.timeline, &timelines).await?;
    // Another agent has written to the timeline for other recipients.
    if recipients::differ(&session.context, &summary) {
        recipients::reconcile(session, &summary).await?;
    }
    for (key, generation, reach) in expected {
        let coverages = summary.tenants.get(&key).map_or(&[][..], Vec::as_slice);
        let cause = match summary.damage.get(&key.id) {
            Some(cause) => cause,
            None if coverages.iter().any(|coverage| coverage.reach >= reach) => continue,
            // For example, through a lifecycle rule of the bucket.
            None => "objects of its chain have disappeared from the repository",
        };
        let abandoned = session.with_tenant(key.id, |tenant| {
            (tenant.generation() == generation).then(|| {
                tenant.abandon_chain();
                // The start of the lag depends on the point, so it is read before the point is replaced.
                tenant.first_seen = tenant.lag_start();
                tenant.point = last_point(coverages);
                tenant.damage = Some(cause.to_owned());
            })
        });
        if abandoned.flatten().is_some() {
            session.record_restart(&key.name, cause);
        }
    }
    Ok(())
}

const MAX_SCRUB_BYTES: usize = 64 << 20;
const MAX_SCRUB_OBJECTS: usize = 256;

/// Verifies a random sample of the chains that an agent resumes, which is all of a small backup. The agent has no key, so an encrypted
/// increment, whose checksum is inside it, is left to the drills.
///
/// Marks the damaged objects among the manifests and parts in `sample`. Returns whether there are any.
async fn scrub(session: &Session, mut sample: Vec<PartRef>) -> bool {
    let mut bytes = 0;
    let mut has_damage = false;
    let _slot = session.context.limits.scrubs.acquire().await;
    for _ in 0..MAX_SCRUB_OBJECTS {
        if bytes >= MAX_SCRUB_BYTES {
            break;
        }
        let Some(part) = sample.pop() else { break };
        let marked = match verify(session, part, &mut sample).await {
            Ok(size) => {
                bytes += size;
                continue;
            }
            Err(error) => mark(session, error).await,
        };
        // The other tasks report an unreachable repository.
        if let Err(error) = marked {
            tracing::warn!("cannot verify the chains of shard {}: {error}", session.timeline.shard);
            break;
        }
        has_damage = true;
    }
    has_damage
}

async fn mark(session: &Session, error: Error) -> Result<()> {
    let object = error
        .object
        .as_deref()
        .and_then(|name| session.timeline.object(name))
        .ok_or(error)?;
    session
        .repository
        .mark(&session.timeline.name(&Object::Damaged(Box::new(object))))
        .await
}

/// Returns the size of the object. The parts of a manifest are added to `sample`.
async fn verify(session: &Session, part: PartRef, sample: &mut Vec<PartRef>) -> Result<usize> {
    if part.name.ends_with(".json") {
        let mut parts = manifest::parts(&session.repository, &part.name).await?;
        fastrand::shuffle(&mut parts);
        sample.extend(parts);
        return Ok(0);
    }
    let content = session.repository.get(&part.name).await?;
    let size = content.len();
    let verified = tokio::task::spawn_blocking(move || part.verify(content)).await;
    verified.map_err(|error| Error::internal(error.to_string()))?.map(|()| size)
}
