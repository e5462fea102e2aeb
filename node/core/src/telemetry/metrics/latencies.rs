//! The metrics that explain a slow member: the durations of its internal steps, and its CPU throttling.

use super::sample::MetricSample;
use crate::{runtime::usage::Throttling, telemetry::signals::SignalSample};

/// Returns the histograms, and on Linux the CPU throttling.
pub fn latency_metrics(sample: &SignalSample) -> Vec<MetricSample> {
    let totals = sample.totals();
    let peers = totals.group.peers.iter();
    let mut metrics = vec![
        MetricSample::histogram(
            "log_flush_duration_seconds",
            "Time to write a group commit to the write-ahead log and to fsync it. Every write waits for it",
            &totals.flush,
        ),
        MetricSample::seconds_gauge(
            "log_flush_pending_seconds",
            "How long the current write or fsync of the write-ahead log has been waiting for the disk, or 0",
            totals.pending_flush,
        ),
        MetricSample::histogram(
            "raft_commit_duration_seconds",
            "Time from the proposal of a log entry until it is committed and applied. Only the leader measures it",
            &totals.group.commit,
        ),
        MetricSample::histogram(
            "raft_apply_duration_seconds",
            "Time to apply a batch of committed log entries",
            &totals.group.apply,
        ),
        MetricSample::histogram(
            "raft_read_barrier_duration_seconds",
            "Time for which a linearizable read waits for the read index, and for this member to apply it",
            &totals.group.read_barrier,
        ),
        MetricSample::histogram(
            "process_stall_seconds",
            "Delays of 50 ms or more of a timer, because the member did not run. The latency of requests omits this wait",
            &totals.group.process_stalls,
        ),
        MetricSample::histograms(
            "peer_round_trip_seconds",
            "Round trip of a ping to another member, without its disk. The leader pings every member, and the others ping the leader",
            "peer",
            peers.map(|(name, counts)| (name.as_str(), &counts.latency)),
        ),
    ];

    if cfg!(target_os = "linux") {
        metrics.extend(throttling_metrics(totals.usage.throttling));
    }
    metrics
}

fn throttling_metrics(throttling: Throttling) -> [MetricSample; 3] {
    [
        MetricSample::counter(
            "cpu_periods",
            "Periods of the CPU limit in which the member ran. It stays 0 without a limit",
            throttling.periods,
        ),
        MetricSample::counter(
            "cpu_throttled_periods",
            "Periods in which the member reached its CPU limit. If their share is high, raise or remove the limit",
            throttling.throttled_periods,
        ),
        MetricSample::seconds_counter(
            "cpu_throttled_seconds",
            "Time for which a CPU limit has stopped the member, summed over the CPUs",
            throttling.throttled,
        ),
    ]
}
