//! A member's disk: an ext4 file system on a loop device, with simulated power cuts.
//!
//! `EXT4_IOC_SHUTDOWN` without a log flush stops the file system at once, so data in the page cache and in the in-memory journal never
//! reaches the image. A small C program makes the ioctl, because the workspace forbids `unsafe` and linking Rust needs a C compiler anyway.

use std::{fs::File, path::Path};

use anyhow::{Context, Result};
use kvfleet_sync::locked::Locked;

use super::tool;

/// Held while an image is attached: `losetup` finds a free device and claims it in two steps.
static LOOP_DEVICES: Locked<()> = Locked::new(());

/// A mounted image that is unmounted and detached on drop.
#[derive(Debug)]
pub struct Volume {
    /// Path of the compiled `power.c`.
    power_tool: String,
    device: String,
    /// Mount point.
    mount: String,
}

impl Volume {
    /// Creates a file system of `bytes` in the sparse image `<folder>/<name>.img` and mounts it at `<folder>/<name>`. Requires root.
    pub(super) fn new(folder: &Path, name: &str, bytes: u64) -> Result<Self> {
        let image = format!("{name}.img");
        let [power_tool, image, mount] = ["power", &image, name].map(|name| folder.join(name).display().to_string());
        if !Path::new(&power_tool).is_file() {
            let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/fault_cluster/power.c");
            tool::run("cc", &["-O1", "-Wall", "-o", &power_tool, source])?;
        }
        std::fs::create_dir_all(&mount)?;
        File::create(&image)?.set_len(bytes)?;
        let lazy = "lazy_itable_init=1,lazy_journal_init=1,nodiscard";
        tool::run("mkfs.ext4", &["-q", "-F", "-m", "0", "-E", lazy, &image])?;
        let device = {
            let _attaching = LOOP_DEVICES.lock();
            tool::run("losetup", &["--find", "--show", &image]).context("cannot attach a loop device (requires root)")?
        };
        let volume = Volume {
            power_tool,
            device: device.trim().to_owned(),
            mount,
        };
        volume.mount()?;
        Ok(volume)
    }

    /// Flushes all dirty pages, as the kernel does every 30 seconds.
    pub fn sync(&self) -> Result<()> {
        tool::run("sync", &["--file-system", &self.mount]).map(drop)
    }

    /// Simulates a power cut: data that is not durable is lost, and every later access fails.
    pub fn cut_power(&self) -> Result<()> {
        tool::run(&self.power_tool, &[&self.mount]).map(drop)
    }

    /// Remounts the file system, which replays its journal. No process may have a file open on it.
    pub fn restore_power(&self) -> Result<()> {
        tool::run("umount", &[&self.mount])?;
        self.mount()
    }

    /// Blocks all writes with `fsfreeze`, like a hung disk. Fails if the volume is already frozen.
    pub fn freeze(&self) -> Result<()> {
        tool::run("fsfreeze", &["--freeze", &self.mount]).map(drop)
    }

    /// Unblocks writes. Fails if the volume is not frozen.
    pub fn thaw(&self) -> Result<()> {
        tool::run("fsfreeze", &["--unfreeze", &self.mount]).map(drop)
    }

    /// Allocates or extends a filler file so that `leave` bytes remain free. Fails if fewer are free already.
    pub fn fill(&self, leave: u64) -> Result<()> {
        let free = tool::run("df", &["--output=avail", "--block-size=1", &self.mount])?;
        let free: u64 = free.lines().last().unwrap_or_default().trim().parse().context("df")?;
        let length = free.checked_sub(leave);
        let length = length.with_context(|| format!("only {free} bytes are free in {}", self.mount))?;
        let offset = std::fs::metadata(self.filler_path()).map_or(0, |filler| filler.len());
        let offset = format!("--offset={offset}");
        tool::run("fallocate", &[&offset, "--length", &length.to_string(), &self.filler_path()]).map(drop)
    }

    /// Removes the file that [`Volume::fill`] created.
    pub fn remove_filler(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.filler_path())?)
    }

    fn filler_path(&self) -> String {
        format!("{}/filler", self.mount)
    }

    fn mount(&self) -> Result<()> {
        let options = ["-t", "ext4", "-o", "noatime,nodiscard", &self.device, &self.mount];
        tool::run("mount", &options).map(drop)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // A frozen file system cannot be unmounted. Thawing fails harmlessly if it is not frozen.
        let _ = self.thaw();
        if tool::run("mountpoint", &["-q", &self.mount]).is_ok() {
            tool::run_or_warn("umount", &[&self.mount]);
        }
        tool::run_or_warn("losetup", &["--detach", &self.device]);
    }
}
