//! `POST /admin/transfers/load`: reads a body within a memory budget, parses it on a blocking thread, and proposes it.
//!
//! The whole body is parsed first, so one with a bad line loads nothing. While tenants use the shard, a member has one short load entry in
//! flight, so that their writes never queue behind several. Otherwise the entries are longer, and those of concurrent loads overlap.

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
    limits::{
        scheduler::Scheduler,
        slicer::{Slicer, count_within},
    },
    locked::Locked,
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
const MAX_IN_FLIGHT: u32 = 32;
/// The shard counts as in use for this long after a tenant was active, which protects tenants with few requests.
const IN_USE_PERIOD: Duration = Duration::from_secs(10);

/// The size and the concurrency of log entries.
#[derive(Clone, Copy)]
struct Pace {
    /// A larger record gets an entry of its own.
    entry_limit: WorkLimit,
    /// The share of [`MAX_IN_FLIGHT`] that an entry takes.
    permits: u32,
}

impl Pace {
    const IN_USE: Pace = Pace {
        entry_limit: WorkLimit {
            bytes: 256 << 10,
            ..WorkLimit::STEP
        },
        permits: MAX_IN_FLIGHT,
    };
    const IDLE: Pace = Pace {
        entry_limit: WorkLimit {
            rows: 2_048,
            bytes: LOAD_BYTES as u64,
        },
        permits: MAX_IN_FLIGHT / 4,
    };
    const IDLE_SMALL: Pace = Pace { permits: 1, ..Pace::IDLE };

    /// Returns the number of `entries` that go into the next log entry.
    fn next_len(self, slicer: &mut Slicer<'_>, entries: &[LoadEntry]) -> usize {
        let sizes = entries.iter().map(LoadEntry::cost);
        slicer.next_len(sizes.clone()).min(count_within(self.entry_limit, sizes))
    }
}

/// Limits the loads of one member.
pub(super) struct Loader {
    /// One permit per byte of a body.
    memory: Arc<Semaphore>,
    /// Held by the log entries in flight. Never closed.
    in_flight: Semaphore,
    /// The last time at which a load competed with a tenant.
    contended_at: Locked<Option<Instant>>,
}

impl Default for Loader {
    fn default() -> Self {
        Loader {
            memory: Arc::new(Semaphore::new(MAX_BODY_BYTES)),
            in_flight: Semaphore::new(MAX_IN_FLIGHT as usize),
            contended_at: Locked::default(),
        }
    }
}

impl Loader {
    /// Counts the load as activity, and returns the pace of its next entry.
    fn pace(&self, scheduler: &Scheduler, idle: Pace) -> Pace {
        scheduler.mark_other_activity();
        let mut contended_at = self.contended_at.lock();
        if scheduler.is_contended() {
            *contended_at = Some(Instant::now());
        }
        if contended_at.is_some_and(|at| at.elapsed() < IN_USE_PERIOD) {
            Pace::IN_USE
        } else {
            idle
        }
    }

    pub(super) async fn load(&self, member: &AdminContext, request: Request) -> Result<Loaded, Failure> {
        let (query, number) = split_number(request.uri().query().unwrap_or_default())?;
        let (storage_id, round) = parse_query(query)?;
        let body = request.into_body();
        let declared = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        if declared.is_some_and(|bytes| bytes > MAX_BODY_BYTES) {
            return Err(too_large());
        }
        let (reserved, idle_pace) = match declared.unwrap_or(MAX_BODY_BYTES) {
            ..=SMALL_BODY_BYTES => (MAX_BODY_BYTES / MAX_IN_FLIGHT as usize, Pace::IDLE_SMALL),
            bytes => (bytes.max(MAX_BODY_BYTES / MAX_BODIES), Pace::IDLE),
        };
        let permit = Arc::clone(&self.memory).acquire_many_owned(u32::try_from(reserved).unwrap_or(u32::MAX));
        let Ok(Ok(permit)) = timeout_at(member.deadline(), permit).await else {
            let detail = "too many loads are in progress on this member; try again";
            return Err(Failure::new(Code::Overloaded, detail).outcome(Outcome::NotApplied));
        };
        let body = timeout(BODY_TIMEOUT, read(body, declared.unwrap_or(0))).await;
        let body = body.map_err(|_| incomplete())??;
        let group = member.group.clone();
        let pacer = Pacer::new(member.deadline() - Instant::now(), move || group.scheduler().is_contended());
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
        let (scheduler, mut remaining) = (member.group.scheduler(), parsed.into_iter());
        let mut slicer = Slicer::new(scheduler, member.deadline());
        // An empty load is proposed too, because it keeps its transfer from timing out.
        loop {
            let pace = self.pace(scheduler, idle_pace);
            let is_first = remaining.len() as u64 == count;
            let length = pace.next_len(&mut slicer, remaining.as_slice());
            let entries = remaining.by_ref().take(length).collect();
            let command = match round.clone() {
                None => TransferCommand::Load { storage_id, entries },
                Some((round, tenant)) => TransferCommand::Replace {
                    tenant,
                    storage_id,
                    round,
                    entries,
                    // A shard loses entries only while its members restart, so the last entry of a request implies the others.
                    number: number.filter(|_| remaining.as_slice().is_empty()),
                },
            };
            let _in_flight = self.in_flight.acquire_many(pace.permits).await;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::transfers::samples::record;

    #[tokio::test(start_paused = true)]
    async fn log_entries_are_bounded_by_records_and_bytes() {
        let loader = Loader::default();
        let (idle, busy) = (Scheduler::for_this_process(), Scheduler::for_this_process());
        busy.mark_active(TenantId(1));
        let length = |scheduler: &Scheduler, sizes: &[usize]| {
            let entries: Vec<_> = sizes.iter().map(|size| record("k", &"v".repeat(*size), 1)).collect();
            loader
                .pace(scheduler, Pace::IDLE)
                .next_len(&mut Slicer::new(scheduler, Instant::now() + BODY_TIMEOUT), &entries)
        };
        let loads: [&[usize]; 5] = [&[], &[1; 2_049], &[1, 1 << 20], &[1 << 20, 1], &[100 << 10; 6]];
        let limits = |scheduler: &Scheduler| {
            (
                loads.map(|sizes| length(scheduler, sizes)),
                [Pace::IDLE, Pace::IDLE_SMALL].map(|idle| MAX_IN_FLIGHT / loader.pace(scheduler, idle).permits),
            )
        };
        assert_eq!(limits(&busy), ([0, 64, 1, 1, 1], [1, 1]));
        tokio::time::advance(IN_USE_PERIOD / 2).await;
        assert_eq!(limits(&idle), ([0, 500, 1, 1, 2], [1, 1]));
        tokio::time::advance(IN_USE_PERIOD / 2).await;
        assert_eq!(limits(&idle), ([0, 2_048, 1, 1, 5], [4, 32]));
    }
}
