//! Tracks the free disk space above the reserve, of this member and, from their frames, of its peers. `lifecycle` measures it, and `raft`
//! decides what to reject when it runs out.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use tokio::time::Instant;

use crate::locked::Locked;

/// Older reports are ignored.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// Sent instead of the free space while the sender's disk is stalled. A member that does not know this value reads it as ample space.
const STALLED: u64 = u64::MAX - 1;

/// The last report of another member.
#[derive(Clone, Copy, Debug)]
struct Report {
    free_bytes: u64,
    usable_bytes: u64,
    is_stalled: bool,
    received_at: Instant,
}

/// Free space by member.
#[derive(Debug)]
pub struct DiskSpace {
    local_free: AtomicU64,
    local_usable: AtomicU64,
    /// The size of the local volume, or 0 if unknown.
    volume: AtomicU64,
    /// A local write is waiting for space, regardless of what the file system reports.
    blocked: AtomicBool,
    stalled: AtomicBool,
    reports: Locked<BTreeMap<u64, Report>>,
}

impl Default for DiskSpace {
    fn default() -> Self {
        DiskSpace {
            local_free: AtomicU64::new(u64::MAX),
            local_usable: AtomicU64::new(u64::MAX),
            volume: AtomicU64::new(0),
            blocked: AtomicBool::new(false),
            stalled: AtomicBool::new(false),
            reports: Locked::default(),
        }
    }
}

impl DiskSpace {
    /// Sets the local free space above the reserve. It counts as unlimited until the first call.
    pub fn set_local_free(&self, bytes: u64) {
        self.local_free.store(bytes, Ordering::Relaxed);
    }

    /// Sets the local free space for writes that add no data, which includes a part of the reserve.
    pub fn set_local_usable(&self, bytes: u64) {
        self.local_usable.store(bytes, Ordering::Relaxed);
    }

    /// Sets the size of the data volume.
    pub fn set_volume(&self, bytes: u64) {
        self.volume.store(bytes, Ordering::Relaxed);
    }

    /// Returns the size of the data volume in bytes, or `None` until it is measured.
    pub fn volume(&self) -> Option<u64> {
        Some(self.volume.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Sets whether a local write is waiting for space.
    pub fn set_blocked(&self, blocked: bool) {
        self.blocked.store(blocked, Ordering::Relaxed);
    }

    /// Returns the local free bytes. 0 means that the data must not grow.
    pub fn local_free(&self) -> u64 {
        if self.blocked.load(Ordering::Relaxed) {
            0
        } else {
            self.local_free.load(Ordering::Relaxed)
        }
    }

    /// Returns the local free bytes for writes that add no data. It is 0 only while a write is waiting for space, so that peers can tell
    /// whether this member can still delete.
    pub fn local_usable(&self) -> u64 {
        if self.blocked.load(Ordering::Relaxed) {
            0
        } else {
            self.local_usable.load(Ordering::Relaxed).max(1)
        }
    }

    /// Sets whether a call of this member has been waiting for its disk.
    pub fn set_stalled(&self, stalled: bool) {
        self.stalled.store(stalled, Ordering::Relaxed);
    }

    /// Returns the value for the `free_bytes` field of a frame.
    pub(super) fn advertised(&self) -> u64 {
        if self.stalled.load(Ordering::Relaxed) {
            STALLED
        } else {
            self.local_free()
        }
    }

    /// Returns a peer's free bytes, or `None` without a recent report.
    pub fn peer_free(&self, member: u64) -> Option<u64> {
        self.report(member).map(|report| report.free_bytes)
    }

    /// Returns a peer's [`DiskSpace::local_usable`], or `None` without a recent report.
    pub fn peer_usable(&self, member: u64) -> Option<u64> {
        self.report(member).map(|report| report.usable_bytes)
    }

    /// Whether the last frame of `member` is recent and reported a stalled disk.
    pub fn is_stalled(&self, member: u64) -> bool {
        self.report(member).is_some_and(|report| report.is_stalled)
    }

    /// Whether [`DiskSpace::is_stalled`] holds for any other member.
    pub fn is_any_peer_stalled(&self) -> bool {
        self.reports
            .lock()
            .values()
            .any(|report| report.is_stalled && report.received_at.elapsed() <= REPORT_TTL)
    }

    fn report(&self, member: u64) -> Option<Report> {
        self.reports
            .lock()
            .get(&member)
            .copied()
            .filter(|report| report.received_at.elapsed() <= REPORT_TTL)
    }

    pub(super) fn observe(&self, member: u64, advertised: u64, usable_bytes: u64) {
        let received_at = Instant::now();
        let mut reports = self.reports.lock();
        let is_stalled = advertised == STALLED;
        let free_bytes = if is_stalled {
            reports.get(&member).map_or(u64::MAX, |report| report.free_bytes)
        } else {
            advertised
        };
        // Prune stale reports whenever a new member appears, so that the table stays as small as the group.
        if reports
            .insert(
                member,
                Report {
                    free_bytes,
                    usable_bytes,
                    is_stalled,
                    received_at,
                },
            )
            .is_none()
        {
            reports.retain(|_, report| received_at.saturating_duration_since(report.received_at) <= REPORT_TTL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DiskSpace;

    #[test]
    fn free_space_is_unlimited_until_measured_and_zero_while_blocked() {
        let space = DiskSpace::default();
        assert_eq!((space.local_free(), space.peer_free(2)), (u64::MAX, None));
        space.set_local_free(7);
        space.observe(2, 9, 11);
        assert_eq!((space.local_free(), space.peer_free(2)), (7, Some(9)));
        space.set_blocked(true);
        assert_eq!((space.local_free(), space.local_usable()), (0, 0));
        space.set_blocked(false);
        space.set_local_usable(0);
        assert_eq!((space.local_free(), space.local_usable(), space.peer_usable(2)), (7, 1, Some(11)));
    }

    #[test]
    fn stall_is_advertised_and_keeps_the_last_free_space() {
        let sender = DiskSpace::default();
        let receiver = DiskSpace::default();
        sender.set_local_free(0);
        for stalled in [false, true, false] {
            sender.set_stalled(stalled);
            receiver.observe(2, sender.advertised(), sender.local_usable());
            assert_eq!((receiver.is_stalled(2), receiver.peer_free(2)), (stalled, Some(0)));
        }
    }
}
