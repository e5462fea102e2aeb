//! Fake wall clocks for members ([`FleetSpec::fake_clocks`](super::FleetSpec)). A preloaded library adds an offset, read from a file, to
//! the time of day. The machine's clock and monotonic time are not affected.

use std::{os::unix::fs::FileExt, path::Path};

use anyhow::{Context, Result};

use super::{Fleet, member_name, tool};

/// File name of the library in the fleet's directory.
const LIBRARY: &str = "clock.so";

/// Compiles the library and sets all offsets to zero.
pub(super) fn prepare(directory: &Path, members: usize) -> Result<()> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/fleet/clock.c");
    let library = directory.join(LIBRARY);
    let [library, source] = [&library, &source].map(|path| path.display().to_string());
    tool::run("cc", &["-O1", "-Wall", "-shared", "-fPIC", "-o", &library, &source, "-ldl"])?;
    (0..members).try_for_each(|index| set_offset(directory, index, 0))
}

/// Returns the environment variables that enable a member's fake clock.
pub(super) fn environment(directory: &Path, index: usize) -> [(&'static str, String); 2] {
    [
        ("LD_PRELOAD", directory.join(LIBRARY).display().to_string()),
        ("KVFLEET_CLOCK", offset_file(directory, index)),
    ]
}

fn offset_file(directory: &Path, index: usize) -> String {
    directory.join(format!("{}.clock", member_name(index))).display().to_string()
}

fn set_offset(directory: &Path, index: usize, ahead_ms: i64) -> Result<()> {
    let path = offset_file(directory, index);
    // Never truncate the file: the process has it mapped.
    let file = std::fs::OpenOptions::new().write(true).create(true).truncate(false).open(&path);
    let written = file.and_then(|file| file.write_all_at(&ahead_ms.to_ne_bytes(), 0));
    written.with_context(|| path)
}

impl Fleet {
    /// Steps a member's clock to `ahead_ms` ahead of the machine's clock.
    pub fn set_clock(&self, index: usize, ahead_ms: i64) -> Result<()> {
        set_offset(&self.directory, index, ahead_ms)
    }
}
