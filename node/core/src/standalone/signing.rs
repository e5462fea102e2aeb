//! Reads the private key that signs tokens when there is no operator.

use std::path::{Path, PathBuf};

use kvfleet_identity::{Signer, SignerError};
use kvfleet_units::encoding::{self, EncodingError};

#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    #[error("{} cannot be read", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// The file does not contain an Ed25519 private key.
    #[error("{}, which `kvnode certs` or `openssl genpkey -algorithm ed25519` makes, cannot be used: {source}", path.display())]
    Unusable { path: PathBuf, source: SignerError },
}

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
