//! Stores the increments of a tenant that the shard's increments omit, for its size or because a member lacks its history.

use std::time::Duration;

use kvfleet_api::backup::{IncrementRequest, Position};

use super::{session::Session, ticks::Tick};
use crate::{error::Result, members::CopyStream};

/// The time to wait for an unreachable member, which may be the only one with a tenant's history.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(30);

enum Source {
    Stream(Box<CopyStream>),
    /// All members that have responded lack the history.
    NoHistory {
        is_unanimous: bool,
    },
    Deleted,
}

/// Stores one increment, and returns the delay before the next one.
pub(super) async fn copy(session: &Session, id: u32) -> Result<Duration> {
    let _slot = session.context.limits.own_increments.acquire().await;
    let requested = Tick::now();
    let interval = session.context.interval();
    let start = session.with_tenant(id, |tenant| {
        tenant
            .needs_own_increments()
            .then(|| (tenant.key.clone(), tenant.reach, tenant.increment_size.max_bytes()))
    });
    let Some((key, from, max_bytes)) = start.flatten() else {
        return Ok(Duration::ZERO);
    };
    match find_source(session, id, from, max_bytes).await? {
        Source::Stream(_) if session.has_left(id).await? => {}
        Source::Stream(mut stream) => {
            let stored = session.store(&mut stream, Some(&key)).await;
            if stream.is_broken() {
                session.with_tenant(id, |tenant| tenant.increment_size.record_broken());
            }
            stored?;
            let begin = stream.begin();
            session.with_tenant(id, |tenant| {
                tenant.increment_size.record_stored(begin.is_point(), requested.elapsed());
                tenant.record_own_increment(begin, requested);
            });
            session.record_point(begin);
            if !begin.is_point() && begin.to > from {
                return Ok(Duration::ZERO);
            }
        }
        Source::NoHistory { is_unanimous } => {
            let had_full = session.with_tenant(id, |tenant| {
                // A full copy may have started meanwhile, and moved the start of the chain.
                let since = (tenant.reach == from).then(|| *tenant.history_missing_since.get_or_insert(requested))?;
                let had_full = tenant.last_full().is_some();
                (is_unanimous || since.elapsed() >= MEMBER_TIMEOUT).then(|| {
                    tenant.abandon_chain();
                    had_full
                })
            });
            if had_full.flatten() == Some(true) {
                let revision = from.revision;
                session.record_restart(&key.name, &format!("no member has its history after revision {revision}"));
            }
        }
        Source::Deleted => {}
    }
    Ok(interval.saturating_sub(requested.elapsed()))
}

async fn find_source(session: &Session, id: u32, from: Position, max_bytes: Option<u64>) -> Result<Source> {
    let request = IncrementRequest {
        from,
        tenant: Some(id),
        max_bytes,
        ..IncrementRequest::default()
    };
    let members = session.shard.members();
    let mut without_history = 0;
    let mut error = None;
    for member in members.iter().filter(|member| member.responded) {
        match session.request(&session.shard.only(member.address), &request).await {
            Ok(stream) if stream.begin().tenants.is_empty() => return Ok(Source::Deleted),
            Ok(stream) if stream.begin().omitted.is_empty() => return Ok(Source::Stream(Box::new(stream))),
            Ok(_) => {
                without_history += 1;
                session.shard.avoid(member.address);
            }
            Err(failed) => error = Some(failed),
        }
    }
    if without_history == 0
        && let Some(error) = error
    {
        return Err(error);
    }
    // A member that restarts may have no address, but is still in the group.
    let group_size = members.iter().map(|member| member.report.members.len()).max();
    match without_history {
        0 => Err(session.shard.no_member().into()),
        count => Ok(Source::NoHistory {
            is_unanimous: Some(count) >= group_size,
        }),
    }
}
