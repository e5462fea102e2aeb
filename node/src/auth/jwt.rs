//! Whose a well-signed token is. In: its text and the trusted keys. Out: its claims, or why it is none of ours. Absent: any use of a claim
//! but `iss` and `aud`.

use kvfleet_api::token::{Claims, JOIN_AUDIENCE, JoinClaims};
use kvfleet_identity::KeySet;

const WRONG_CLUSTER: &str = "it is of another cluster";

/// A tenant's token.
pub(super) fn verify(token: &str, keys: &KeySet, cluster: &str) -> Result<Claims, &'static str> {
    let claims: Claims = keys.verify(token)?;
    if claims.iss != cluster {
        return Err(WRONG_CLUSTER);
    }
    Ok(claims)
}

/// A join token. Whether its time is over is not looked at.
pub(super) fn verify_join(token: &str, keys: &KeySet, cluster: &str) -> Result<JoinClaims, &'static str> {
    let claims: JoinClaims = keys.verify(token)?;
    if claims.aud != JOIN_AUDIENCE {
        return Err("it is no join token");
    }
    if claims.iss != cluster {
        return Err(WRONG_CLUSTER);
    }
    Ok(claims)
}
