//! One tenant's slow requests.
//!
//! A full log removes the fastest entry of its oldest quarter. So three quarters are the latest requests, and the rest are the slowest
//! earlier ones, which a flood of barely slow requests cannot displace.

use std::{net::SocketAddr, time::Duration};

use kvfleet_api::activity::SlowRequest;

use super::key::cut;
use crate::runtime::latency::micros;

/// The duration from which a request is slow. It is Redis's default.
pub const SLOW_THRESHOLD: Duration = Duration::from_millis(10);
/// The number of slow requests that a tenant keeps, if it has the memory.
pub const MAX_ENTRIES: usize = 128;
/// An entry that is older than this is removed first, however slow it was.
const PROTECTED_MS: u64 = 15 * 60 * 1_000;
/// A subject with many grants is cut at this length.
const MAX_CALLER_BYTES: usize = 128;

/// The name of a request, without any text of the client's.
#[derive(Clone, Copy, Debug)]
pub enum OperationName {
    /// A method and a path template.
    Rest(&'static str, &'static str),
    Redis(&'static str),
}

/// A request that took at least [`SLOW_THRESHOLD`].
#[derive(Clone, Copy, Debug)]
pub struct SlowSample<'a> {
    pub operation: OperationName,
    /// The first record key, or the prefix.
    pub key: Option<&'a str>,
    pub address: Option<SocketAddr>,
    pub bytes: u64,
    pub total: Duration,
    pub compute: Duration,
    pub commit: Duration,
}

#[derive(Default)]
pub(super) struct SlowLog {
    /// Oldest first.
    entries: Vec<SlowEntry>,
    /// The sum of [`SlowEntry::memory`].
    memory: usize,
    last_id: u64,
    /// A hash of the tenant's uid. A tenant that adopts a released one keeps its id, but must not see its callers.
    owner: u64,
}

pub(super) struct SlowEntry {
    /// The time in Unix microseconds, raised to make it unique. A counter would reveal the entries that a reader may not see.
    id: u64,
    operation: OperationName,
    key: Option<Box<str>>,
    caller: Box<str>,
    address: Option<SocketAddr>,
    bytes: u64,
    total_us: u32,
    compute_us: u32,
    commit_us: u32,
}

impl SlowLog {
    /// Adds an entry. The log stays within `max_bytes`, except that it keeps one entry.
    pub(super) fn add(&mut self, uid: &str, mut entry: SlowEntry, max_bytes: usize) {
        if self.owner != owner(uid) {
            self.clear();
            self.owner = owner(uid);
        }

        entry.id = entry.id.max(self.last_id + 1);
        self.last_id = entry.id;
        self.memory += entry.memory();
        self.entries.reserve_exact(1);
        self.entries.push(entry);
        self.shrink(max_bytes);
    }

    pub(super) fn shrink(&mut self, max_bytes: usize) {
        let protected_from = self.last_id.saturating_sub(PROTECTED_MS * 1_000);
        let importance = |entry: &SlowEntry| if entry.id < protected_from { 0 } else { entry.total_us };
        while self.entries.len() > MAX_ENTRIES || (self.entries.len() > 1 && self.memory > max_bytes) {
            let oldest = self.entries.iter().enumerate().take(self.entries.len() / 4 + 1);
            let Some((index, _)) = oldest.min_by_key(|(_, entry)| importance(entry)) else {
                break;
            };
            self.memory -= self.entries.remove(index).memory();
        }

        // A full log keeps space for the next entry, so that it does not allocate for each.
        let spare = usize::from(self.entries.len() >= MAX_ENTRIES);
        self.entries.shrink_to(self.entries.len() + spare);
    }

    pub(super) fn clear(&mut self) {
        self.entries = Vec::new();
        self.memory = 0;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the entries of the tenant with this uid, newest first.
    pub(super) fn requests(&self, uid: &str) -> Vec<SlowRequest> {
        if self.owner != owner(uid) {
            return Vec::new();
        }
        self.entries.iter().rev().map(SlowEntry::to_request).collect()
    }
}

impl SlowEntry {
    /// Takes the end of the request in Unix milliseconds.
    pub(super) fn new(sample: SlowSample<'_>, caller: &str, time_ms: u64) -> Self {
        let to_micros = |duration| u32::try_from(micros(duration)).unwrap_or(u32::MAX);
        let total_us = to_micros(sample.total);
        // The parts are measured separately, and may overlap.
        let compute_us = to_micros(sample.compute).min(total_us);
        let commit_us = to_micros(sample.commit).min(total_us - compute_us);
        let caller = caller.get(..caller.floor_char_boundary(MAX_CALLER_BYTES)).unwrap_or_default();

        SlowEntry {
            id: time_ms.saturating_mul(1_000),
            operation: sample.operation,
            key: sample.key.map(|key| cut(key).into()),
            caller: caller.into(),
            address: sample.address,
            bytes: sample.bytes,
            total_us,
            compute_us,
            commit_us,
        }
    }

    fn memory(&self) -> usize {
        size_of::<SlowEntry>() + self.key.as_deref().map_or(0, str::len) + self.caller.len()
    }

    fn to_request(&self) -> SlowRequest {
        let mut request = SlowRequest::default();
        request.id = self.id;
        request.time_ms = self.id / 1_000;
        request.operation = self.operation.to_string();
        request.key = self.key.as_deref().map(str::to_owned);
        request.caller = self.caller.to_string();
        request.address = self.address.map(|address| address.to_string());
        request.bytes = self.bytes;
        request.total_us = self.total_us.into();
        request.wait_us = (self.total_us - self.compute_us - self.commit_us).into();
        request.compute_us = self.compute_us.into();
        request.commit_us = self.commit_us.into();
        request
    }
}

impl std::fmt::Display for OperationName {
    /// Shortens `/api/v1/tenants/{tenant}/keys/{key}` to `keys`.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            OperationName::Redis(command) => formatter.write_str(command),
            OperationName::Rest(method, template) => {
                let path = template.trim_start_matches(kvfleet_api::path::ROOT);
                let path = path.trim_start_matches("tenants/{tenant}/");
                write!(formatter, "{method} {}", path.split("/{").next().unwrap_or(path))
            }
        }
    }
}

fn owner(uid: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(uid.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(millis: u64, time_ms: u64) -> SlowEntry {
        let sample = SlowSample {
            operation: OperationName::Rest("PUT", kvfleet_api::path::KEY),
            key: Some("a"),
            address: None,
            bytes: 0,
            total: Duration::from_millis(millis),
            compute: Duration::ZERO,
            commit: Duration::ZERO,
        };
        SlowEntry::new(sample, "tenant", time_ms)
    }

    fn has_slowest(log: &SlowLog) -> bool {
        log.requests("uid").iter().any(|request| request.total_us == 900_000)
    }

    #[test]
    fn slowest_entry_outlasts_a_flood_until_it_is_old() {
        let mut log = SlowLog::default();
        log.add("uid", entry(900, 1), usize::MAX);
        (0..5_000).for_each(|_| log.add("uid", entry(11, 2), usize::MAX));

        let requests = log.requests("uid");
        assert_eq!((requests.len(), requests[0].operation.as_str()), (MAX_ENTRIES, "PUT keys"));
        assert!(requests.is_sorted_by(|newer, older| newer.id > older.id));
        assert!(has_slowest(&log));

        log.add("uid", entry(11, PROTECTED_MS + 2), usize::MAX);
        assert!(!has_slowest(&log));
    }

    #[test]
    fn log_stays_within_its_share_of_memory() {
        let mut log = SlowLog::default();
        (0..50).for_each(|_| log.add("uid", entry(11, 1), 10 * entry(11, 1).memory()));
        assert_eq!(log.entries.capacity(), 10);

        log.shrink(0);
        assert_eq!(log.entries.capacity(), 1);
    }

    #[test]
    fn adopting_tenant_sees_no_entry_of_the_previous_owner() {
        let mut log = SlowLog::default();
        log.add("previous", entry(900, 1), usize::MAX);
        assert!(!has_slowest(&log));

        log.add("uid", entry(11, 2), usize::MAX);
        assert_eq!(log.requests("uid").len(), 1);
    }
}
