//! Registers the metrics of an open or quarantined member with the metrics port.

use std::sync::Arc;

use super::{disk_monitor::DiskSpace, disk_usage::DiskUsage};
use crate::{
    admin::AdminContext,
    http::{PortTls, relay::Relay},
    peer::Transport,
    runtime::memory,
    storage::FlushMonitor,
    telemetry::metrics::{MemberMetrics, MetricSample, components},
};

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
    let (health, group, views, log) = (
        member.health.clone(),
        member.group.clone(),
        member.views.clone(),
        member.log.clone(),
    );
    let copier = Arc::clone(&member.copier);
    move || {
        let mut metrics = state_metrics(false, health.is_ready(), &usage);
        metrics.extend(disk.metrics());
        metrics.extend(disk.history_metrics());
        metrics.extend(components::raft(&group.status(), &group.snapshot_counters()));
        metrics.extend(components::state(&views.latest()));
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
