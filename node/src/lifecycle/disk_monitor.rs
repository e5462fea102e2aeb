//! Monitors the disk: one thread publishes the free space, and another exits the process if disk I/O stalls. `raft` transfers leadership
//! earlier, after a stall of 1.5 s.
//!
//! They are threads, not tasks, so that a runtime whose workers are all blocked on the disk cannot keep the process alive. They are
//! separate because the query for free space can hang too.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use kvfleet_api::admin::MIN_FILE_SYSTEM_BYTES;
use kvfleet_node_core::{
    changefeed::Feeds,
    logging,
    peer::Transport,
    raft::{Group, Stall},
    telemetry::metrics::{MetricSample, components},
};
use kvfleet_node_state::storage::{self, FileReleaser, FsSpace, Maintenance, VolumeBudget};

use super::sockets;

const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Poll interval while less than [`LOW_SPACE_BYTES`] is available and the free space is changing.
const FAST_SPACE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// With less available space, the leader slows down writes, so deleted files are freed at once.
const LOW_SPACE_BYTES: u64 = 1 << 30;
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Measures the free space of the data directory's file system, and publishes it to peers through the transport.
#[derive(Clone)]
pub(super) struct DiskSpace {
    directory: Arc<Path>,
    reserve: Option<u64>,
    free: Arc<AtomicU64>,
    last_poll_ok: Arc<AtomicBool>,
    feeds: Feeds,
    maintenance: Maintenance,
    releaser: FileReleaser,
    transport: Transport,
}

impl DiskSpace {
    /// Takes a first measurement, so that the free space is known before the first request.
    pub(super) fn new(
        directory: &Path,
        reserve: Option<u64>,
        feeds: Feeds,
        maintenance: Maintenance,
        releaser: FileReleaser,
        transport: Transport,
    ) -> DiskSpace {
        let space = DiskSpace {
            directory: directory.into(),
            reserve,
            free: Arc::default(),
            last_poll_ok: Arc::new(AtomicBool::new(true)),
            feeds,
            maintenance,
            releaser,
            transport,
        };
        space.poll();
        let volume = space.transport.disk_space().volume();
        if let Some(bytes) = volume.filter(|bytes| reserve.is_none() && *bytes < MIN_FILE_SYSTEM_BYTES) {
            tracing::error!(
                bytes,
                "the volume is too small for any data, so writes are rejected: expand it to at least 256Mi"
            );
        }
        space
    }

    pub(super) fn metrics(&self) -> [MetricSample; 3] {
        [
            MetricSample::gauge(
                "disk_free_bytes",
                "Bytes free on the file system of the data directory, including the reserve",
                self.free.load(Ordering::Relaxed),
            ),
            MetricSample::gauge(
                "disk_room_bytes",
                "Bytes free above the reserve; at 0, writes that add data are rejected",
                self.transport.disk_space().local_free(),
            ),
            MetricSample::gauge(
                "disk_usable_bytes",
                "Bytes free for writes that replace data without adding any, including a part of the reserve; 1 if none are left, 0 on a full disk",
                self.transport.disk_space().local_usable(),
            ),
        ]
    }

    /// Metrics of the change history, which shares the volume.
    pub(super) fn history_metrics(&self) -> Vec<MetricSample> {
        components::history(self.feeds.stats())
    }

    /// Free bytes above the reserve.
    fn available_bytes(&self, space: FsSpace) -> u64 {
        space
            .free
            .saturating_sub(self.reserve.unwrap_or_else(|| self.default_reserve(space)))
    }

    fn default_reserve(&self, space: FsSpace) -> u64 {
        VolumeBudget::new(Some(space.total)).reserve_bytes(|| self.maintenance.headroom_bytes())
    }

    /// Free bytes for writes that replace data without adding any. They may use a part of the reserve.
    fn usable_bytes(&self, space: FsSpace) -> u64 {
        let usable_reserve = VolumeBudget::new(Some(space.total)).usable_reserve_bytes();
        let floor = self.default_reserve(space).saturating_sub(usable_reserve);
        space
            .free
            .saturating_sub(self.reserve.map_or(floor, |reserve| floor.min(reserve / 2)))
    }

    /// Returns the file system's space and the available bytes. Drops history before it reports 0, because the records take priority: this
    /// member has no other copy of them.
    fn measure(&self) -> std::io::Result<(FsSpace, u64)> {
        let read = || storage::fs_space(&self.directory).map(|space| (space, self.available_bytes(space)));
        let (mut space, mut available) = read()?;
        if available >= LOW_SPACE_BYTES {
            self.releaser.resume();
        } else {
            // Freeing the held files can take long, and writes must slow down meanwhile.
            if available > 0 {
                self.transport.disk_space().set_local_free(available);
            }
            if self.releaser.suspend() {
                (space, available) = read()?;
            }
        }
        if available == 0 {
            self.feeds.free_disk();
            (space, available) = read()?;
        }
        Ok((space, available))
    }

    /// Measures and publishes the available space. Returns the delay until the next measurement.
    fn poll(&self) -> Duration {
        let measured = self.measure();
        let was_ok = self.last_poll_ok.swap(measured.is_ok(), Ordering::Relaxed);
        match measured {
            Ok((space, available)) => {
                let has_changed = self.free.swap(space.free, Ordering::Relaxed) != space.free;
                self.maintenance.set_available_bytes(available);
                self.transport.disk_space().set_local_free(available);
                self.transport.disk_space().set_local_usable(self.usable_bytes(space));
                self.transport.disk_space().set_volume(space.total);
                if has_changed && available < LOW_SPACE_BYTES {
                    return FAST_SPACE_POLL_INTERVAL;
                }
            }
            Err(error) if was_ok => {
                tracing::warn!(%error, directory = %self.directory.display(), "failed to read the free disk space");
            }
            Err(_) => {}
        }
        SPACE_POLL_INTERVAL
    }
}

/// Handle to the monitor threads, which exit when it is dropped.
pub(super) struct DiskMonitor {
    _alive: Arc<()>,
}

impl DiskMonitor {
    /// Starts both threads. A disk call that stalls for `timeout` exits the process, but only while another member leads: otherwise the
    /// exit would interrupt reads and gain nothing.
    pub(super) fn start(space: DiskSpace, group: Group, timeout: Duration) -> std::io::Result<DiskMonitor> {
        let alive = Arc::new(());
        let weak = Arc::downgrade(&alive);
        let transport = space.transport.clone();
        std::thread::Builder::new().name("disk-space".to_owned()).spawn(move || {
            while weak.strong_count() > 0 {
                std::thread::sleep(space.poll());
            }
        })?;
        let weak = Arc::downgrade(&alive);
        std::thread::Builder::new().name("disk-watch".to_owned()).spawn(move || {
            while weak.strong_count() > 0 {
                std::thread::sleep(STALL_POLL_INTERVAL);
                if let Some(stall) = group.isolated_stall(timeout) {
                    exit_on_stall(&stall, &transport);
                }
            }
        })?;
        Ok(DiskMonitor { _alive: alive })
    }
}

/// Exits the process, even if some of its threads are blocked.
fn exit_on_stall(stall: &Stall, transport: &Transport) -> ! {
    // The process and its sockets linger for as long as the kernel blocks one of its threads, so close the sockets first. Without peers the
    // member cannot lead, and waiting clients learn that no response will come.
    transport.close();
    sockets::shut_down_all();
    let description = stall.to_string();
    tracing::error!(reason = description, "the process ends: its disk hangs");
    logging::print_fatal(format!(
        "kvnode: the disk hangs: {description}; the process ends, and checks the disk again at its next start"
    ));
    // `exit` flushes stdout, whose lock may be held by a thread that is blocked on the disk.
    let _ = std::thread::Builder::new().name("abort".to_owned()).spawn(|| {
        std::thread::sleep(logging::FLUSH_TIMEOUT);
        std::process::abort()
    });
    std::process::exit(1)
}
