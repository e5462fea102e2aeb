//! Links the program under its other names.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use serde_json::json;

use crate::{
    error::{Error, ErrorKind, Result},
    output::Output,
};

fn is_same_file(one: &Path, other: &Path) -> bool {
    matches!((fs::canonicalize(one), fs::canonicalize(other)), (Ok(one), Ok(other)) if one == other)
}

/// Prefers the program's path on PATH: krew keeps that link across upgrades, but moves the file.
fn own_path() -> Result<PathBuf> {
    let program = env::current_exe().map_err(|error| Error::other(format!("cannot find this program's path: {error}")))?;
    let path = env::var_os("PATH").unwrap_or_default();
    let mut on_path = env::split_paths(&path).map(|directory| directory.join("kubectl-kv"));
    Ok(on_path
        .find(|path| path.is_absolute() && is_same_file(path, &program))
        .unwrap_or(program))
}

pub(super) fn run(directory: Option<&Path>, names: &[&str], output: Output) -> Result<()> {
    let program = own_path()?;
    let directory = directory.or(program.parent()).unwrap_or(Path::new("."));
    let links: Vec<_> = names.iter().map(|name| directory.join(name)).collect();
    let missing: Vec<_> = links.iter().filter(|link| !is_same_file(link, &program)).collect();
    // A link to another copy of this program may be replaced, but nothing else.
    let is_own = |link: &Path| fs::read_link(link).is_ok_and(|target| target.ends_with("kubectl-kv"));
    if let Some(taken) = missing.iter().find(|link| link.symlink_metadata().is_ok() && !is_own(link)) {
        let message = format!("{} is another program; remove it, or choose another --dir", taken.display());
        return Err(Error::new(ErrorKind::ConditionFailed, message));
    }
    for link in missing {
        // The link is usually absent. If it cannot be removed, creating it fails below.
        let _ = fs::remove_file(link);
        let remedy = "pass --dir with a directory on PATH that you may write to";
        let failed = |error| Error::usage(format!("cannot create {}: {error}; {remedy}", link.display()));
        std::os::unix::fs::symlink(&program, link).map_err(failed)?;
    }
    let links: Vec<_> = links.iter().map(|link| link.display().to_string()).collect();
    let text = format!(
        "Linked {}.\n`kubectl kv` now completes wherever kubectl does. For kvctl, add this to ~/.bashrc (or use zsh or fish):\n\
         \n  source <(kvctl completion bash)",
        links.join(" and ")
    );
    output.result(&json!({"links": links}), text)
}
