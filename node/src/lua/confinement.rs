//! The kernel's restrictions on a child. They hold even if a script takes control of the interpreter.

use std::error::Error;

/// Leaves the process able to read its standard input, write its standard output, allocate bounded memory and exit.
#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
pub(super) fn confine() -> Result<(), Box<dyn Error>> {
    use rustix::process::{self, DumpableBehavior, Resource, Rlimit, Signal};
    use seccompiler::{BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule};

    const STACK_BYTES: u64 = 8 << 20;
    // Lua's heap, a frame in both its forms, and the allocator's overhead.
    let data_bytes = 3 * super::size::max_bytes() as u64 + (112 << 20);

    // If the member has died already, the first response fails, which is before any script runs.
    process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // Neither is needed for safety: the name that `ps` shows, and the OOM killer's preference for the child over the member.
    // Kubernetes kills the whole container instead, so `memory` bounds the children.
    let _ = std::fs::write("/proc/self/comm", "kvnode-lua");
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    for (resource, limit) in [(Resource::Core, 0), (Resource::Data, data_bytes), (Resource::Stack, STACK_BYTES)] {
        let limit = Some(process::getrlimit(resource).maximum.unwrap_or(limit).min(limit));
        process::setrlimit(
            resource,
            Rlimit {
                current: limit,
                maximum: limit,
            },
        )?;
    }
    // The core limit does not apply where the kernel pipes core dumps to a program.
    process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;

    let masked = |argument, mask: i32, value: i32| {
        let operator = SeccompCmpOp::MaskedEq(mask.cast_unsigned().into());
        SeccompCondition::new(argument, SeccompCmpArgLen::Dword, operator, value.cast_unsigned().into())
    };
    let equals = |argument, value| SeccompRule::new(vec![masked(argument, !0, value)?]);
    // The data limit counts exactly the mappings that are private and writable.
    let writable = masked(2, !0, libc::PROT_READ | libc::PROT_WRITE)?;
    let private = masked(3, !libc::MAP_NORESERVE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS)?;
    // With strict overcommit, the allocator reserves addresses first and makes them writable later.
    let reserved = SeccompRule::new(vec![masked(2, !0, libc::PROT_NONE)?, private.clone()])?;
    let allowed = [
        (libc::SYS_read, vec![equals(0, libc::STDIN_FILENO)?]),
        (libc::SYS_write, vec![equals(0, libc::STDOUT_FILENO)?]),
        (libc::SYS_mmap, vec![SeccompRule::new(vec![writable.clone(), private])?, reserved]),
        (libc::SYS_mprotect, vec![SeccompRule::new(vec![writable])?]),
        (libc::SYS_madvise, vec![equals(2, libc::MADV_DONTNEED)?]),
        (libc::SYS_clock_gettime, vec![equals(0, libc::CLOCK_MONOTONIC)?]),
        (libc::SYS_munmap, vec![]),
        (libc::SYS_brk, vec![]),
        (libc::SYS_exit_group, vec![]),
    ];
    // An error instead of a kill, because allocators probe for optional features.
    let denied = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    let filter = SeccompFilter::new(allowed.into(), denied, SeccompAction::Allow, std::env::consts::ARCH.try_into()?)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?;
    // An emulator may accept a filter and ignore it.
    match std::fs::File::open("/") {
        Err(error) if error.raw_os_error() == Some(libc::EPERM) => Ok(()),
        _ => Err("the filter has no effect".into()),
    }
}

#[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
pub(super) fn confine() -> Result<(), Box<dyn Error>> {
    Err("unsupported platform".into())
}
