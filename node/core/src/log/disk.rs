//! File system interface of the log, and its real implementation. Tests and the simulation substitute a disk that loses unflushed data.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ring::rand::{SecureRandom, SystemRandom};

#[cfg(test)]
pub(crate) mod fake;

/// An open file. All positions are absolute; there is no cursor.
pub trait File: Send + Sync {
    fn length(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`, or fails with `UnexpectedEof`.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`, growing the file if needed. Not durable before [`File::flush`].
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Calls `fdatasync`. Once it returns, all earlier writes and the file length survive a power loss.
    fn flush(&self) -> io::Result<()>;
}

/// The directory that holds the log's files.
pub trait Disk: Send + Sync {
    /// Returns the full path of `name`, for messages.
    fn display_path(&self, name: &str) -> String;
    /// Lists the file names, in any order.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates an empty file, replacing any file of this name.
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>>;
    /// Renames a file, replacing the target. Not durable before [`Disk::flush_dir`].
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Not durable before [`Disk::flush_dir`].
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn flush_dir(&self) -> io::Result<()>;
    /// Generates the random salt that distinguishes a new log from all others.
    fn new_salt(&self) -> io::Result<[u8; 16]>;
}

/// A directory of the real file system.
#[derive(Debug)]
pub struct RealDisk {
    path: PathBuf,
    /// Kept open, so that the flush after a rename cannot fail for lack of a file descriptor. `None` in read-only mode.
    handle: Option<fs::File>,
}

impl RealDisk {
    /// Opens `path`, creating it (and making its creation durable) if it is missing.
    pub fn open(path: &Path) -> io::Result<Self> {
        if !path.is_dir() {
            fs::create_dir_all(path)?;
            if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
                fs::File::open(parent)?.sync_all()?;
            }
        }
        Ok(Self {
            path: path.to_owned(),
            handle: Some(fs::File::open(path)?),
        })
    }

    /// Opens `path` in read-only mode. Nothing is created.
    pub fn read_only(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            handle: None,
        }
    }
}

impl Disk for RealDisk {
    fn display_path(&self, name: &str) -> String {
        self.path.join(name).display().to_string()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for item in fs::read_dir(&self.path)? {
            // The log never creates names that are not UTF-8.
            if let Ok(name) = item?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(self.path.join(name))?;
        Ok(Arc::new(RealFile(file)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(self.handle.is_some())
            .open(self.path.join(name))?;
        Ok(Arc::new(RealFile(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn flush_dir(&self) -> io::Result<()> {
        match &self.handle {
            Some(handle) => handle.sync_all(),
            None => Err(io::Error::other("the directory is read-only")),
        }
    }

    fn new_salt(&self) -> io::Result<[u8; 16]> {
        let mut salt = [0; 16];
        SystemRandom::new()
            .fill(&mut salt)
            .map_err(|_| io::Error::other("the system's random number generator failed"))?;
        Ok(salt)
    }
}

struct RealFile(fs::File);

impl File for RealFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn flush(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}
