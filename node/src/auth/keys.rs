//! The file of public keys that tokens are verified with: a JWK set. In: its path. Out: the keys, and whether the file has changed.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use kvfleet_identity::{KeySet, KeySetError};
use kvfleet_units::encoding::{self, EncodingError};

/// Why a JWK set cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The file cannot be read.
    #[error("cannot read the token keys at {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: io::Error,
    },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        /// The file.
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// It holds no keys that we can use.
    #[error("{}, which `kvnode certs` makes, cannot be used: {source}", path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: KeySetError,
    },
}

/// Tells whether the file changed: time of modification and length.
pub(super) type FileStamp = Option<(SystemTime, u64)>;

/// Two system calls on a file that is nearly always in memory; it does not need a thread of its own.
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
