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
    http::Cut,
    logging,
    peer::Transport,
    raft::{Group, Stall},
    storage::{self, Maintenance, Space, VolumeBudget},
    telemetry::metrics::{Figure, parts},
};

/// Interval between two measurements of the free space.
const ROOM: Duration = Duration::from_millis(250);
/// The same while less than [`LITTLE_ROOM`] is left and the free space changes.
const ROOM_WHEN_FILLING: Duration = Duration::from_millis(50);
const LITTLE_ROOM: u64 = 1 << 30;
/// How often the writes under way are looked at.
const STALLS: Duration = Duration::from_millis(50);

/// The file system of the data directory as it was last seen, and the transport that tells others of it.
#[derive(Clone)]
pub(super) struct DiskSpace {
    directory: Arc<Path>,
    reserve: Option<u64>,
    free: Arc<AtomicU64>,
    answers: Arc<AtomicBool>,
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
            answers: Arc::new(AtomicBool::new(true)),
            feeds,
            maintenance,
            transport,
        };
        space.look();
        let volume = space.transport.disk_space().volume();
        if let Some(bytes) = volume.filter(|bytes| reserve.is_none() && *bytes < MIN_FILE_SYSTEM_BYTES) {
            tracing::error!(
                bytes,
                "the volume is too small for any data, so writes are refused: expand it to at least 256Mi"
            );
        }
        space
    }

    pub(super) fn figures(&self) -> [Figure; 2] {
        [
            Figure::gauge(
                "disk_free_bytes",
                "Bytes free on the file system of the data directory",
                self.free.load(Ordering::Relaxed),
            ),
            Figure::gauge(
                "disk_room_bytes",
                "Bytes free above the reserve; at 0 writes that add data are refused",
                self.transport.disk_space().own(),
            ),
        ]
    }

    /// History's own figures, which take part in the room.
    pub(super) fn history(&self) -> Vec<Figure> {
        parts::history(self.feeds.figures())
    }

    /// Free bytes above the reserve.
    fn room(&self, space: Space) -> u64 {
        let default = || VolumeBudget::new(Some(space.total)).reserve_bytes(|| self.maintenance.headroom_bytes());
        space.free.saturating_sub(self.reserve.unwrap_or_else(default))
    }

    /// The file system and its room. History is dropped before the room is reported as 0: the records have no other copy here.
    fn measure(&self) -> std::io::Result<(Space, u64)> {
        let mut space = storage::space(&self.directory)?;
        let mut room = self.room(space);
        if room == 0 {
            self.feeds.give_way();
            space = storage::space(&self.directory)?;
            room = self.room(space);
        }
        Ok((space, room))
    }

    /// Measures and publishes the room. Returns the pause before the next measurement.
    fn look(&self) -> Duration {
        let found = self.measure();
        let answered = self.answers.swap(found.is_ok(), Ordering::Relaxed);
        match found {
            Ok((space, room)) => {
                let has_changed = self.free.swap(space.free, Ordering::Relaxed) != space.free;
                self.maintenance.set_room(room);
                self.transport.disk_space().set_own(room);
                self.transport.disk_space().set_volume(space.total);
                if has_changed && room < LITTLE_ROOM {
                    return ROOM_WHEN_FILLING;
                }
            }
            Err(error) if answered => {
                tracing::warn!(%error, directory = %self.directory.display(), "the file system does not say how much is free");
            }
            Err(_) => {}
        }
        ROOM
    }
}

/// The two threads; they end when this is dropped.
pub(super) struct DiskWatch {
    _wanted: Arc<()>,
}

impl DiskWatch {
    /// Watches the disk of the member that `group` is; `requests` are those of its data port. A call that hangs for `timeout` ends
    /// the process, but only while another member leads: otherwise the exit would cost the reads and gain nothing.
    pub(super) fn start(space: DiskSpace, group: Group, timeout: Duration, requests: Cut) -> std::io::Result<DiskWatch> {
        let wanted = Arc::new(());
        let (watched, transport) = (Arc::downgrade(&wanted), space.transport.clone());
        std::thread::Builder::new().name("disk-room".to_owned()).spawn(move || {
            while watched.strong_count() > 0 {
                std::thread::sleep(space.look());
            }
        })?;
        let watched = Arc::downgrade(&wanted);
        std::thread::Builder::new().name("disk-watch".to_owned()).spawn(move || {
            while watched.strong_count() > 0 {
                std::thread::sleep(STALLS);
                if let Some(stall) = group.isolated_stall(timeout) {
                    end(&stall, &transport, &requests);
                }
            }
        })?;
        Ok(DiskWatch { _wanted: wanted })
    }
}

/// Ends the process, whatever hangs in it.
fn end(stall: &Stall, transport: &Transport, requests: &Cut) -> ! {
    // The process may stay for as long as the kernel holds one of its threads, and its sockets with it: they are closed first. Without
    // its peers it leads no group, and a caller that waits for an answer learns that none will come.
    transport.close();
    requests.cut();
    let words = stall.to_string();
    tracing::error!(reason = words, "the process ends: its disk hangs");
    logging::last_words(format!(
        "kvnode: the disk hangs: {words}; the process ends, and finds out whether the disk works when it is started again"
    ));
    // `exit` flushes standard output, which a thread may hold that waits for the disk.
    let _ = std::thread::Builder::new().name("abort".to_owned()).spawn(|| {
        std::thread::sleep(logging::LAST_WORDS);
        std::process::abort()
    });
    std::process::exit(1)
}
