//! Two threads that look at the disk from outside of everything that uses it. In: the data directory, the group. Out: the room that the
//! member tells of, and the end of a process whose disk hangs. Absent: handing leadership over (`raft` does that earlier, at 1.5 s).
//!
//! Neither is a task: a runtime whose threads all wait for a disk must not keep the process alive. They are two because asking a file
//! system for its free space may hang with it.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use kvfleet_api::admin::MIN_FILE_SYSTEM_BYTES;

use crate::{
    changefeed::Feeds,
    http::ServerAborter,
    logging,
    peer::Transport,
    raft::{Group, Stall},
    storage::{self, FsSpace, Maintenance, VolumeBudget},
    telemetry::metrics::{MetricSample, components},
};

/// Interval between two measurements of the free space.
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The same while less than [`LOW_SPACE_BYTES`] is left and the free space changes.
const FAST_SPACE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const LOW_SPACE_BYTES: u64 = 1 << 30;
/// How often the writes under way are looked at.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The file system of the data directory as it was last seen, and the transport that tells others of it.
#[derive(Clone)]
pub(super) struct DiskSpace {
    directory: Arc<Path>,
    reserve: Option<u64>,
    free: Arc<AtomicU64>,
    last_poll_ok: Arc<AtomicBool>,
    feeds: Feeds,
    maintenance: Maintenance,
    transport: Transport,
}

impl DiskSpace {
    /// Looks at the file system of `directory`, before the first request.
    pub(super) fn new(directory: &Path, reserve: Option<u64>, feeds: Feeds, maintenance: Maintenance, transport: Transport) -> DiskSpace {
        let space = DiskSpace {
            directory: directory.into(),
            reserve,
            free: Arc::default(),
            last_poll_ok: Arc::new(AtomicBool::new(true)),
            feeds,
            maintenance,
            transport,
        };
        space.poll();
        let volume = space.transport.disk_space().volume();
        if let Some(bytes) = volume.filter(|bytes| reserve.is_none() && *bytes < MIN_FILE_SYSTEM_BYTES) {
            tracing::error!(
                bytes,
                "the volume is too small for any data, so writes are refused: expand it to at least 256Mi"
            );
        }
        space
    }

    pub(super) fn metrics(&self) -> [MetricSample; 2] {
        [
            MetricSample::gauge(
                "disk_free_bytes",
                "Bytes free on the file system of the data directory",
                self.free.load(Ordering::Relaxed),
            ),
            MetricSample::gauge(
                "disk_room_bytes",
                "Bytes free above the reserve; at 0 writes that add data are refused",
                self.transport.disk_space().local_free(),
            ),
        ]
    }

    /// History's own figures, which take part in the room.
    pub(super) fn history_metrics(&self) -> Vec<MetricSample> {
        components::history(self.feeds.stats())
    }

    /// Free bytes above the reserve.
    fn available_bytes(&self, space: FsSpace) -> u64 {
        let default = || VolumeBudget::new(Some(space.total)).reserve_bytes(|| self.maintenance.headroom_bytes());
        space.free.saturating_sub(self.reserve.unwrap_or_else(default))
    }

    /// The file system and its room. History is dropped before the room is reported as 0: the records have no other copy here.
    fn measure(&self) -> std::io::Result<(FsSpace, u64)> {
        let mut space = storage::fs_space(&self.directory)?;
        let mut available = self.available_bytes(space);
        if available == 0 {
            self.feeds.free_disk();
            space = storage::fs_space(&self.directory)?;
            available = self.available_bytes(space);
        }
        Ok((space, available))
    }

    /// Measures and publishes the room. Returns the pause before the next measurement.
    fn poll(&self) -> Duration {
        let measured = self.measure();
        let was_ok = self.last_poll_ok.swap(measured.is_ok(), Ordering::Relaxed);
        match measured {
            Ok((space, available)) => {
                let has_changed = self.free.swap(space.free, Ordering::Relaxed) != space.free;
                self.maintenance.set_available_bytes(available);
                self.transport.disk_space().set_local_free(available);
                self.transport.disk_space().set_volume(space.total);
                if has_changed && available < LOW_SPACE_BYTES {
                    return FAST_SPACE_POLL_INTERVAL;
                }
            }
            Err(error) if was_ok => {
                tracing::warn!(%error, directory = %self.directory.display(), "the file system does not say how much is free");
            }
            Err(_) => {}
        }
        SPACE_POLL_INTERVAL
    }
}

/// The two threads; they end when this is dropped.
pub(super) struct DiskMonitor {
    _alive: Arc<()>,
}

impl DiskMonitor {
    /// Watches the disk of the member that `group` is; `requests` are those of its data port. A call that hangs for `timeout` ends
    /// the process, but only while another member leads: otherwise the exit would cost the reads and gain nothing.
    pub(super) fn start(space: DiskSpace, group: Group, timeout: Duration, requests: ServerAborter) -> std::io::Result<DiskMonitor> {
        let alive = Arc::new(());
        let (weak, transport) = (Arc::downgrade(&alive), space.transport.clone());
        std::thread::Builder::new().name("disk-room".to_owned()).spawn(move || {
            while weak.strong_count() > 0 {
                std::thread::sleep(space.poll());
            }
        })?;
        let weak = Arc::downgrade(&alive);
        std::thread::Builder::new().name("disk-watch".to_owned()).spawn(move || {
            while weak.strong_count() > 0 {
                std::thread::sleep(STALL_POLL_INTERVAL);
                if let Some(stall) = group.isolated_stall(timeout) {
                    exit_on_stall(&stall, &transport, &requests);
                }
            }
        })?;
        Ok(DiskMonitor { _alive: alive })
    }
}

/// Ends the process, whatever hangs in it.
fn exit_on_stall(stall: &Stall, transport: &Transport, requests: &ServerAborter) -> ! {
    // The process may stay for as long as the kernel holds one of its threads, and its sockets with it: they are closed first. Without
    // its peers it leads no group, and a caller that waits for an answer learns that none will come.
    transport.close();
    requests.abort();
    let description = stall.to_string();
    tracing::error!(reason = description, "the process ends: its disk hangs");
    logging::print_fatal(format!(
        "kvnode: the disk hangs: {description}; the process ends, and finds out whether the disk works when it is started again"
    ));
    // `exit` flushes standard output, which a thread may hold that waits for the disk.
    let _ = std::thread::Builder::new().name("abort".to_owned()).spawn(|| {
        std::thread::sleep(logging::FLUSH_TIMEOUT);
        std::process::abort()
    });
    std::process::exit(1)
}
