//! Reads the JWK set with the public keys that verify tokens, and detects changes to the file.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use kvfleet_identity::{KeySet, KeySetError};
use kvfleet_units::encoding::{self, EncodingError};

/// An error while loading a JWK set.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error("cannot read the token keys at {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// The file is not a usable JWK set.
    #[error("{}, which `kvnode certs` makes, cannot be used: {source}", path.display())]
    Unusable { path: PathBuf, source: KeySetError },
}

/// Modification time and length of the file, used to detect changes.
pub(super) type FileStamp = Option<(SystemTime, u64)>;

/// Runs inline on the async thread: it makes two system calls on a file that is almost always cached.
pub(super) fn stamp(path: &Path) -> FileStamp {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

pub(super) fn read(path: &Path) -> Result<KeySet, KeysError> {
    let bytes = fs::read(path).map_err(|source| KeysError::Read {
        path: path.to_owned(),
        source,
    })?;
    let text = encoding::decode(&bytes).map_err(|problem| KeysError::Encoding {
        path: path.to_owned(),
        problem,
    })?;
    KeySet::from_json(text.as_bytes()).map_err(|source| KeysError::Unusable {
        path: path.to_owned(),
        source,
    })
}
