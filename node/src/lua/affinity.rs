//! Keeps a child on the CPU of the thread that serves it.
//!
//! The two take turns for each command of a script. On different CPUs, each turn wakes an idle one, which can take longer than the command.
//! Failures are ignored, because they only make a script slower.

#[cfg(target_os = "linux")]
use std::cell::Cell;

use rustix::process::Pid;
#[cfg(target_os = "linux")]
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

#[cfg(target_os = "linux")]
thread_local! {
    /// The child that shares this thread's CPU, and the CPUs that the thread had before.
    static PINNED: Cell<Option<(Pid, CpuSet)>> = const { Cell::new(None) };
}

/// Lasts until [`release_cpu`], so that the further scripts of a round need no system call for it.
#[cfg(target_os = "linux")]
pub(super) fn share_cpu(child: Pid) {
    if PINNED.get().is_some_and(|(pinned, _)| pinned == child) {
        return;
    }
    release_cpu();
    if let (Ok(allowed), cpu @ ..CpuSet::MAX_CPU) = (sched_getaffinity(None), sched_getcpu()) {
        let mut current = CpuSet::new();
        current.set(cpu);
        PINNED.set(Some((child, allowed)));
        let _ = sched_setaffinity(None, &current).and_then(|()| sched_setaffinity(Some(child), &current));
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn share_cpu(_child: Pid) {}

/// Lets this thread use any CPU again. Call it after a series of scripts. The child stays on its CPU until its next script.
pub fn release_cpu() {
    #[cfg(target_os = "linux")]
    if let Some((_, allowed)) = PINNED.take() {
        let _ = sched_setaffinity(None, &allowed);
    }
}

/// Lets a running child use any CPU too.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(super) fn release_both(child: Pid) {
    #[cfg(target_os = "linux")]
    if let Some((_, allowed)) = PINNED.get() {
        let _ = sched_setaffinity(Some(child), &allowed);
    }
    release_cpu();
}
