//! Keeps a child on the CPU of the thread that serves it.
//!
//! The two take turns for each command of a script. On different CPUs, each turn wakes an idle one, which can take longer than the command.
//! Failures are ignored, because they only make a script slower.

use rustix::process::Pid;
#[cfg(target_os = "linux")]
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

/// Restores the CPUs of the current thread when it is dropped. The child stays on its CPU until its next script.
pub(super) struct SharedCpu {
    #[cfg(target_os = "linux")]
    allowed: CpuSet,
}

#[cfg(target_os = "linux")]
impl SharedCpu {
    pub(super) fn pin(child: Pid) -> Option<Self> {
        let allowed = sched_getaffinity(None).ok()?;
        let mut current = CpuSet::new();
        current.set(Some(sched_getcpu()).filter(|cpu| *cpu < CpuSet::MAX_CPU)?);
        sched_setaffinity(None, &current).ok()?;
        let _ = sched_setaffinity(Some(child), &current);
        Some(SharedCpu { allowed })
    }

    /// Lets both use any CPU again.
    pub(super) fn release(self, child: Pid) {
        let _ = sched_setaffinity(Some(child), &self.allowed);
    }
}

#[cfg(target_os = "linux")]
impl Drop for SharedCpu {
    fn drop(&mut self) {
        let _ = sched_setaffinity(None, &self.allowed);
    }
}

#[cfg(not(target_os = "linux"))]
impl SharedCpu {
    pub(super) fn pin(_child: Pid) -> Option<Self> {
        None
    }

    pub(super) fn release(self, _child: Pid) {}
}
