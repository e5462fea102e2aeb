//! Reads the CPU limit of the process's cgroup, and how much it throttles the process, in version 1 or 2.
//!
//! The cgroup and each ancestor may have a limit, and each counts its own periods. A sum would count a period several times, so each
//! update adds the counts of the one that was throttled most often since the previous update.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use super::cgroup::{directories, read_or_empty};

/// The effect of a CPU limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Throttling {
    /// Periods of the limit, usually 100 ms each, in which the cgroup ran.
    pub periods: u64,
    /// Periods in which it reached the limit.
    pub throttled_periods: u64,
    /// Time for which it was stopped, summed over the CPUs.
    pub throttled: Duration,
}

impl Throttling {
    #[must_use]
    pub fn since(self, earlier: Throttling) -> Throttling {
        Throttling {
            periods: self.periods.saturating_sub(earlier.periods),
            throttled_periods: self.throttled_periods.saturating_sub(earlier.throttled_periods),
            throttled: self.throttled.saturating_sub(earlier.throttled),
        }
    }

    /// Parses `cpu.stat` or `cpu.stat.local`. A missing field is 0.
    fn parse(stat: &str) -> Throttling {
        let field = |name: &str| {
            let value = stat.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            value.and_then(|value| value.parse().ok()).unwrap_or(0)
        };
        Throttling {
            periods: field("nr_periods"),
            throttled_periods: field("nr_throttled"),
            // Version 2 has the first field, and version 1 the second.
            throttled: Duration::from_micros(field("throttled_usec")).max(Duration::from_nanos(field("throttled_time"))),
        }
    }
}

/// Accumulates the throttling since the first update. The totals never decrease, even if the process moves to another cgroup.
#[derive(Debug, Default)]
pub(super) struct CpuLimitMeter {
    /// The lowest limit of the cgroup and its visible ancestors, in millicores.
    pub(super) limit_millis: Option<u64>,
    pub(super) total: Throttling,
    /// The contents of each file of statistics at the last update.
    previous: BTreeMap<PathBuf, Throttling>,
}

impl CpuLimitMeter {
    /// Reads the files below `root`. Changes nothing after an error.
    pub(super) fn update(&mut self, root: &Path) -> io::Result<()> {
        let mut limits = Vec::new();
        let mut current = BTreeMap::new();
        for directory in directories(root, "cpu")? {
            limits.extend(limit_millis(&directory)?);
            // Since Linux 6.6, the second file has the time for which any ancestor has stopped the cgroup, even an invisible one.
            for file in ["cpu.stat", "cpu.stat.local"].map(|name| directory.join(name)) {
                let throttling = Throttling::parse(&read_or_empty(&file)?);
                current.insert(file, throttling);
            }
        }

        let changes = current.iter().filter_map(|(file, now)| Some(now.since(*self.previous.get(file)?)));
        let worst = changes.clone().max_by_key(|change| (change.throttled_periods, change.periods));
        let worst = worst.unwrap_or_default();
        self.total.periods += worst.periods;
        self.total.throttled_periods += worst.throttled_periods;
        self.total.throttled += changes.map(|change| change.throttled).max().unwrap_or_default();

        self.limit_millis = limits.into_iter().min();
        self.previous = current;
        Ok(())
    }
}

/// Returns the limit of one cgroup. Without a limit, the quota is `max` in version 2, and -1 in version 1.
fn limit_millis(directory: &Path) -> io::Result<Option<u64>> {
    let mut text = String::new();
    for file in ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"] {
        text += &read_or_empty(&directory.join(file))?;
    }

    let mut numbers = text.split_whitespace().map(|number| number.parse::<u64>().ok());
    let quota = numbers.next().flatten();
    let period = numbers.next().flatten();
    Ok(quota
        .zip(period)
        .and_then(|(quota, period)| quota.saturating_mul(1_000).checked_div(period)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const V1: &str = "40 36 0:36 / /cg rw - cgroup cgroup rw,cpu,cpuacct\n41 36 0:37 / /sets rw - cgroup cgroup rw,cpuset";
    const V2: &str = "30 22 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    /// Writes the files, updates the meter, and returns its periods, throttled periods and throttled milliseconds.
    fn update(meter: &mut CpuLimitMeter, root: &Path, files: &[(&str, &str)]) -> (u64, u64, u128) {
        for (path, text) in files {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        meter.update(root).unwrap();
        (
            meter.total.periods,
            meter.total.throttled_periods,
            meter.total.throttled.as_millis(),
        )
    }

    #[test]
    fn version_1_counts_from_the_first_update() {
        let root = tempfile::tempdir().unwrap();
        let mut meter = CpuLimitMeter::default();
        let files = [
            ("proc/self/mountinfo", V1),
            ("proc/self/cgroup", "3:cpuset:/other\n2:cpu,cpuacct:/a"),
            ("cg/cpu.cfs_quota_us", "-1"),
            ("cg/cpu.cfs_period_us", "100000"),
            ("cg/a/cpu.cfs_quota_us", "10000"),
            ("cg/a/cpu.cfs_period_us", "50000"),
            ("cg/a/cpu.stat", "nr_periods 10\nnr_throttled 1\nthrottled_time 1000000"),
        ];
        assert_eq!(update(&mut meter, root.path(), &files), (0, 0, 0));
        assert_eq!(meter.limit_millis, Some(200));

        let files = [("cg/a/cpu.stat", "nr_periods 30\nnr_throttled 6\nthrottled_time 8000000")];
        assert_eq!(update(&mut meter, root.path(), &files), (20, 5, 7));

        assert_eq!(
            update(&mut meter, root.path(), &[("proc/self/cgroup", "2:cpu,cpuacct:/")]),
            (20, 5, 7)
        );
        assert_eq!(meter.limit_millis, None);
    }

    #[test]
    fn version_2_counts_the_cgroup_that_is_throttled_most() {
        let root = tempfile::tempdir().unwrap();
        let mut meter = CpuLimitMeter::default();
        let files = [
            ("proc/self/mountinfo", V2),
            ("proc/self/cgroup", "0::/pod/member"),
            ("cg/cpu.max", "max 100000"),
            ("cg/pod/cpu.max", "50000 100000"),
            ("cg/pod/member/cpu.max", "200000 100000"),
        ];
        update(&mut meter, root.path(), &files);
        assert_eq!(meter.limit_millis, Some(500));

        let files = [
            (
                "cg/pod/cpu.stat",
                "usage_usec 1\nnr_periods 10\nnr_throttled 8\nthrottled_usec 40000",
            ),
            (
                "cg/pod/member/cpu.stat",
                "usage_usec 1\nnr_periods 11\nnr_throttled 0\nthrottled_usec 0",
            ),
            ("cg/pod/member/cpu.stat.local", "throttled_usec 40000"),
        ];
        assert_eq!(update(&mut meter, root.path(), &files), (10, 8, 40));

        let by_invisible_ancestor = [("cg/pod/member/cpu.stat.local", "throttled_usec 45000")];
        assert_eq!(update(&mut meter, root.path(), &by_invisible_ancestor), (10, 8, 45));
    }

    #[test]
    fn system_without_proc_is_not_throttled() {
        let root = tempfile::tempdir().unwrap();
        let mut meter = CpuLimitMeter::default();
        assert_eq!(update(&mut meter, root.path(), &[]), (0, 0, 0));
        assert_eq!(meter.limit_millis, None);
    }
}
