//! `kvnode join-token`: issues a single-use token that lets a new member join a group. Each token has a random id, and the group records
//! the ids that have been used.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kvfleet_api::token::{JOIN_AUDIENCE, JoinClaims};
use kvfleet_identity::ClusterId;
use ring::rand::{SecureRandom, SystemRandom};

use super::signing::{self, SigningKeyError};

#[derive(Debug, thiserror::Error)]
pub enum JoinTokenError {
    #[error("--signing-key: {0}")]
    Key(#[from] SigningKeyError),
    #[error("cannot get random bytes for the token from the operating system")]
    NoRandomness,
}

/// Issues a token for one new member that expires after `valid_for`.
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
