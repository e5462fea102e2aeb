//! Fault injection for a member's log: wraps the real file system, and can hang, fill up, slow down or fail.

use std::{
    io,
    sync::{Arc, Condvar, Mutex},
    time::Duration,
};

use crate::log::{Disk, File, RealDisk};

/// Duration of a flush on a slow disk. Shorter than the leader's append timeout.
const SLOW_FLUSH: Duration = Duration::from_millis(1_500);

/// Behavior of writes and flushes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskMode {
    Healthy,
    /// Writes and flushes block until the mode changes.
    Hung,
    Full,
    /// Flushes take [`SLOW_FLUSH`].
    Slow,
    /// Flushes report an error.
    Failing,
}

#[derive(Clone)]
pub(super) struct DiskFaults(Arc<(Mutex<DiskMode>, Condvar)>);

impl DiskFaults {
    pub(super) fn new() -> Self {
        DiskFaults(Arc::new((Mutex::new(DiskMode::Healthy), Condvar::new())))
    }

    pub(super) fn set(&self, mode: DiskMode) {
        *self.0.0.lock().unwrap() = mode;
        self.0.1.notify_all();
    }

    /// Blocks while the disk is hung, then returns the mode.
    fn wait_while_hung(&self) -> DiskMode {
        let mode = self.0.0.lock().unwrap();
        *self.0.1.wait_while(mode, |mode| *mode == DiskMode::Hung).unwrap()
    }

    fn write(&self) -> io::Result<()> {
        match self.wait_while_hung() {
            DiskMode::Full => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        }
    }

    fn flush(&self) -> io::Result<()> {
        match self.wait_while_hung() {
            DiskMode::Failing => Err(io::Error::other("input/output error")),
            DiskMode::Slow => {
                std::thread::sleep(SLOW_FLUSH);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

pub(super) struct FaultyDisk {
    pub(super) faults: DiskFaults,
    pub(super) directory: RealDisk,
}

struct FaultyFile(DiskFaults, Arc<dyn File>);

impl File for FaultyFile {
    fn length(&self) -> io::Result<u64> {
        self.1.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.1.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write()?;
        self.1.write_at(bytes, offset)
    }

    fn flush(&self) -> io::Result<()> {
        self.0.flush()?;
        self.1.flush()
    }
}

impl Disk for FaultyDisk {
    fn display_path(&self, name: &str) -> String {
        self.directory.display_path(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.directory.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(FaultyFile(self.faults.clone(), self.directory.create(name)?)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(FaultyFile(self.faults.clone(), self.directory.open(name)?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.directory.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.directory.remove(name)
    }

    fn flush_dir(&self) -> io::Result<()> {
        self.faults.flush()?;
        self.directory.flush_dir()
    }

    fn new_salt(&self) -> io::Result<[u8; 16]> {
        self.directory.new_salt()
    }
}
