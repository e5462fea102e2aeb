//! Handlers for `/admin/copy`, which reads tenants for a backup. `kvfleet_api::backup` describes the requests and their streams.
//!
//! Every member serves them, from a view that it gets through a read barrier. The history only names the keys that changed, and their
//! state always comes from that view.

mod error;
mod increment;
mod key_set;
mod lines;
mod page;
mod stream;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use axum::{
    Json,
    body::Bytes,
    extract::{RawQuery, State},
    response::Response,
};
use kvfleet_api::{
    Code,
    backup::{
        Fingerprint, FingerprintRequest, FullRequest, IncrementRequest, MARGIN_PARAMETER, SealedFingerprint, ShardListing, TenantDetails,
        TenantSummary,
    },
    moves::Origin,
    tenant::TenantState,
};
use serde::de::DeserializeOwned;
use tokio::{sync::oneshot, time::Instant};

use self::{
    error::CopyError,
    increment::{Increment, IncrementLimits},
    lines::LineWriter,
};
use super::{
    context::AdminContext,
    copier::{CopyClass, CopySlot},
    pacer::{Pacer, STEP},
};
use crate::{
    protocol::{json, problem::Failure},
    raft::ReadPoint,
    state::{Refusal, TenantId, View},
};

/// Maximum time for which entries are read from one view. A view keeps old rows on disk.
const ENTRIES_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time for which fingerprints are read from one view.
const FINGERPRINT_TIMEOUT: Duration = Duration::from_secs(600);
/// A page ends with the entry that brings it to this size.
const PAGE_BYTES: u64 = 4 << 20;
/// Scans are paced for this long after the last log entry.
const RECENT_WRITE_MS: u64 = 1_000;

pub(super) async fn tenants(State(member): State<AdminContext>) -> Result<Json<ShardListing>, Failure> {
    let ReadPoint { view, now_ms, .. } = read_point(&member).await?;
    let restored = view.restored_points();

    let mut moves = view.past_moves();
    for tenant in view.all_tenants() {
        moves.counts.extend(tenant.origin.map(|origin| (tenant.name.clone(), origin.moves)));
        if let Some(left) = tenant.departure.as_ref().and_then(|departure| departure.left) {
            moves.left_ms.insert(tenant.name.clone(), left.at_ms);
        } else if tenant.origin.is_some()
            && let Some(arrival) = tenant.restored
            && !restored.contains_key(&tenant.id.0)
        {
            moves.arrived_ms.insert(tenant.name.clone(), arrival.at_ms);
        }
    }

    let mut details = BTreeMap::new();
    let tenants = view.all_tenants().filter(|tenant| tenant.left_for().is_none()).map(|tenant| {
        let restored_point_ms = restored.get(&tenant.id.0).copied();
        let mut detail = TenantDetails::new(&tenant.config, restored_point_ms);
        let (shard, TenantId(id)) = tenant.token_identity(member.identity.shard);
        detail.origin = Some(Origin {
            shard,
            id,
            moves: tenant.moves(),
        });
        detail.read_only |= tenant.state == TenantState::Released;
        details.insert(tenant.name.clone(), detail);
        let (bytes, keys) = view.stored_size(tenant.id);
        TenantSummary {
            id: tenant.id.0,
            name: tenant.name.clone(),
            uid: tenant.config.uid.clone(),
            owner: tenant.config.owner.clone(),
            bytes,
            keys,
        }
    });

    Ok(Json(ShardListing {
        shard: member.identity.shard,
        view: view.position(),
        read_at_ms: now_ms,
        tenants: tenants.collect(),
        moves,
        details,
    }))
}

pub(super) async fn full(State(member): State<AdminContext>, body: Bytes) -> Result<Response, Failure> {
    let FullRequest { tenant, after } = parse(body)?;
    let slot = member.copier.acquire(CopyClass::Scan).await?;
    let point = read_point(&member).await?;
    let tenant = point.view.tenant_by_id(TenantId(tenant)).ok_or(CopyError::UnknownTenant(tenant))?;
    let pacer = pacer(&member, ENTRIES_TIMEOUT);
    stream::respond(&member.copier, slot, ENTRIES_TIMEOUT, move |output| {
        page::write(
            &point,
            &tenant,
            after.as_deref(),
            PAGE_BYTES,
            || pacer.checkpoint(),
            &mut LineWriter::new(output),
        )
    })
    .await
}

pub(super) async fn increment(State(member): State<AdminContext>, RawQuery(query): RawQuery, body: Bytes) -> Result<Response, Failure> {
    let request: IncrementRequest = parse(body)?;
    let margin_ms = parse_margin(&query.unwrap_or_default())?;
    let slot = member.copier.acquire(CopyClass::Increment).await?;
    let point = read_point(&member).await?;
    let feeds = member.copier.feeds.clone();
    let views = member.views.clone();
    let pacer = pacer(&member, FINGERPRINT_TIMEOUT);
    stream::respond(&member.copier, slot, ENTRIES_TIMEOUT, move |output| {
        let mut increment = Increment::collect(&point, &feeds, &views, &request, IncrementLimits::DEFAULT)?;
        let mut lines = LineWriter::new(output);
        increment.write_sections(&mut lines)?;
        if !request.fingerprints.is_empty() {
            crate::runtime::lower_priority();
            lines.output().extend_deadline(FINGERPRINT_TIMEOUT);
            let is_open = lines.output().watch();
            let is_needed = || {
                pacer.checkpoint();
                is_open()
            };
            increment.write_fingerprints(&request.fingerprints, margin_ms, &is_needed, &mut lines)?;
        }
        lines.end(None)
    })
    .await
}

pub(super) async fn fingerprint(State(member): State<AdminContext>, body: Bytes) -> Result<Json<Fingerprint>, Failure> {
    let request = parse(body)?;
    let slot = member.copier.acquire(CopyClass::Scan).await?;
    scan(&member, slot, read_point(&member).await?, request).await.map(Json)
}

/// Returns `None` unless the stage is sealed and complete.
pub(super) async fn sealed_fingerprint(member: &AdminContext, request: FingerprintRequest) -> Result<Option<SealedFingerprint>, Failure> {
    let slot = member.copier.acquire(CopyClass::Scan).await?;
    let point = read_point(member).await?;
    let Some(seal) = point.view.complete_seal(TenantId(request.tenant)).cloned() else {
        return Ok(None);
    };
    let value = scan(member, slot, point, request).await?;
    Ok(Some(SealedFingerprint { value, seal }))
}

async fn scan(member: &AdminContext, slot: CopySlot, point: ReadPoint, request: FingerprintRequest) -> Result<Fingerprint, Failure> {
    let view = point.view;
    let FingerprintRequest { tenant, outlive_ms } = request;
    let id = TenantId(tenant);
    if view.tenant_by_id(id).is_none() && !view.is_staged(id) {
        return Err(CopyError::UnknownTenant(tenant).into());
    }
    if view.clock_ms() > outlive_ms {
        return Err(CopyError::OutliveTimePassed { clock_ms: view.clock_ms() }.into());
    }
    let (sender, result) = oneshot::channel();
    let deadline = Instant::now() + FINGERPRINT_TIMEOUT;
    let pacer = pacer(member, FINGERPRINT_TIMEOUT);
    slot.spawn(move || {
        let found = view.fingerprint(id, outlive_ms, &|| {
            pacer.checkpoint();
            !sender.is_closed() && Instant::now() < deadline
        });
        // The client may have disconnected.
        let _ = sender.send(found);
    })?;
    let found = result.await.unwrap_or(Ok(None)).map_err(CopyError::Store)?;
    Ok(found.ok_or(CopyError::Interrupted)?)
}

/// Paces a scan while light tenants wait. A follower cannot measure that, so it paces while it serves requests or replicates writes.
fn pacer(member: &AdminContext, timeout: Duration) -> Pacer<impl Fn() -> bool + use<>> {
    let group = member.group.clone();
    let views = member.views.clone();
    Pacer::new(timeout, move || {
        if group.leader_locator().own_term().is_some() {
            return !group.scheduler().charge_background(STEP).is_zero();
        }
        group.scheduler().has_active_tenant() || group.now_ms().saturating_sub(views.peek().clock_ms()) < RECENT_WRITE_MS
    })
}

fn parse<T: DeserializeOwned>(body: Bytes) -> Result<T, Failure> {
    json::parse(&json::to_utf8(body)?)
}

fn parse_margin(query: &str) -> Result<u64, Failure> {
    let value = query
        .split('&')
        .find_map(|pair| pair.strip_prefix(MARGIN_PARAMETER)?.strip_prefix('='));
    value.map_or(Ok(0), str::parse).map_err(|_| {
        let detail = format!("{MARGIN_PARAMETER}: must be a whole number of milliseconds");
        Failure::new(Code::InvalidParameter, detail).pointer(MARGIN_PARAMETER)
    })
}

async fn read_point(member: &AdminContext) -> Result<ReadPoint, Failure> {
    let deadline = member.deadline();
    let mut point = member.group.read_barrier(deadline).await?;
    let is_whole = |view: &View| !view.long_write().is_some_and(|write| write.is_sealed());
    if !is_whole(&point.view) {
        let later = member.views.wait_until(is_whole, deadline).await;
        point.view = later.ok_or_else(|| crate::app::refused(Refusal::TenantLocked))?;
        point.now_ms = point.now_ms.max(point.view.clock_ms());
    }
    Ok(point)
}
