//! The target of an export. A regular file is replaced atomically, and only by a complete export.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use tempfile::NamedTempFile;

use crate::{
    atomic_file::{directory_of, persist},
    error::{Error, Result},
    output::Output,
};

pub enum Destination {
    Stdout(Output),
    /// A pipe or a device, which a rename would replace.
    Stream(File, PathBuf),
    /// The temporary file is removed when it is dropped.
    File {
        temporary: NamedTempFile,
        path: PathBuf,
    },
}

/// Whether the path is a pipe or a device, such as `/dev/stdout`.
pub fn is_stream(path: &Path) -> bool {
    path == Path::new("/dev/stdout") || fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
}

fn failed(path: &Path, error: &io::Error) -> String {
    // The kind omits the name of the temporary file.
    format!("cannot write -f {}: {}", path.display(), error.kind())
}

impl Destination {
    /// The file gets mode 0600, also if it replaces another. A symbolic link is followed.
    pub fn create(path: &Path) -> Result<Self> {
        let unusable = |error| Error::usage(format!("{}; check its directory", failed(path, &error)));
        if is_stream(path) {
            let file = File::options().append(true).open(path).map_err(unusable)?;
            return Ok(Destination::Stream(file, path.to_owned()));
        }
        if path.is_dir() || path.to_string_lossy().ends_with(std::path::is_separator) {
            return Err(Error::usage(format!("-f {} is a directory; add a file name", path.display())));
        }
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let temporary = NamedTempFile::with_prefix_in(".kv-export-", directory_of(&path)).map_err(unusable)?;
        Ok(Destination::File { temporary, path })
    }

    /// Writes complete lines.
    pub fn write(&mut self, lines: &[u8]) -> Result<()> {
        match self {
            Destination::Stdout(output) if output.is_terminal() => output.json_text(&String::from_utf8_lossy(lines)),
            Destination::Stdout(output) => output.raw(lines),
            Destination::Stream(file, path) => file.write_all(lines).map_err(|error| Error::other(failed(path, &error))),
            Destination::File { temporary, path } => temporary.write_all(lines).map_err(|error| Error::other(failed(path, &error))),
        }
    }

    pub fn finish(self) -> Result<()> {
        let Destination::File { temporary, path } = self else {
            return Ok(());
        };
        persist(temporary, &path).map_err(|error| Error::other(failed(&path, &error)))
    }
}
