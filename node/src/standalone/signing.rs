//! The file of the key that signs tokens where there is no operator. In: its path. Out: the key, or what to put there.

use std::path::{Path, PathBuf};

use kvfleet_identity::{Signer, SignerError};
use kvfleet_units::encoding::{self, EncodingError};

/// Why the key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    /// The file cannot be read.
    #[error("{} cannot be read", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        /// The file.
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// It holds no such key.
    #[error("{}, which `kvnode certs` or `openssl genpkey -algorithm ed25519` makes, cannot be used: {source}", path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: SignerError,
    },
}

/// The key in this file.
///
/// # Errors
/// [`SigningKeyError`]
pub fn read(path: &Path) -> Result<Signer, SigningKeyError> {
    let bytes = std::fs::read(path).map_err(|source| SigningKeyError::Read {
        path: path.to_owned(),
        source,
    })?;
    let text = encoding::decode(&bytes).map_err(|problem| SigningKeyError::Encoding {
        path: path.to_owned(),
        problem,
    })?;
    Signer::from_pem(&text).map_err(|source| SigningKeyError::Unusable {
        path: path.to_owned(),
        source,
    })
}
