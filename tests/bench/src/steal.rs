//! Detects that the host of a virtual machine is busy, which the load average of the guest does not show.

use anyhow::{Context, Result};

/// The largest share of steal time that gives no warning.
const MAX_PERCENT: u64 = 5;

/// The CPU time of the machine since it started, in clock ticks.
pub struct CpuTime {
    used: u64,
    stolen: u64,
}

impl CpuTime {
    pub fn now() -> Result<Self> {
        let stat = std::fs::read_to_string("/proc/stat").context("reading /proc/stat")?;
        Self::parse(&stat).context("/proc/stat has no CPU times")
    }

    fn parse(stat: &str) -> Option<Self> {
        let ticks: Vec<u64> = stat.split_whitespace().skip(1).map_while(|word| word.parse().ok()).collect();
        let [user, nice, system, _idle, _iowait, irq, softirq, stolen] = *ticks.first_chunk()?;
        let used = user + nice + system + irq + softirq;
        Some(CpuTime { used, stolen })
    }

    pub fn warning_since(&self, start: &CpuTime) -> Option<String> {
        let stolen = self.stolen.saturating_sub(start.stolen);
        let percent = (100 * stolen).checked_div(stolen + self.used.saturating_sub(start.used))?;
        let remedy = "the results are unreliable; measure again when the host is less busy";
        (percent > MAX_PERCENT).then(|| format!("the hypervisor withheld {percent}% of the CPU time (steal), so {remedy}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_about_steal_during_the_run_and_ignores_idle_time() {
        let start = CpuTime::parse("cpu  100 0 0 0 0 0 0 500 0 0\ncpu0 1").unwrap();
        let warning = |stat| CpuTime::parse(stat).unwrap().warning_since(&start);
        assert!(warning("cpu  130 5 15 9000 70 4 6 540 0 0").unwrap().contains(" 40% "));
        assert_eq!(warning("cpu  195 0 0 0 0 0 0 505 0 0"), None);
        assert_eq!(start.warning_since(&start), None);
        assert!(CpuTime::now().unwrap().used > 0);
    }
}
