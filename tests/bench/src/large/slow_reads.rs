//! Controls `slow_reads.c`, which counts and delays a member's reads. It cannot cover etcd, which maps its database into memory.

use std::{fs, os::unix::fs::FileExt, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result};
use tempfile::NamedTempFile;

use super::files;

/// Offsets in `struct shared`, and its size.
const LATENCY: u64 = 0;
const READS: u64 = 8;
const MISSES: u64 = 16;
const SHARED_BYTES: u64 = 24;

pub(super) struct SlowReads {
    shared: NamedTempFile,
    /// The environment with which a process loads the library.
    pub env: [(String, String); 2],
}

impl SlowReads {
    /// Compiles the library into `directory`. Reads are not delayed at first.
    pub fn build(directory: &Path) -> Result<Self> {
        let source = directory.join("slow_reads.c");
        let library = directory.join("slow_reads.so");
        fs::write(&source, include_str!("slow_reads.c"))?;
        files::run(Command::new("cc").args(["-O2", "-shared", "-fPIC", "-o"]).args([&library, &source]))?;
        // On a disk, an update of a counter could wait for the file system's journal.
        let shared = NamedTempFile::with_prefix_in("kvbench-", "/dev/shm").context("cannot create a file in /dev/shm")?;
        shared.as_file().set_len(SHARED_BYTES)?;
        let env = [("LD_PRELOAD", library.as_path()), ("KVBENCH_READS", shared.path())];
        let env = env.map(|(name, path)| (name.to_owned(), path.display().to_string()));
        Ok(SlowReads { shared, env })
    }

    /// Sets the minimum duration of a read that misses the page cache.
    pub fn set_latency(&self, latency: Duration) -> Result<()> {
        let nanoseconds = u64::try_from(latency.as_nanos())?;
        Ok(self.shared.as_file().write_all_at(&nanoseconds.to_ne_bytes(), LATENCY)?)
    }

    /// Returns the number of file reads so far.
    pub fn reads(&self) -> Result<u64> {
        self.counter(READS)
    }

    /// Returns the number of reads that have missed the page cache.
    pub fn misses(&self) -> Result<u64> {
        self.counter(MISSES)
    }

    fn counter(&self, offset: u64) -> Result<u64> {
        let mut bytes = [0; 8];
        self.shared.as_file().read_exact_at(&mut bytes, offset)?;
        Ok(u64::from_ne_bytes(bytes))
    }
}
