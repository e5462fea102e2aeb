//! Removes the resources left behind by test processes that were killed before they could clean up.

use std::{fs::DirEntry, path::Path};

use super::{cgroup, tool};

/// Prefix of all resource names of a cluster. The test's PID in hexadecimal and a dash follow it.
pub(super) const PREFIX: &str = "kvf";

/// Removes the network namespaces, cgroups and volumes of tests that have exited.
pub(super) fn remove_orphans(directory: &Path) {
    for namespace in orphans(Path::new("/run/netns")) {
        tool::run_or_warn("ip", &["netns", "delete", &namespace.file_name().to_string_lossy()]);
    }
    remove_orphan_cgroups();
    for cluster in orphans(directory) {
        detach(&cluster.path());
    }
}

pub(super) fn remove_orphan_cgroups() {
    for cgroup in orphans(&cgroup::root()) {
        // This fails while a process in the cgroup is still exiting. The next test run retries.
        let _ = std::fs::remove_dir(cgroup.path());
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = DirEntry> {
    std::fs::read_dir(directory).into_iter().flatten().flatten()
}

fn orphans(directory: &Path) -> impl Iterator<Item = DirEntry> {
    entries(directory).filter(|entry| is_orphan(&entry.file_name().to_string_lossy()))
}

/// Returns whether `name` belongs to a cluster whose test process has exited.
fn is_orphan(name: &str) -> bool {
    let id = name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('-')).map(|(id, _)| id);
    let id = id.and_then(|id| u32::from_str_radix(id, 16).ok());
    id.is_some_and(|id| !Path::new(&format!("/proc/{id}")).exists())
}

/// Unmounts a cluster's volumes and frees their loop devices. Keeps the directory, because it contains the logs.
fn detach(directory: &Path) {
    let images = entries(directory).map(|entry| entry.path());
    for image in images.filter(|path| path.extension().is_some_and(|extension| extension == "img")) {
        let [mount, file] = [&image.with_extension(""), &image].map(|path| path.display().to_string());
        let _ = tool::run("fsfreeze", &["--unfreeze", &mount]);
        let _ = tool::run("umount", &[&mount]);
        let devices = tool::run("losetup", &["--noheadings", "--output", "NAME", "--associated", &file]);
        for device in devices.unwrap_or_default().lines() {
            tool::run_or_warn("losetup", &["--detach", device.trim()]);
        }
        let _ = std::fs::remove_file(&image);
    }
}

#[cfg(test)]
mod tests {
    use super::is_orphan;

    #[test]
    fn only_resources_of_exited_tests_are_orphans() {
        assert!(!is_orphan(&format!("kvf{:x}-0m1", std::process::id())));
        assert!(is_orphan("kvfffffff0-0m1"));
        for foreign in ["kvf", "cni-12-3", "kvfleet", "kvf-1", "kvfzz-1"] {
            assert!(!is_orphan(foreign), "{foreign}");
        }
    }
}
