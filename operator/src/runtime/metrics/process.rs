//! What Linux says of this process, under the names that every Prometheus client uses. What cannot be read is left out.

use std::{fmt, fs, time::SystemTime};

use prometheus_client::{
    collector::Collector,
    encoding::DescriptorEncoder,
    encoding::EncodeMetric,
    metrics::{MetricType, counter::ConstCounter},
};

/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug)]
pub struct Process {
    pub started: SystemTime,
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        if let Some(seconds) = cpu_seconds() {
            let metric = encoder.encode_descriptor("process_cpu_seconds", "User and system CPU time.", None, MetricType::Counter)?;
            ConstCounter::new(seconds).encode(metric)?;
        }
        let bytes = |name| number("/proc/self/status", name).map(|kibibytes| kibibytes * 1_024.0);
        let open = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
        let most = number("/proc/self/limits", "Max open files");
        let started = self
            .started
            .duration_since(SystemTime::UNIX_EPOCH)
            .ok()
            .map(|unix| unix.as_secs_f64());
        for (name, help, value) in [
            ("process_resident_memory_bytes", "Resident memory.", bytes("VmRSS:")),
            ("process_virtual_memory_bytes", "Virtual memory.", bytes("VmSize:")),
            ("process_open_fds", "Open file descriptors.", open),
            ("process_max_fds", "The limit on open file descriptors.", most),
            ("process_start_time_seconds", "When the process started, Unix time.", started),
        ] {
            if let Some(value) = value {
                encoder
                    .encode_descriptor(name, help, None, MetricType::Gauge)?
                    .encode_gauge(&value)?;
            }
        }
        Ok(())
    }
}

/// The first number of the line that begins with `name`.
fn number(file: &str, name: &str) -> Option<f64> {
    let text = fs::read_to_string(file).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Fields 14 and 15 of proc_pid_stat(5). The second field, the program's name in brackets, may hold spaces.
fn cpu_seconds() -> Option<f64> {
    let text = fs::read_to_string("/proc/self/stat").ok()?;
    let times = text.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    times.map(|ticks| Some(ticks.parse::<f64>().ok()? / TICKS_PER_SECOND)).sum()
}
