//! Limits a member's memory with a cgroup, as in a container, and reports its peak usage.
//!
//! Supports cgroup v1 and v2. The usage includes the page cache. The kernel kills a process that exceeds the limit.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

/// cgroup v1 has one hierarchy per controller.
const V1_ROOT: &str = "/sys/fs/cgroup/memory";
/// cgroup v2 has a unified hierarchy.
const V2_ROOT: &str = "/sys/fs/cgroup";

/// Time for the kernel to remove an exited process from the cgroup.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A cgroup that is removed on drop.
#[derive(Debug)]
pub struct MemoryCgroup {
    directory: PathBuf,
}

impl MemoryCgroup {
    /// Creates a cgroup with a memory limit of `bytes`. Requires root and the memory controller.
    pub(super) fn new(name: &str, bytes: u64) -> Result<Self> {
        let directory = root().join(name);
        fs::create_dir_all(&directory).with_context(|| format!("cannot create the cgroup {} (requires root)", directory.display()))?;
        let cgroup = MemoryCgroup { directory };
        cgroup.set_limit(bytes)?;
        // v1 counts socket buffers only once they have a limit of their own.
        let sockets = cgroup.directory.join("memory.kmem.tcp.limit_in_bytes");
        if sockets.is_file() {
            fs::write(sockets, "1T")?;
        }
        Ok(cgroup)
    }

    /// Changes the memory limit, as an in-place resize of a pod does.
    pub fn set_limit(&self, bytes: u64) -> Result<()> {
        let limit = self.find_file(["memory.limit_in_bytes", "memory.max"]);
        let limit = limit.context("the cgroup has no memory limit file: enable the memory controller")?;
        fs::write(&limit, bytes.to_string()).with_context(|| limit.display().to_string())
    }

    /// Returns a shell command that joins the cgroup and then execs the arguments that follow.
    pub(super) fn wrapper(&self) -> [String; 4] {
        let processes = self.directory.join("cgroup.procs").display().to_string();
        ["sh", "-c", r#"echo $$ > "$0" && exec "$@""#, &processes].map(str::to_owned)
    }

    /// Returns the peak memory usage in bytes.
    pub fn peak(&self) -> Result<u64> {
        let file = self.find_file(["memory.max_usage_in_bytes", "memory.peak"]);
        let file = file.context("the cgroup does not report its peak memory usage")?;
        Ok(fs::read_to_string(file)?.trim().parse()?)
    }

    /// Returns the bytes of the page cache that count against the limit.
    pub fn page_cache(&self) -> Result<u64> {
        self.stat(&["cache", "file"])
    }

    /// Returns the bytes of anonymous memory, and those of socket buffers.
    pub fn unreclaimable(&self) -> Result<[u64; 2]> {
        let sockets = match fs::read_to_string(self.directory.join("memory.kmem.tcp.usage_in_bytes")) {
            Ok(bytes) => bytes.trim().parse()?,
            Err(_) => self.stat(&["sock"])?,
        };
        Ok([self.stat(&["rss", "anon"])?, sockets])
    }

    fn stat(&self, names: &[&str]) -> Result<u64> {
        let stat = fs::read_to_string(self.directory.join("memory.stat"))?;
        let mut fields = stat.lines().filter_map(|line| line.split_once(' '));
        let (_, bytes) = fields
            .find(|(name, _)| names.contains(name))
            .with_context(|| format!("memory.stat lacks {names:?}"))?;
        Ok(bytes.parse()?)
    }

    /// Returns whichever of the v1 and v2 file names exists.
    fn find_file(&self, names: [&str; 2]) -> Option<PathBuf> {
        names.map(|name| self.directory.join(name)).into_iter().find(|file| file.is_file())
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        let started = Instant::now();
        while let Err(error) = fs::remove_dir(&self.directory) {
            if started.elapsed() > REMOVE_TIMEOUT {
                eprintln!("cleanup failed: {}: {error}", self.directory.display());
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Returns the directory in which cgroups are created: the cgroup of this process, so that its limit also covers the members. In v2, a
/// cgroup with processes cannot limit its children, so this is the nearest ancestor that can.
pub(super) fn root() -> PathBuf {
    let is_v1 = Path::new(V1_ROOT).is_dir();
    let (mount, marker) = if is_v1 { (V1_ROOT, ":memory:/") } else { (V2_ROOT, "0::/") };
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let (_, own) = cgroups.lines().find_map(|line| line.split_once(marker)).unwrap_or_default();
    let limits_children = |directory: &PathBuf| {
        if is_v1 {
            directory.is_dir()
        } else {
            fs::read_to_string(directory.join("cgroup.subtree_control")).is_ok_and(|enabled| enabled.contains("memory"))
        }
    };
    let mut directories = Path::new(own).ancestors().map(|cgroup| Path::new(mount).join(cgroup));
    directories.find(limits_children).unwrap_or_else(|| mount.into())
}
