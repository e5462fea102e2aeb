//! Divides the process's file descriptors among storage and the ports. A port that uses up its share sheds a connection
//! (`net::connections`). The log and the store wait, as they do for disk space.
//!
//! Opening a connection needs no token. Without a budget, any client could use up the descriptors that the log and the store need, and
//! crash the member.

use std::{io, os::fd::AsRawFd};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// With fewer descriptors, the member could serve only a handful of clients and would constantly wait for more.
const MIN_LIMIT: u64 = 512;
/// The soft limit is raised to at most this value. On Linux, it exceeds the sum of the maximum shares. macOS reports no hard limit, but
/// guarantees only its `OPEN_MAX`.
const MAX_LIMIT: u64 = if cfg!(target_os = "macos") { 10_240 } else { 65_536 };
/// Maximum open files of the storage engine, which is its default.
const MAX_STORE: u64 = 900;
/// Reserved for log segments (64 for 4 GiB), journals, files being written, certificates, peer connections and epoll.
const MAX_FILES: u64 = 1_024;
/// Connections of the data port.
const MAX_DATA: u64 = 8_192;
/// Connections to members of other shards.
const MAX_RELAY: u64 = 1_280;
/// Idle script processes, each with two pipes.
const MAX_IDLE_SCRIPTS: u64 = 256;
/// Files that are kept open to free their space in steps.
const MAX_HELD_FILES: u64 = 8_192;
/// Connections of each other port.
const MAX_OTHER: u64 = 256;
/// Health, metrics, admin, and the peer port twice: before and after authentication.
const OTHER_PORTS: u64 = 5;
/// The process is near its limit when the lowest free descriptor is this close to it.
const HEADROOM: u64 = 16;

/// The open file limit is too low to run a member.
#[derive(Debug, thiserror::Error)]
#[error(
    "the process may open {0} files, and needs at least {MIN_LIMIT} (`ulimit -n`, LimitNOFILE= of systemd, the container runtime's limit): raise it"
)]
pub struct TooFewDescriptors(u64);

/// The file descriptor share of each user. The shares add up to less than the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FdBudget {
    /// The limit of the whole process.
    pub limit: u64,
    /// Open files per store. There can be two stores while a snapshot is received.
    pub store: usize,
    /// Connections of the data port.
    pub data: usize,
    /// Connections of each other port. The peer port allows this many unauthenticated connections and as many authenticated ones.
    pub other: usize,
    /// Connections to members of other shards: the remainder after the ports, but at least a quarter of the reserve for files and peers.
    pub relay: usize,
    /// Idle script processes. Their pipes get the remainder after `relay`, but at least an eighth of the same reserve.
    pub idle_scripts: usize,
    /// Files that are kept open to free their space in steps: the remainder after those, but at least another eighth.
    pub held_files: usize,
}

impl FdBudget {
    fn for_limit(limit: u64) -> FdBudget {
        let store = (limit / 8).min(MAX_STORE);
        let files = (limit / 6).min(MAX_FILES);
        // Each port holds one extra connection while it sheds another.
        let connections = limit.saturating_sub(2 * store + files + HEADROOM + OTHER_PORTS + 1);
        let other = (connections / 12).clamp(1, MAX_OTHER);
        let data = connections.saturating_sub(OTHER_PORTS * other).clamp(1, MAX_DATA);
        let remainder = connections.saturating_sub(OTHER_PORTS * other + data);
        let count = |share: u64| usize::try_from(share).unwrap_or(usize::MAX);
        FdBudget {
            limit,
            store: count(store),
            data: count(data),
            other: count(other),
            relay: count(remainder.clamp(files / 4, MAX_RELAY)),
            idle_scripts: count((remainder.saturating_sub(MAX_RELAY) / 2).clamp(files / 16, MAX_IDLE_SCRIPTS)),
            held_files: count(
                remainder
                    .saturating_sub(MAX_RELAY + 2 * MAX_IDLE_SCRIPTS)
                    .clamp(files / 8, MAX_HELD_FILES),
            ),
        }
    }

    /// Returns the budget for the current soft limit.
    pub fn current() -> FdBudget {
        FdBudget::for_limit(soft_limit())
    }
}

fn soft_limit() -> u64 {
    // `None` means unlimited.
    getrlimit(Resource::Nofile).current.unwrap_or(MAX_LIMIT)
}

/// Raises the soft limit as far as is useful and allowed, and returns the resulting budget. Fails if even the hard limit is too low.
pub fn raise_limit() -> Result<FdBudget, TooFewDescriptors> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(MAX_LIMIT, |maximum| maximum.min(MAX_LIMIT));
    if let Some(current) = current.filter(|current| *current < wanted) {
        let raised = Rlimit {
            current: Some(wanted),
            maximum,
        };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            tracing::warn!(%error, current, wanted, "the limit of open files could not be raised");
        }
    }
    let budget = FdBudget::current();
    if budget.limit < MIN_LIMIT {
        return Err(TooFewDescriptors(budget.limit));
    }
    let FdBudget {
        limit,
        store,
        data,
        other,
        relay,
        idle_scripts,
        held_files,
    } = budget;
    tracing::info!(
        limit,
        store,
        data,
        other,
        relay,
        idle_scripts,
        held_files,
        "file descriptors are shared out"
    );
    Ok(budget)
}

/// Checks whether `error` means that the process or the system is out of descriptors. Like a full disk, this is transient.
pub fn is_exhausted(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let codes = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// Checks whether the process is almost out of descriptors. One probe suffices, because the kernel allocates the lowest free number.
pub fn is_near_limit() -> bool {
    use std::os::fd::AsFd;
    match io::stderr().as_fd().try_clone_to_owned() {
        Ok(lowest) => u64::try_from(lowest.as_raw_fd()).is_ok_and(|lowest| lowest + HEADROOM >= soft_limit()),
        Err(error) => is_exhausted(&error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_fits_every_supported_limit() {
        for limit in (MIN_LIMIT..20_000).chain([65_536, 1 << 20, 1 << 30]) {
            let budget = FdBudget::for_limit(limit);
            let connections = budget.data as u64 + OTHER_PORTS * budget.other as u64 + OTHER_PORTS + 1;
            let used = connections + 2 * budget.store as u64 + (limit / 6).min(MAX_FILES);
            assert!(used <= limit, "{budget:?}");
            assert!(budget.data >= 100 && budget.other >= 20 && budget.store >= 64, "{budget:?}");
        }
        let large = FdBudget::for_limit(MAX_LIMIT);
        assert_eq!(
            (large.store, large.data, large.other, large.idle_scripts),
            (900, 8_192, 256, 256),
            "docs/operations/ports.md"
        );
        let small = FdBudget::for_limit(1_024);
        assert_eq!(
            (small.store, small.data, small.other, small.idle_scripts),
            (128, 336, 48, 10),
            "docs/operations/ports.md"
        );
    }

    #[test]
    fn exhaustion_is_distinguished_from_other_errors() {
        assert!(is_exhausted(&io::Error::from_raw_os_error(24)) && is_exhausted(&io::Error::from_raw_os_error(23)));
        assert!(!is_exhausted(&io::Error::from_raw_os_error(5)) && !is_exhausted(&io::ErrorKind::StorageFull.into()));
        assert!(!is_near_limit(), "a test process has files to spare");
    }
}
