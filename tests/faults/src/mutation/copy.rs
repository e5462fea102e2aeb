//! Mirrors the files of the working tree into another directory.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

/// Makes `to` a copy of the files under `root` that git does not ignore. Unchanged files are not touched, so their build artifacts stay
/// valid.
pub fn sync_tree(root: &Path, to: &Path) -> Result<()> {
    let output = Command::new("git")
        .arg("-C")
        .arg(root)
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .output()
        .context("git")?;
    if !output.status.success() {
        bail!("git ls-files: {}", String::from_utf8_lossy(&output.stderr));
    }
    let names: BTreeSet<PathBuf> = String::from_utf8(output.stdout)?
        .split('\0')
        .filter(|name| !name.is_empty() && root.join(name).is_file())
        .map(PathBuf::from)
        .collect();
    for name in &names {
        let (from, to) = (root.join(name), to.join(name));
        let bytes = fs::read(&from)?;
        if fs::read(&to).is_ok_and(|existing| existing == bytes) {
            continue;
        }
        if let Some(directory) = to.parent() {
            fs::create_dir_all(directory)?;
        }
        fs::copy(&from, &to).with_context(|| format!("cannot copy {}", name.display()))?;
        // cargo compares modification times, so mark the copy as new regardless of the original's age.
        fs::File::options()
            .write(true)
            .open(&to)?
            .set_modified(std::time::SystemTime::now())?;
    }
    remove_stale(to, to, &names)
}

fn remove_stale(root: &Path, directory: &Path, names: &BTreeSet<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_stale(root, &path, names)?;
        } else if !names.contains(path.strip_prefix(root)?) {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}
