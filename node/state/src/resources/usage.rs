//! Measures the CPU time and the disk reads of the process, and how long it waits for a CPU. Without `/proc`, only the CPU time is known.

use std::{collections::BTreeMap, ffi::OsString, fs, io, path::Path, time::Duration};

use rustix::time::{ClockId, clock_gettime};

use super::cpu_limit::CpuLimitMeter;
pub use super::cpu_limit::Throttling;

/// The totals of the process. No counter ever decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceUsage {
    /// User and system CPU time.
    pub cpu: Duration,
    /// Time for which threads were ready to run but had no CPU, summed over the threads.
    pub cpu_wait: Duration,
    /// The lowest limit of the cgroup and its visible ancestors, in millicores.
    pub cpu_limit_millis: Option<u64>,
    pub throttling: Throttling,
    /// Bytes that were read from a device, not from the page cache.
    pub disk_read_bytes: u64,
}

/// Keeps the [`ResourceUsage`] of this process.
#[derive(Debug, Default)]
pub struct UsageMeter {
    usage: ResourceUsage,
    limit: CpuLimitMeter,
    /// The nanoseconds that each thread had waited at the last update. The kernel has no total that includes exited threads.
    thread_waits: BTreeMap<OsString, u64>,
}

impl UsageMeter {
    /// Returns the totals as of the last update.
    pub fn usage(&self) -> ResourceUsage {
        self.usage
    }

    /// Reads the current totals. A value that cannot be read, for example without a free file descriptor, stays unchanged.
    pub fn update(&mut self) {
        self.update_from(Path::new("/"));
    }

    fn update_from(&mut self, root: &Path) {
        if let Ok(cpu) = clock_gettime(ClockId::ProcessCPUTime).try_into() {
            self.usage.cpu = cpu;
        }
        if let Ok(waited) = self.new_cpu_wait(root) {
            self.usage.cpu_wait += waited;
        }
        if self.limit.update(root).is_ok() {
            self.usage.cpu_limit_millis = self.limit.limit_millis;
            self.usage.throttling = self.limit.total;
        }
        if let Some(bytes) = disk_read_bytes(root) {
            self.usage.disk_read_bytes = bytes;
        }
    }

    /// Returns how long the threads have waited for a CPU since the last update.
    fn new_cpu_wait(&mut self, root: &Path) -> io::Result<Duration> {
        let mut waits = BTreeMap::new();
        let mut added = 0;
        for thread in fs::read_dir(root.join("proc/self/task"))? {
            let thread = thread?;
            let before = self.thread_waits.get(&thread.file_name()).copied().unwrap_or(0);
            let now = thread_wait_nanos(&thread.path()).unwrap_or(before);
            added += now.saturating_sub(before);
            waits.insert(thread.file_name(), now);
        }

        self.thread_waits = waits;
        Ok(Duration::from_nanos(added))
    }
}

fn thread_wait_nanos(thread: &Path) -> Option<u64> {
    let schedstat = fs::read_to_string(thread.join("schedstat")).ok()?;
    schedstat.split(' ').nth(1)?.parse().ok()
}

fn disk_read_bytes(root: &Path) -> Option<u64> {
    let io = fs::read_to_string(root.join("proc/self/io")).ok()?;
    io.lines().find_map(|line| line.strip_prefix("read_bytes: "))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_keep_the_waits_of_exited_threads() {
        let root = tempfile::tempdir().unwrap();
        let process = root.path().join("proc/self");
        let set_wait = |thread: &str, nanos: u64| {
            let thread = process.join("task").join(thread);
            fs::create_dir_all(&thread).unwrap();
            fs::write(thread.join("schedstat"), format!("9000 {nanos} 3\n")).unwrap();
        };
        let mut meter = UsageMeter::default();
        set_wait("1", 100);
        set_wait("2", 20);
        fs::write(process.join("io"), "rchar: 7\nread_bytes: 4096\nwrite_bytes: 1\n").unwrap();
        meter.update_from(root.path());

        fs::remove_dir_all(process.join("task/1")).unwrap();
        fs::remove_file(process.join("io")).unwrap();
        set_wait("2", 30);
        set_wait("3", 4);
        meter.update_from(root.path());

        let usage = meter.usage();
        assert_eq!((usage.cpu_wait.as_nanos(), usage.disk_read_bytes), (134, 4_096));
        assert!(usage.cpu > Duration::ZERO);
    }
}
