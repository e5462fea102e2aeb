//! `kvnode join-token`: lets one new process into a group, once. In: the key that signs the cluster's tokens. Out: a token with a
//! number of its own. Absent: any record of it; the group keeps one of the tokens that it has been shown.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kvfleet_api::token::{JOIN_AUDIENCE, JoinClaims};
use kvfleet_identity::ClusterId;
use ring::rand::{SecureRandom, SystemRandom};

use super::signing::{self, SigningKeyError};

/// Why there is no token.
#[derive(Debug, thiserror::Error)]
pub enum JoinTokenError {
    /// The key cannot be used.
    #[error("--signing-key: {0}")]
    Key(#[from] SigningKeyError),
    /// The system gave no random number.
    #[error("the operating system gave no randomness for the token")]
    NoRandomness,
}

/// A token for one new member, good for so long.
///
/// # Errors
/// [`JoinTokenError`].
pub fn issue(signing_key: &Path, cluster: ClusterId, valid_for: Duration) -> Result<String, JoinTokenError> {
    let signer = signing::read(signing_key)?;
    let mut id = [0; 8];
    SystemRandom::new().fill(&mut id).map_err(|_| JoinTokenError::NoRandomness)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Ok(signer.sign(&JoinClaims {
        iss: cluster.to_string(),
        aud: JOIN_AUDIENCE.to_owned(),
        jti: u64::from_be_bytes(id),
        iat: now,
        exp: now.saturating_add(valid_for.as_secs()),
    }))
}
