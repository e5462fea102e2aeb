//! Decides whether the memory and the file descriptors of a process are level.

use crate::process::ProcessUsage;

/// The growth that counts as level. Flushes and the allocator vary the memory, and the clients' choice of a member the descriptors.
const MEMORY_PERCENT: u64 = 10;
const MEMORY_KIB: u64 = 4 << 10;
const DESCRIPTORS: u64 = 8;

/// The mean usage in the first and in the last third of a series.
#[derive(Clone, Copy, Debug)]
pub struct Trend {
    first: ProcessUsage,
    last: ProcessUsage,
}

impl Trend {
    /// Returns `None` for fewer than three samples.
    pub fn of(samples: &[ProcessUsage]) -> Option<Self> {
        let third = samples.len() / 3;
        Some(Trend {
            first: mean(samples.get(..third)?)?,
            last: mean(samples.get(samples.len() - third..)?)?,
        })
    }

    pub fn is_level(&self) -> bool {
        let Trend { first, last } = self;
        last.memory_kib <= first.memory_kib * (100 + MEMORY_PERCENT) / 100 + MEMORY_KIB
            && last.descriptors <= first.descriptors + DESCRIPTORS
    }
}

fn mean(samples: &[ProcessUsage]) -> Option<ProcessUsage> {
    let of = |field: fn(&ProcessUsage) -> u64| samples.iter().map(field).sum::<u64>().checked_div(samples.len() as u64);
    Some(ProcessUsage {
        memory_kib: of(|sample| sample.memory_kib)?,
        descriptors: of(|sample| sample.descriptors)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples once a minute. `usage` returns the MiB and the descriptors.
    fn is_level(minutes: u64, usage: fn(u64) -> (u64, u64)) -> Option<bool> {
        let samples = (0..minutes).map(usage).map(|(mib, descriptors)| ProcessUsage {
            memory_kib: mib << 10,
            descriptors,
        });
        Trend::of(&samples.collect::<Vec<_>>()).map(|trend| trend.is_level())
    }

    #[test]
    fn slow_leak_is_not_level() {
        assert_eq!(is_level(45, |minute| (60 + minute / 2, 50)), Some(false));
        assert_eq!(is_level(45, |minute| (60, 50 + minute / 3)), Some(false));
    }

    #[test]
    fn sawtooth_and_single_peak_are_level() {
        assert_eq!(is_level(45, |minute| (60 + minute % 7 * 5, 50 + minute % 2 * 20)), Some(true));
        assert_eq!(is_level(45, |minute| if minute == 44 { (120, 100) } else { (60, 50) }), Some(true));
    }

    #[test]
    fn two_samples_have_no_trend() {
        assert_eq!(is_level(2, |_| (60, 50)), None);
    }
}
