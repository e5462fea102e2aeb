//! Finds the process's cgroup, in version 1 or 2, and reads its memory limit and the memory of the machine.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use super::descriptors;

/// Version 1 has the first file. Above `memory.high`, the kernel throttles a process almost to a halt.
const LIMIT_FILES: [&str; 3] = ["memory.limit_in_bytes", "memory.max", "memory.high"];

/// The memory that the system allows this process, in bytes. What cannot be read is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SystemMemory {
    pub machine: Option<u64>,
    /// The lowest limit of the process's cgroup and its visible ancestors. A limit above the machine's memory counts as none.
    pub container: Option<u64>,
}

impl SystemMemory {
    /// Fails while the process has no file descriptor or memory to read a file, which must not look like a removed limit.
    pub fn detect() -> io::Result<Self> {
        SystemMemory::read(Path::new("/"))
    }

    fn read(root: &Path) -> io::Result<Self> {
        let machine = machine_bytes(&read_or_empty(&root.join("proc/meminfo"))?);
        let directories = directories(root, "memory")?.into_iter();
        let files = directories.flat_map(|directory| LIMIT_FILES.map(|file| directory.join(file)));
        let texts = files.map(|file| read_or_empty(&file)).collect::<io::Result<Vec<_>>>()?;
        // Without a limit, version 2 has `max`, and version 1 a number just below 2^63.
        let limits = texts.iter().filter_map(|text| text.trim().parse::<u64>().ok());
        let container = limits.min().filter(|limit| *limit < machine.unwrap_or(1 << 62));
        Ok(SystemMemory { machine, container })
    }
}

/// Returns the directories of the process's cgroup for `controller`, and of its visible ancestors.
pub(super) fn directories(root: &Path, controller: &str) -> io::Result<Vec<PathBuf>> {
    let mounts = read_or_empty(&root.join("proc/self/mountinfo"))?;
    let cgroups = read_or_empty(&root.join("proc/self/cgroup"))?;
    let found = mounts.lines().filter_map(|mount| cgroup_directories(mount, &cgroups, controller));
    Ok(found.flatten().map(|directory| root.join(directory)).collect())
}

pub(super) fn read_or_empty(path: &Path) -> io::Result<String> {
    match fs::read(path) {
        Err(error) if descriptors::is_exhausted(&error) || error.kind() == io::ErrorKind::OutOfMemory => Err(error),
        // A mount point need not be UTF-8.
        read => Ok(String::from_utf8_lossy(&read.unwrap_or_default()).into_owned()),
    }
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1 << 10)
}

/// Returns the directories of the process's cgroup and its ancestors under a line of `mountinfo`, without the leading slash.
/// Returns `None` if that mount does not contain the cgroup.
fn cgroup_directories(mount: &str, cgroups: &str, controller: &str) -> Option<Vec<PathBuf>> {
    let (paths, file_system) = mount.split_once(" - ")?;
    let has = |list: &str, name: &str| list.split(',').any(|item| item == name);
    let controller = match file_system.split(' ').collect::<Vec<_>>().as_slice() {
        // The line of version 2 in `/proc/self/cgroup` names no controller.
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if has(options, controller) => controller,
        _ => return None,
    };
    let own = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller).then_some(Path::new(path))
    })?;
    // The kernel escapes these characters. systemd puts backslashes in the names of cgroups.
    let mut paths = paths
        .split(' ')
        .skip(3)
        .map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    let mounted = paths.next()?;
    let mount_point = paths.next()?;
    // A container often has only its own part of the hierarchy mounted.
    let relative = own.strip_prefix(mounted).ok()?;
    let is_visible = relative.components().all(|component| component != Component::ParentDir);
    let mount_point = Path::new(mount_point.trim_start_matches('/'));
    is_visible.then(|| relative.ancestors().map(|cgroup| mount_point.join(cgroup)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "40 36 0:36 / /cg/memory rw - cgroup cgroup rw,memory\n41 36 0:37 / /cg/pids rw - cgroup cgroup rw,pids\n\
                      46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw";
    const V2: &str = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
    const V1_UNLIMITED: &str = "9223372036854771712";

    /// Returns the limit on a machine with 1,024,000 bytes.
    fn container_limit(mounts: &str, cgroups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let proc = [
            ("proc/meminfo", "MemTotal:    1000 kB\nMemFree:    10 kB"),
            ("proc/self/mountinfo", mounts),
            ("proc/self/cgroup", cgroups),
        ];
        for (path, text) in proc.iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        let memory = SystemMemory::read(root.path()).unwrap();
        assert_eq!(memory.machine, Some(1_024_000));
        memory.container
    }

    #[test]
    fn lowest_limit_of_the_cgroup_and_its_ancestors_applies() {
        for (own, parent, expected) in [
            ("500", "700", Some(500)),
            ("700", "500", Some(500)),
            ("max", "500", Some(500)),
            ("max", "max", None),
        ] {
            let files = [
                ("cg/a/b/memory.max", own),
                ("cg/a/memory.max", parent),
                ("cg/a/sibling/memory.max", "1"),
            ];
            assert_eq!(container_limit(V2, "0::/a/b", &files), expected, "{own} in {parent}");
        }
        let files = [("cg/memory.max", "700"), ("cg/memory.high", "600")];
        assert_eq!(container_limit(V2, "0::/", &files), Some(600));
    }

    #[test]
    fn version_1_uses_the_path_of_the_memory_controller() {
        let cgroups = "8:pids:/other\n4:memory:/a/b\n0::/";
        for (parent, expected) in [("500", Some(500)), (V1_UNLIMITED, None)] {
            let files = [
                ("cg/memory/a/b/memory.limit_in_bytes", V1_UNLIMITED),
                ("cg/memory/a/memory.limit_in_bytes", parent),
                ("cg/memory/other/memory.limit_in_bytes", "1"),
            ];
            assert_eq!(container_limit(V1, cgroups, &files), expected);
        }
    }

    #[test]
    fn container_may_have_only_its_own_cgroup_mounted() {
        let mount = r"40 36 0:36 /pods/a\134x2db:c /cg/memory ro - cgroup cgroup rw,cpu,memory";
        let files = [("cg/memory/memory.limit_in_bytes", "500")];
        assert_eq!(container_limit(mount, r"4:cpu,memory:/pods/a\x2db:c", &files), Some(500));
        assert_eq!(container_limit(mount, "4:cpu,memory:/pods/other", &files), None);
        assert_eq!(container_limit(V2, "0::/../outside", &[("cg/memory.max", "500")]), None);
    }

    #[test]
    fn limit_above_the_memory_of_the_machine_is_ignored() {
        assert_eq!(container_limit(V2, "0::/", &[("cg/memory.max", "2000000")]), None);
    }

    #[test]
    fn system_without_proc_has_no_limit() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(SystemMemory::read(root.path()).unwrap(), SystemMemory::default());
    }
}
