//! Samples a member's own latencies and resource use. The difference of two samples is the evidence for a diagnosis.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_api::activity::{PeerLatency, Signals};

use crate::{
    locked::Locked,
    log::Wal,
    raft::{Group, GroupLatencies, RoundTripCounts},
    runtime::{
        cgroup::SystemMemory,
        latency::{LatencyCounts, micros},
        memory, threads,
        usage::{ResourceUsage, UsageMeter},
    },
};

/// Minimum interval between reads of `/proc` and the cgroup, because anyone who can reach the metrics port may request samples.
const USAGE_INTERVAL: Duration = Duration::from_millis(200);

/// Takes the samples of one member. Cheap to clone.
#[derive(Clone)]
pub struct SignalSource {
    group: Group,
    log: Wal,
    data_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
    cpus: u32,
    machine_memory_bytes: Option<u64>,
    usage: Arc<Locked<CachedUsage>>,
}

#[derive(Default)]
struct CachedUsage {
    meter: UsageMeter,
    updated: Option<Instant>,
}

impl SignalSource {
    /// `data_bytes` returns the size of the data directory, and must not block.
    pub fn new(group: Group, log: Wal, data_bytes: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        SignalSource {
            group,
            log,
            data_bytes: Arc::new(data_bytes),
            cpus: u32::try_from(threads::cpus()).unwrap_or(u32::MAX),
            machine_memory_bytes: SystemMemory::detect().ok().and_then(|memory| memory.machine),
            usage: Arc::default(),
        }
    }

    /// Returns the totals since the member started. Reads one file of `/proc` for each thread, and never waits for the disk.
    pub fn sample(&self) -> SignalSample {
        SignalSample(Arc::new(SignalTotals {
            flush: self.log.flush_latency(),
            pending_flush: self.log.metrics().pending_io.unwrap_or_default(),
            group: self.group.latencies(),
            leader_changes: self.group.leader_changes(),
            usage: self.usage(),
            cpus: self.cpus,
            data_bytes: (self.data_bytes)(),
            memory_limit_bytes: memory::limit(),
            machine_memory_bytes: self.machine_memory_bytes,
        }))
    }

    fn usage(&self) -> ResourceUsage {
        let mut cached = self.usage.lock();
        if cached.updated.is_none_or(|updated| updated.elapsed() >= USAGE_INTERVAL) {
            cached.meter.update();
            cached.updated = Some(Instant::now());
        }
        cached.meter.usage()
    }
}

/// A member's totals at one time. Clones share about 5 KiB.
#[derive(Clone, Debug, Default)]
pub struct SignalSample(Arc<SignalTotals>);

#[derive(Debug, Default)]
pub(super) struct SignalTotals {
    pub(super) flush: LatencyCounts,
    pub(super) pending_flush: Duration,
    pub(super) group: GroupLatencies,
    pub(super) usage: ResourceUsage,
    leader_changes: u64,
    cpus: u32,
    data_bytes: u64,
    memory_limit_bytes: Option<u64>,
    machine_memory_bytes: Option<u64>,
}

impl SignalSample {
    /// Returns what happened after `earlier`. Limits and sizes are those of this sample. [`Signals::requests`] is left empty.
    pub fn since(&self, earlier: &SignalSample) -> Signals {
        let now = self.totals();
        let before = earlier.totals();
        let mut signals = Signals::default();

        signals.flush = now.flush.since(&before.flush).summary();
        signals.pending_flush_us = micros(now.pending_flush);
        signals.commit = now.group.commit.since(&before.group.commit).summary();
        signals.apply = now.group.apply.since(&before.group.apply).summary();
        signals.read_barrier = now.group.read_barrier.since(&before.group.read_barrier).summary();
        signals.peers = probed_peers(&now.group.peers, &before.group.peers);
        signals.leader_changes = now.leader_changes.saturating_sub(before.leader_changes);

        let stalls = now.group.process_stalls.since(&before.group.process_stalls);
        signals.stalls = stalls.count();
        signals.stalled_us = micros(stalls.sum());

        let throttling = now.usage.throttling.since(before.usage.throttling);
        signals.cpu_us = micros(now.usage.cpu.saturating_sub(before.usage.cpu));
        signals.cpus = now.cpus;
        signals.cpu_limit_millis = now.usage.cpu_limit_millis;
        signals.cpu_periods = throttling.periods;
        signals.cpu_throttled_periods = throttling.throttled_periods;
        signals.cpu_throttled_us = micros(throttling.throttled);
        signals.cpu_wait_us = micros(now.usage.cpu_wait.saturating_sub(before.usage.cpu_wait));

        signals.disk_read_bytes = now.usage.disk_read_bytes.saturating_sub(before.usage.disk_read_bytes);
        signals.data_bytes = now.data_bytes;
        signals.memory_limit_bytes = now.memory_limit_bytes;
        signals.machine_memory_bytes = now.machine_memory_bytes;
        signals
    }

    pub(super) fn totals(&self) -> &SignalTotals {
        &self.0
    }
}

/// Returns the peers that were probed between two samples.
fn probed_peers(now: &BTreeMap<String, RoundTripCounts>, before: &BTreeMap<String, RoundTripCounts>) -> Vec<PeerLatency> {
    let none = RoundTripCounts::default();
    let peers = now.iter().map(|(name, now)| {
        // A member that was removed and added again has started from 0.
        let before = before.get(name).filter(|before| before.latency.count() <= now.latency.count());
        let before = before.unwrap_or(&none);
        let latency = now.latency.since(&before.latency);

        let mut peer = PeerLatency::default();
        peer.member.clone_from(name);
        peer.round_trip = latency.summary();
        peer.fastest_us = latency.percentile_us(0);
        peer.failures = now.failures.saturating_sub(before.failures);
        peer
    });
    peers.filter(|peer| peer.round_trip.count > 0 || peer.failures > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(samples: &[(&str, u64)]) -> BTreeMap<String, RoundTripCounts> {
        let counts = samples.iter().map(|(name, count)| {
            let mut counts = RoundTripCounts::default();
            counts.latency.record_many(Duration::from_millis(1), *count);
            ((*name).to_owned(), counts)
        });
        counts.collect()
    }

    #[test]
    fn period_lists_only_the_peers_that_were_probed_in_it() {
        let before = peers(&[("probed", 5), ("unprobed", 5), ("removed", 5), ("returned", 5)]);
        let now = peers(&[("probed", 8), ("unprobed", 5), ("added", 1), ("returned", 2)]);

        let listed = probed_peers(&now, &before);
        let counts: Vec<_> = listed.iter().map(|peer| (peer.member.as_str(), peer.round_trip.count)).collect();
        assert_eq!(counts, [("added", 1), ("probed", 3), ("returned", 2)]);
    }
}
