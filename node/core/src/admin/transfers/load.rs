//! `POST /admin/transfers/load`: reads a body within a memory budget, parses it on a blocking thread, and proposes it.
//!
//! The whole body is parsed first, so one with a bad line loads nothing. The leader paces loads like the writes of a heavy tenant.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, HttpBody},
    extract::Request,
};
use bytes::Bytes;
use http_body_util::BodyExt;
use kvfleet_api::{
    Code,
    backup::{LOAD_BYTES, Loaded, MAX_LINE_BYTES},
    error::Outcome,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};

use super::{entries, propose::propose, requests::split_number};
use crate::{
    admin::{context::AdminContext, failure, pacer::Pacer},
    config::is_dns_label,
    limits::slicer::{Slicer, count_within},
    protocol::{json, problem::Failure},
    runtime,
    state::{
        TenantId, WorkLimit,
        transfers::{LoadEntry, LoadedRow, TransferCommand},
    },
};

/// Maximum size of a body, and of all bodies that a member holds at once.
const MAX_BODY_BYTES: usize = MAX_LINE_BYTES + LOAD_BYTES;
/// Maximum number of bodies that a member holds at once, unless they are small.
const MAX_BODIES: usize = 8;
/// A standby sends a small body for each changed tenant. More of these may be in flight, so that they share the flushes of the log.
const SMALL_BODY_BYTES: usize = 32 << 10;
/// Timeout for receiving a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of small loads in flight.
const MAX_SMALL_BODIES: usize = 32;
/// Limit on a log entry. A larger record gets its own.
const ENTRY_LIMIT: WorkLimit = WorkLimit {
    rows: 2_048,
    bytes: LOAD_BYTES as u64,
};

/// Limits the loads of one member.
pub(super) struct Loader {
    /// One permit per byte of a body.
    memory: Arc<Semaphore>,
}

impl Default for Loader {
    fn default() -> Self {
        Loader {
            memory: Arc::new(Semaphore::new(MAX_BODY_BYTES)),
        }
    }
}

impl Loader {
    pub(super) async fn load(&self, member: &AdminContext, request: Request) -> Result<Loaded, Failure> {
        let (query, number) = split_number(request.uri().query().unwrap_or_default())?;
        let (storage_id, round) = parse_query(query)?;
        let body = request.into_body();
        let declared = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        if declared.is_some_and(|bytes| bytes > MAX_BODY_BYTES) {
            return Err(too_large());
        }
        let reserved = match declared.unwrap_or(MAX_BODY_BYTES) {
            ..=SMALL_BODY_BYTES => MAX_BODY_BYTES / MAX_SMALL_BODIES,
            bytes => bytes.max(MAX_BODY_BYTES / MAX_BODIES),
        };
        let permit = Arc::clone(&self.memory).acquire_many_owned(u32::try_from(reserved).unwrap_or(u32::MAX));
        let Ok(Ok(permit)) = timeout_at(member.deadline(), permit).await else {
            let detail = "too many loads are in progress on this member; try again";
            return Err(Failure::new(Code::Overloaded, detail).outcome(Outcome::NotApplied));
        };
        let body = timeout(BODY_TIMEOUT, read(body, declared.unwrap_or(0))).await;
        let body = body.map_err(|_| incomplete())??;
        let group = member.group.clone();
        let pacer = Pacer::new(member.deadline() - Instant::now(), move || group.scheduler().throttle_level() > 0);
        // The thread holds the permit, because it keeps the memory even if the caller disconnects.
        let parsed = runtime::blocking(move || (entries::parse(body, || pacer.checkpoint()), permit)).await;
        let (parsed, _permit) = parsed.map_err(|_| failure::internal("the request could not be parsed; try again"))?;
        let parsed = parsed?;
        if round.is_none() && parsed.iter().any(|entry| entry.row == LoadedRow::Absent) {
            return Err(json::invalid(
                "/deleted",
                "only the load of a move, which has a round, may delete keys",
            ));
        }
        let count = parsed.len() as u64;
        let scheduler = member.group.scheduler();
        let mut remaining = parsed.into_iter();
        let mut slicer = Slicer::new(scheduler, member.deadline());
        // An empty load is proposed too, because it keeps its transfer from timing out.
        loop {
            scheduler.mark_other_activity();
            let is_first = remaining.len() as u64 == count;
            let sizes = remaining.as_slice().iter().map(LoadEntry::cost);
            let length = slicer.next_len(sizes.clone()).min(count_within(ENTRY_LIMIT, sizes));
            let entries = remaining.by_ref().take(length).collect();
            let command = match round.clone() {
                None => TransferCommand::Load { storage_id, entries },
                Some((round, tenant)) => TransferCommand::Replace {
                    tenant,
                    storage_id,
                    round,
                    entries,
                    // A shard loses entries only while its members restart, so the last entry of a request implies the others.
                    number: if remaining.as_slice().is_empty() { number } else { None },
                },
            };
            match propose(member, command).await {
                Err(failure) if !is_first && failure.0.outcome.is_some() => return Err(failure.outcome(Outcome::Unknown)),
                Err(failure) => return Err(failure),
                Ok(_) if remaining.as_slice().is_empty() => return Ok(Loaded { entries: count }),
                Ok(_) => {}
            }
        }
    }
}

/// Returns the storage id, and the round and the tenant of a move.
fn parse_query(query: &str) -> Result<(TenantId, Option<(u64, String)>), Failure> {
    let with_round = query.split_once("&round=").and_then(|(rest, round)| {
        let (round, tenant) = round.split_once("&tenant=").filter(|(_, tenant)| is_dns_label(tenant))?;
        Some((rest, Some((round.parse().ok()?, tenant.to_owned()))))
    });
    let (query, round) = with_round.unwrap_or((query, None));
    let id = query.strip_prefix("storageId=").and_then(|id| id.parse().ok());
    id.map(|id| (TenantId(id), round)).ok_or_else(|| {
        let detail = "storageId: is required, and only a move adds `&round=R&tenant=NAME`; send the storage id that the stage returned";
        Failure::new(Code::InvalidParameter, detail).pointer("storageId")
    })
}

async fn read(mut body: Body, capacity: usize) -> Result<Bytes, Failure> {
    let mut bytes = Vec::with_capacity(capacity);
    while let Some(frame) = body.frame().await {
        let chunk = frame.map_err(|_| incomplete())?.into_data().unwrap_or_default();
        if bytes.len() + chunk.len() > MAX_BODY_BYTES {
            return Err(too_large());
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes.into())
}

fn too_large() -> Failure {
    let detail = format!("the body of a load may have at most {MAX_BODY_BYTES} bytes; split it at a line break");
    Failure::new(Code::BatchTooLarge, detail).limit(MAX_BODY_BYTES as u64)
}

fn incomplete() -> Failure {
    let detail = format!(
        "the body was cut off or took longer than {} s; send it again",
        BODY_TIMEOUT.as_secs()
    );
    Failure::new(Code::DeadlineExceeded, detail).outcome(Outcome::NotApplied)
}
