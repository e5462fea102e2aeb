//! Mirrors the files of the working tree into another directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

/// Makes `to` a copy of the files under `root` that git does not ignore, with other contents for those in `changed`. Files that are
/// already correct are not touched, so their build artifacts stay valid.
pub fn sync_tree(root: &Path, to: &Path, changed: &BTreeMap<PathBuf, String>) -> Result<()> {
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
        let from = root.join(name);
        let to = to.join(name);
        let bytes = match changed.get(name) {
            Some(text) => text.clone().into_bytes(),
            None => fs::read(&from)?,
        };
        if fs::read(&to).is_ok_and(|existing| existing == bytes) {
            continue;
        }
        if let Some(directory) = to.parent() {
            fs::create_dir_all(directory)?;
        }
        fs::write(&to, bytes).with_context(|| format!("cannot copy {}", name.display()))?;
        fs::set_permissions(&to, from.metadata()?.permissions())?;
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
