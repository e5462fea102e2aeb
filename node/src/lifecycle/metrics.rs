//! Registers the metrics of an open or quarantined member with the metrics port.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kvfleet_node_core::{
    admin::AdminContext,
    data_dir::DataDir,
    ingress::{PortTls, relay::Relay},
    peer::Transport,
    runtime::memory,
    telemetry::metrics::{MemberMetrics, MetricSample, components},
};
use kvfleet_node_state::storage::FlushMonitor;

use super::disk_monitor::DiskSpace;

/// Returns the source of an open member's metrics.
pub(super) fn source(
    member: &AdminContext,
    transport: Transport,
    disk: DiskSpace,
    usage: DiskUsage,
    flushes: FlushMonitor,
    relay: Arc<Relay>,
    port_tls: Arc<PortTls>,
) -> impl Fn() -> Vec<MetricSample> + use<> {
    // Capture only parts of the member. It holds the registry, so capturing all of it would create a reference cycle.
    let health = member.health.clone();
    let group = member.group.clone();
    let views = member.views.clone();
    let log = member.log.clone();
    let copier = Arc::clone(&member.copier);
    move || {
        let mut metrics = state_metrics(false, health.is_ready(), &usage);
        metrics.extend(disk.metrics());
        metrics.extend(disk.history_metrics());
        metrics.extend(components::raft(&group.status(), &group.snapshot_counters()));
        metrics.extend(components::state(&views.latest()));
        metrics.extend(components::scrub(&group, &views.latest()));
        metrics.extend(components::scheduler(group.scheduler().stats()));
        metrics.extend(components::log(&log.metrics()));
        metrics.extend(components::storage(flushes.stats()));
        metrics.extend(components::peers(transport.traffic(), transport.refused_hellos()));
        metrics.extend(copier.metrics());
        metrics.extend(relay.metrics());
        metrics.extend(port_tls.metrics());
        metrics
    }
}

/// Omits the group's metrics: a quarantined member has no group, and zeros would look like real values.
pub(super) fn register_quarantined(metrics: &MemberMetrics, usage: DiskUsage) {
    metrics.set_source(move || state_metrics(true, false, &usage));
}

fn state_metrics(quarantined: bool, ready: bool, usage: &DiskUsage) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "quarantined",
            "1 while the member's data is untrusted and the member waits to be replaced",
            quarantined,
        ),
        MetricSample::gauge("ready", "1 while /readyz returns 200", ready),
        MetricSample::gauge("storage_bytes", "Size of the data directory in bytes", usage.bytes()),
        MetricSample::gauge(
            "memory_limit_bytes",
            "The memory limit that sizes the member's caches and buffers, or 0 if it has none",
            memory::limit().unwrap_or(0),
        ),
    ]
}

/// Costs 0.1% of a core with ten thousand files.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// The last measured size of the data directory, in bytes. A background thread measures it, so that a scrape neither walks thousands of
/// files nor blocks on a stalled disk. The thread exits some time after the last clone is dropped.
#[derive(Clone)]
pub(super) struct DiskUsage(Arc<AtomicU64>);

impl DiskUsage {
    /// Starts the thread. The size is 0 until the first measurement completes.
    pub(super) fn start(directory: PathBuf) -> io::Result<DiskUsage> {
        let gauge = Arc::new(AtomicU64::new(0));
        let weak = Arc::downgrade(&gauge);
        std::thread::Builder::new().name("disk-used".to_owned()).spawn(move || {
            while measure(&weak, &directory) {
                std::thread::sleep(MEASURE_INTERVAL);
            }
        })?;
        Ok(DiskUsage(gauge))
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Updates the gauge. Returns false if it has been dropped.
fn measure(gauge: &Weak<AtomicU64>, directory: &std::path::Path) -> bool {
    let bytes = DataDir::used_bytes(directory);
    gauge.upgrade().is_some_and(|gauge| {
        gauge.store(bytes, Ordering::Relaxed);
        true
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_tracks_directory_until_dropped() {
        let directory = tempfile::tempdir().expect("a directory");
        let gauge = Arc::new(AtomicU64::new(1));
        let weak = Arc::downgrade(&gauge);
        assert!(measure(&weak, directory.path()));
        assert_eq!(gauge.load(Ordering::Relaxed), 0);
        std::fs::write(directory.path().join("file"), vec![1; 100_000]).expect("a file");
        assert!(measure(&weak, directory.path()));
        assert!(gauge.load(Ordering::Relaxed) >= 100_000);
        drop(gauge);
        assert!(!measure(&weak, directory.path()));
    }
}
