//! Keeps the other users of a machine out of a member's data.
//!
//! The member often does not own the data directory itself: the mount point of a pod's volume belongs to root. So each subdirectory with
//! records or keys is private too.

use std::{fs, io, path::Path};

use rustix::fs::Mode;

const GROUP_AND_OTHERS: Mode = Mode::RWXG.union(Mode::RWXO);
/// The subdirectories with records or keys. The data directory may also hold files of other programs.
const NAMES: [&str; 5] = ["raft", "sm", "history", "certs", "salvage.tmp"];
const PREFIXES: [&str; 2] = ["damaged-", "removed-"];

/// Makes all files and directories that this process creates from now on accessible only to its user.
pub fn create_files_private() {
    rustix::process::umask(GROUP_AND_OTHERS);
}

/// Removes the access of other users from an existing data directory, as far as this process may. Blocking.
pub(super) fn restrict(directory: &Path) {
    // This fails if the directory belongs to another user. The subdirectories then protect the data.
    let _ = remove_access(directory, denied_at_top);

    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_str().is_some_and(holds_data)) {
        if let Err(error) = remove_access(&entry.path(), |_| GROUP_AND_OTHERS) {
            let path = entry.path();
            tracing::warn!(path = %path.display(), %error, "other users may be able to read this directory; make this process's user its owner");
        }
    }
}

fn holds_data(name: &str) -> bool {
    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// The permissions that a data directory with `mode` must lose.
fn denied_at_top(mode: Mode) -> Mode {
    if mode.contains(Mode::SVTX) {
        // Other users need a shared directory such as /tmp.
        Mode::empty()
    } else if mode.contains(Mode::SGID) {
        // If the mount point of an `fsGroup` volume lacks group access, the kubelet grants that access to every file.
        Mode::RWXO
    } else {
        GROUP_AND_OTHERS
    }
}

fn remove_access(path: &Path, denied: impl FnOnce(Mode) -> Mode) -> io::Result<()> {
    let mode = Mode::from_raw_mode(rustix::fs::stat(path)?.st_mode);
    let denied = denied(mode);
    if mode.intersects(denied) {
        rustix::fs::chmod(path, mode.difference(denied))?;
    }
    Ok(())
}
