//! The standard Prometheus `process_*` metrics, read from `/proc`. A metric that cannot be read is omitted.

use std::fmt;

#[cfg(target_os = "linux")]
use procfs::process::{LimitValue, Process};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter},
};

/// One metric with its current value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ProcessSample {
    /// The metric's name, without the `_total` of a counter.
    pub name: &'static str,
    /// The metric's description.
    pub help: &'static str,
    /// The metric's type and value.
    pub value: SampleValue,
}

/// The type and value of a [`ProcessSample`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SampleValue {
    /// A gauge of bytes, descriptors or whole seconds.
    Gauge(u64),
    /// A counter of seconds.
    Counter(f64),
}

/// Prometheus collector for the current process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessMetrics;

impl ProcessMetrics {
    /// Returns no metrics. `kubectl-kv` links the operator, and also compiles for systems without `/proc`.
    #[cfg(not(target_os = "linux"))]
    #[must_use]
    pub fn samples() -> Vec<ProcessSample> {
        Vec::new()
    }

    /// Reads all metrics.
    #[cfg(target_os = "linux")]
    #[must_use]
    pub fn samples() -> Vec<ProcessSample> {
        let process = Process::myself().ok();
        let process = process.as_ref();
        let stat = process.and_then(|process| process.stat().ok());
        let cpu_ticks = stat.as_ref().map(|stat| stat.utime + stat.stime);
        let cpu = cpu_ticks.map(|ticks| ProcessSample {
            name: "process_cpu_seconds",
            help: "User and system CPU time.",
            value: SampleValue::Counter(ticks as f64 / procfs::ticks_per_second() as f64),
        });
        let open_fds = process.and_then(|process| u64::try_from(process.fd_count().ok()?).ok());
        let max_fds = process.and_then(|process| match process.limits().ok()?.max_open_files.soft_limit {
            LimitValue::Value(limit) => Some(limit),
            LimitValue::Unlimited => None,
        });
        let boot = procfs::boot_time_secs().ok();
        let started = stat
            .as_ref()
            .zip(boot)
            .map(|(stat, boot)| boot + stat.starttime / procfs::ticks_per_second());
        let gauges = [
            ("process_resident_memory_bytes", "Resident memory.", resident_bytes()),
            ("process_virtual_memory_bytes", "Virtual memory.", stat.map(|stat| stat.vsize)),
            ("process_open_fds", "Open file descriptors.", open_fds),
            ("process_max_fds", "The limit on open file descriptors.", max_fds),
            ("process_start_time_seconds", "When the process started, Unix time.", started),
        ];
        let gauges = gauges.into_iter().filter_map(|(name, help, value)| {
            let value = SampleValue::Gauge(value?);
            Some(ProcessSample { name, help, value })
        });
        cpu.into_iter().chain(gauges).collect()
    }
}

impl Collector for ProcessMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for ProcessSample { name, help, value } in Self::samples() {
            match value {
                SampleValue::Gauge(value) => encoder
                    .encode_descriptor(name, help, None, MetricType::Gauge)?
                    .encode_gauge(&value)?,
                SampleValue::Counter(value) => {
                    ConstCounter::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)?;
                }
            }
        }
        Ok(())
    }
}

/// Resident memory in bytes, including mapped files. `None` without `/proc`.
#[cfg(target_os = "linux")]
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    Some(Process::myself().ok()?.statm().ok()?.resident * procfs::page_size())
}

/// Always `None`, because this system has no `/proc`.
#[cfg(not(target_os = "linux"))]
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use prometheus_client::{encoding::text::encode, registry::Registry};

    use super::*;

    #[test]
    fn scrape_has_all_standard_metrics_in_base_units() {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(ProcessMetrics));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        let value = |name: &str| -> f64 {
            text.lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
                .trim()
                .parse()
                .unwrap()
        };

        assert!(value("process_cpu_seconds_total") >= 0.0);
        assert!(value("process_resident_memory_bytes") > 500_000.0, "bytes, not pages or KiB");
        assert!(value("process_virtual_memory_bytes") >= value("process_resident_memory_bytes"));
        assert!((3.0..value("process_max_fds")).contains(&value("process_open_fds")));
        let now = UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        assert!((1.7e9..=now).contains(&value("process_start_time_seconds")), "{text}");
    }
}
