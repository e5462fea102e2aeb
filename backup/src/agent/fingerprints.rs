//! Stores a recovery point with a tenant's fingerprint after each full copy, and every hour.
//!
//! A fingerprint reads all keys of its tenant. It therefore has an increment of its own, which overlaps with the shard's regular ones.

use std::{sync::Arc, time::Duration};

use kvfleet_api::backup::IncrementRequest;

use super::{progress::TenantProgress, session::Session, ticks::Tick};
use crate::error::Result;

const INTERVAL: Duration = Duration::from_secs(3_600);
/// The limits of one request. A tenant with more keys has a request to itself.
const MAX_BATCH_TENANTS: usize = 1_000;
const MAX_BATCH_KEYS: u64 = 2_000_000;

pub(super) async fn run(session: Arc<Session>) {
    loop {
        let delay = {
            let progress = session.progress();
            let backoff = progress
                .fingerprint_problem
                .error()
                .map(|_| progress.fingerprint_problem.retry_delay());
            backoff.unwrap_or_else(|| session.context.interval())
        };
        tokio::time::sleep(delay).await;
        if !session.progress().is_healthy {
            continue;
        }
        let result = fingerprint(&session, next_batch(&session)).await;
        let task = format_args!("the fingerprinting of shard {}", session.timeline.shard);
        session.progress().fingerprint_problem.record(task, &result);
    }
}

/// Once one tenant's hour has passed, those that are halfway through theirs join it, so that tenants come to share their requests.
fn next_batch(session: &Session) -> Vec<u32> {
    let is_due = |tenant: &TenantProgress, period: Duration| {
        let chain = tenant.chain.as_ref().filter(|chain| chain.full.is_some());
        chain.is_some_and(|chain| chain.fingerprinted.is_none_or(|last| last.elapsed() >= period))
    };
    let mut progress = session.progress();
    if !progress.tenants.values().any(|tenant| is_due(tenant, INTERVAL)) {
        return Vec::new();
    }
    let mut due: Vec<_> = progress
        .tenants
        .values_mut()
        .filter(|tenant| is_due(tenant, INTERVAL / 2))
        .collect();
    // A batch that fails does not block the others.
    due.sort_by_key(|tenant| (tenant.fingerprint_attempted, tenant.keys));
    let mut batch = Vec::new();
    let mut keys = 0_u64;
    for tenant in due.into_iter().take(MAX_BATCH_TENANTS) {
        keys = keys.saturating_add(tenant.keys);
        if keys > MAX_BATCH_KEYS && !batch.is_empty() {
            break;
        }
        tenant.fingerprint_attempted = Some(Tick::now());
        batch.push(tenant.key.id);
    }
    batch
}

async fn fingerprint(session: &Session, batch: Vec<u32>) -> Result<()> {
    if batch.is_empty() {
        return Ok(());
    }
    let _slot = session.context.limits.fingerprints.acquire().await;
    let mut outcome = Ok(());
    for id in fingerprint_together(session, batch).await? {
        outcome = outcome.and(fingerprint_alone(session, id).await);
    }
    outcome
}

/// Uses one increment of the shard. Returns the tenants that it cannot cover.
async fn fingerprint_together(session: &Session, batch: Vec<u32>) -> Result<Vec<u32>> {
    let (request, mut omitted) = {
        let progress = session.progress();
        let is_covered = |id: &u32| progress.tenants.get(id).is_some_and(|tenant| tenant.omitted_until.is_none());
        let (fingerprints, omitted): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_covered);
        let request = IncrementRequest {
            from: progress.position,
            fingerprints,
            ..IncrementRequest::default()
        };
        (request, omitted)
    };
    if request.fingerprints.is_empty() {
        return Ok(omitted);
    }
    let requested = Tick::now();
    let mut stream = session.request(&session.shard, &request).await?;
    let begin = stream.begin().clone();
    // A missing tenant's end must be stored first, which the regular increments do.
    let has_all_tenants = session.progress().tenants.keys().all(|id| begin.tenants.binary_search(id).is_ok());
    if !begin.is_point() || !has_all_tenants {
        return Ok(omitted);
    }
    let (left_out, covered): (Vec<u32>, Vec<u32>) = request
        .fingerprints
        .iter()
        .partition(|id| begin.omitted.iter().any(|omitted| omitted.id == **id));
    omitted.extend(left_out);
    if covered.is_empty() {
        return Ok(omitted);
    }
    session.store(&mut stream, None).await?;
    for id in stream.fingerprinted() {
        session.with_tenant(*id, |tenant| tenant.record_fingerprint(&begin, requested));
    }
    session.record_point(&begin);
    Ok(omitted)
}

/// Does nothing while the tenant's own increments are too far behind, or its history is missing.
async fn fingerprint_alone(session: &Session, id: u32) -> Result<()> {
    let start = {
        let progress = session.progress();
        let tenant = progress.tenants.get(&id).filter(|tenant| tenant.last_full().is_some());
        tenant.map(|tenant| (tenant.key.clone(), progress.reach(tenant)))
    };
    let Some((key, from)) = start else { return Ok(()) };
    let request = IncrementRequest {
        from,
        tenant: Some(id),
        fingerprints: vec![id],
        ..IncrementRequest::default()
    };
    let requested = Tick::now();
    let mut stream = session.request(&session.shard, &request).await?;
    let begin = stream.begin().clone();
    if begin.is_point() && begin.tenants == [id] && begin.omitted.is_empty() && !session.has_left(id).await? {
        session.store(&mut stream, Some(&key)).await?;
        if stream.fingerprinted() == [id] {
            session.with_tenant(id, |tenant| tenant.record_fingerprint(&begin, requested));
        }
        session.record_point(&begin);
    }
    Ok(())
}
