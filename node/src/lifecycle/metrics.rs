//! Lets the metrics port see a member, once there is one.

use std::sync::Arc;

use super::{disk_monitor::DiskSpace, disk_usage::DiskUsage};
use crate::{
    admin::AdminContext,
    http::relay::Relay,
    peer::Transport,
    storage::FlushMonitor,
    telemetry::metrics::{MemberMetrics, MetricSample, components},
};

/// From now on scrapes show these.
pub(super) fn register(
    metrics: &MemberMetrics,
    member: &AdminContext,
    transport: Transport,
    disk: DiskSpace,
    usage: DiskUsage,
    flushes: FlushMonitor,
    relay: Arc<Relay>,
) {
    // Not the member as a whole: through its registry the figures would hold themselves.
    let (health, group, views, log) = (
        member.health.clone(),
        member.group.clone(),
        member.views.clone(),
        member.log.clone(),
    );
    metrics.set_source(move || {
        let mut metrics = state_metrics(false, health.is_ready(), &usage);
        metrics.extend(disk.metrics());
        metrics.extend(disk.history_metrics());
        metrics.extend(components::raft(&group.status(), &group.snapshot_counters()));
        metrics.extend(components::state(&views.latest()));
        metrics.extend(components::log(&log.metrics()));
        metrics.extend(components::storage(flushes.stats()));
        metrics.extend(components::peers(transport.traffic(), transport.refused_hellos()));
        metrics.extend(relay.metrics());
        metrics
    });
}

/// A member without a group has no figures of it, and zeros would look like some.
pub(super) fn register_quarantined(metrics: &MemberMetrics, usage: DiskUsage) {
    metrics.set_source(move || state_metrics(true, false, &usage));
}

fn state_metrics(quarantined: bool, ready: bool, usage: &DiskUsage) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "quarantined",
            "1 while the member cannot vouch for its data and waits to be replaced",
            quarantined,
        ),
        MetricSample::gauge("ready", "1 while /readyz answers 200", ready),
        MetricSample::gauge("storage_bytes", "Bytes of the data directory", usage.bytes()),
    ]
}
