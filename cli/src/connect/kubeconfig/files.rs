//! Finds and merges the kubeconfig files.

use std::{
    env,
    fs::File,
    io::{self, Read},
    path::{self, Component, Path, PathBuf},
};

use super::schema::{Kubeconfig, parse_documents};
use crate::error::{Error, Result};

/// Enough for about 10,000 clusters with embedded certificates.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Returns the file of `--kubeconfig`, or else those of `KUBECONFIG`, or else `~/.kube/config`.
fn paths(explicit: Option<&Path>) -> Vec<PathBuf> {
    match (explicit, env::var_os("KUBECONFIG").filter(|list| !list.is_empty())) {
        (Some(file), _) => vec![file.to_owned()],
        (None, Some(list)) => env::split_paths(&list).collect(),
        (None, None) => env::home_dir().map(|home| home.join(".kube/config")).into_iter().collect(),
    }
}

/// Joins the files in order, so the first entry with a name is the one to use. Only the file of `--kubeconfig` has to exist.
pub fn load(explicit: Option<&Path>) -> Result<Kubeconfig> {
    let mut merged = Kubeconfig::default();
    for path in paths(explicit) {
        let invalid = |problem: &dyn std::fmt::Display| Error::usage(format!("{}: {problem}", path.display()));
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && explicit.is_none() => continue,
            Err(error) if holds_content(&path) => return Err(Error::usage(format!("{error}; give the file's path, not its content"))),
            Err(error) => return Err(invalid(&error)),
            Ok(length) if length as u64 > MAX_FILE_BYTES => return Err(invalid(&"larger than 64 MiB; check that it is the right file")),
            Ok(_) => {}
        }
        let text = kvfleet_units::encoding::decode(&bytes).map_err(|problem| invalid(&problem))?;
        let absolute = path::absolute(&path).map_err(|error| invalid(&error))?;
        for mut document in parse_documents::<Kubeconfig>(&text).map_err(|error| invalid(&error))? {
            resolve_paths(&mut document, absolute.parent().unwrap_or(&absolute));
            if merged.current_context.is_empty() {
                merged.current_context = document.current_context;
            }
            merged.contexts.extend(document.contexts);
            merged.clusters.extend(document.clusters);
            merged.users.extend(document.users);
        }
    }
    Ok(merged)
}

/// Whether a path seems to be the text of a kubeconfig, possibly in base64. An error must not quote it.
fn holds_content(path: &Path) -> bool {
    path.as_os_str().len() > 255 || path.to_string_lossy().contains(['\n', '{'])
}

/// Makes paths relative to the file that has them. A command without a separator is left to `PATH`.
fn resolve_paths(config: &mut Kubeconfig, directory: &Path) {
    let mut files: Vec<_> = config.clusters.iter_mut().map(|named| &mut named.cluster.ca_file).collect();
    for user in config.users.iter_mut().map(|named| &mut named.user) {
        files.extend([&mut user.certificate_file, &mut user.key_file, &mut user.token_file]);
        let command = user.exec.as_mut().map(|exec| &mut exec.command);
        files.extend(command.filter(|command| command.contains(path::MAIN_SEPARATOR)));
    }
    for file in files
        .into_iter()
        .filter(|file| !file.is_empty() && Path::new(file.as_str()).is_relative())
    {
        // Go removes `..` without following links.
        let mut resolved = PathBuf::new();
        for component in directory.join(file.as_str()).components() {
            if component == Component::ParentDir {
                resolved.pop();
            } else {
                resolved.push(component);
            }
        }
        *file = resolved.to_string_lossy().into_owned();
    }
}
