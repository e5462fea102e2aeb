//! Fake wall clocks for members. A preloaded library adds an offset, read from a file, to the time of day. The machine's clock and
//! monotonic time are not affected.

use std::os::unix::fs::FileExt;

use anyhow::{Context, Result};

use super::{FaultCluster, tool};

impl FaultCluster {
    /// Compiles the library, and makes every member load it with an offset of zero.
    pub(super) fn install_fake_clocks(&mut self) -> Result<()> {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/fault_cluster/clock.c");
        let library = self.path("clock.so").display().to_string();
        tool::run("cc", &["-O1", "-Wall", "-shared", "-fPIC", "-o", &library, source, "-ldl"])?;
        for index in 0..self.size() {
            self.set_clock(index, 0)?;
            let env = [("LD_PRELOAD", library.clone()), ("KVFLEET_CLOCK", self.offset_file(index))];
            self.member(index).env.extend(env.map(|(name, value)| (name.to_owned(), value)));
        }
        Ok(())
    }

    /// Steps a member's clock to `ahead_ms` ahead of the machine's clock.
    pub fn set_clock(&self, index: usize, ahead_ms: i64) -> Result<()> {
        let path = self.offset_file(index);
        // Never truncate the file: the process has it mapped.
        let file = std::fs::OpenOptions::new().write(true).create(true).truncate(false).open(&path);
        let written = file.and_then(|file| file.write_all_at(&ahead_ms.to_ne_bytes(), 0));
        written.with_context(|| path)
    }

    fn offset_file(&self, index: usize) -> String {
        self.path(&format!("{index}.clock")).display().to_string()
    }
}
