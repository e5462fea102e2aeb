//! Verifies a JWT's signature, issuer and audience. Other claims are left to the caller.

use kvfleet_api::token::{Claims, JOIN_AUDIENCE, JoinClaims};
use kvfleet_identity::KeySet;

const WRONG_CLUSTER: &str = "it belongs to another cluster";

/// Verifies a tenant token.
pub(super) fn verify(token: &str, keys: &KeySet, cluster: &str) -> Result<Claims, &'static str> {
    let claims: Claims = keys.verify(token)?;
    if claims.iss != cluster {
        return Err(WRONG_CLUSTER);
    }
    Ok(claims)
}

/// Verifies a join token, except for its expiry.
pub(super) fn verify_join(token: &str, keys: &KeySet, cluster: &str) -> Result<JoinClaims, &'static str> {
    let claims: JoinClaims = keys.verify(token)?;
    if claims.aud != JOIN_AUDIENCE {
        return Err("it is not a join token");
    }
    if claims.iss != cluster {
        return Err(WRONG_CLUSTER);
    }
    Ok(claims)
}
