//! A member's disk: an ext4 file system in a loop image, whose power can be cut.
//!
//! `EXT4_IOC_SHUTDOWN` without a log flush stops the file system at once: what is in the page cache and in the journal's memory never reaches the
//! image. It is called by a program of a few lines of C, because the workspace forbids `unsafe` and a C compiler is there anyway (it links Rust).

use std::{
    fs::File,
    path::Path,
    sync::{Mutex, PoisonError},
};

use anyhow::{Context, Result};

use super::tool;

/// Held while an image is attached: `losetup` finds a free device and claims it in two steps.
static LOOP_DEVICES: Mutex<()> = Mutex::new(());

/// A mounted image; unmounted and detached when dropped.
#[derive(Debug)]
pub struct Volume {
    /// The program that cuts its power.
    power_tool: String,
    device: String,
    /// Where it is mounted.
    mount: String,
}

impl Volume {
    /// Makes a file system of `bytes` in the sparse image `<folder>/<name>.img` and mounts it at `<folder>/<name>`.
    ///
    /// # Errors
    /// When the caller is not root, or a tool fails.
    pub(super) fn new(folder: &Path, name: &str, bytes: u64) -> Result<Self> {
        let image = format!("{name}.img");
        let [power_tool, image, mount] = ["power", &image, name].map(|name| folder.join(name).display().to_string());
        if !Path::new(&power_tool).is_file() {
            let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/fleet/power.c");
            tool::run("cc", &["-O1", "-Wall", "-o", &power_tool, source])?;
        }
        std::fs::create_dir_all(&mount)?;
        File::create(&image)?.set_len(bytes)?;
        let lazy = "lazy_itable_init=1,lazy_journal_init=1,nodiscard";
        tool::run("mkfs.ext4", &["-q", "-F", "-m", "0", "-E", lazy, &image])?;
        let device = {
            let _attaching = LOOP_DEVICES.lock().unwrap_or_else(PoisonError::into_inner);
            tool::run("losetup", &["--find", "--show", &image]).context("a loop device (this needs root)")?
        };
        let volume = Volume {
            power_tool,
            device: device.trim().to_owned(),
            mount,
        };
        volume.mount()?;
        Ok(volume)
    }

    /// Writes everything back, as the system does by itself every half minute.
    ///
    /// # Errors
    /// When it cannot.
    pub fn sync(&self) -> Result<()> {
        tool::run("sync", &["--file-system", &self.mount]).map(drop)
    }

    /// Cuts the power: from now on every access fails, and what was not durable is gone.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn cut_power(&self) -> Result<()> {
        tool::run(&self.power_tool, &[&self.mount]).map(drop)
    }

    /// Turns it on again: the journal is replayed. No process may have a file open.
    ///
    /// # Errors
    /// When it cannot be unmounted or mounted.
    pub fn restore_power(&self) -> Result<()> {
        tool::run("umount", &[&self.mount])?;
        self.mount()
    }

    /// Stops every write where it is (`fsfreeze`), as a disk does that hangs.
    ///
    /// # Errors
    /// When it is frozen already.
    pub fn freeze(&self) -> Result<()> {
        tool::run("fsfreeze", &["--freeze", &self.mount]).map(drop)
    }

    /// Lets writes go on.
    ///
    /// # Errors
    /// When it is not frozen.
    pub fn thaw(&self) -> Result<()> {
        tool::run("fsfreeze", &["--unfreeze", &self.mount]).map(drop)
    }

    /// Fills it with a file until `leave` bytes are free.
    ///
    /// # Errors
    /// When less is free already.
    pub fn fill(&self, leave: u64) -> Result<()> {
        let free = tool::run("df", &["--output=avail", "--block-size=1", &self.mount])?;
        let free: u64 = free.lines().last().unwrap_or_default().trim().parse().context("df")?;
        let length = free.checked_sub(leave);
        let length = length.with_context(|| format!("only {free} bytes are free in {}", self.mount))?;
        tool::run("fallocate", &["--length", &length.to_string(), &self.filler_path()]).map(drop)
    }

    /// Takes the file of [`Volume::fill`] away.
    ///
    /// # Errors
    /// When there is none.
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
        // A frozen file system could not be unmounted. This fails when it is not frozen.
        let _ = self.thaw();
        if tool::run("mountpoint", &["-q", &self.mount]).is_ok() {
            tool::run_or_warn("umount", &[&self.mount]);
        }
        tool::run_or_warn("losetup", &["--detach", &self.device]);
    }
}
