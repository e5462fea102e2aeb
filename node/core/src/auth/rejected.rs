//! Cache of rejected tokens, so that a client that repeats a bad token does not cost a signature verification each time.

use std::time::Duration;

use quick_cache::sync::Cache;
use tokio::time::Instant;

use super::credential::AuthError;
use crate::state::accounts::TokenHash;

/// An entry takes about 100 bytes.
const CAPACITY: usize = 4_096;
/// Short, because a token that is not valid yet (`nbf`) becomes valid without any change of the keys.
const TTL: Duration = Duration::from_secs(1);

/// The tokens that one set of keys has recently rejected.
pub(super) struct RejectedTokens(Cache<TokenHash, (AuthError, Instant)>);

impl RejectedTokens {
    pub(super) fn new() -> Self {
        RejectedTokens(Cache::new(CAPACITY))
    }

    /// Returns the recent rejection of the token with this hash, or else the result of `verify`.
    pub(super) fn check<T>(&self, hash: TokenHash, verify: impl FnOnce() -> Result<T, AuthError>) -> Result<T, AuthError> {
        match self.0.get(&hash) {
            Some((error, rejected_at)) if rejected_at.elapsed() < TTL => Err(error),
            _ => verify().inspect_err(|error| self.0.insert(hash, (*error, Instant::now()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORGED: Result<(), AuthError> = Err(AuthError::Invalid("forged"));

    #[tokio::test(start_paused = true)]
    async fn rejected_token_is_verified_again_only_after_the_ttl() {
        let rejected = RejectedTokens::new();
        let hash = TokenHash([1; 32]);
        assert_eq!(rejected.check(hash, || FORGED), FORGED);
        tokio::time::advance(TTL / 2).await;
        assert_eq!(rejected.check(hash, || panic!("verified twice")), FORGED);
        assert_eq!(rejected.check(TokenHash([2; 32]), || Ok(())), Ok(()));
        tokio::time::advance(TTL / 2).await;
        assert_eq!(rejected.check(hash, || Ok(())), Ok(()));
    }

    #[test]
    fn cache_is_bounded() {
        let rejected = RejectedTokens::new();
        for number in 0..4 * CAPACITY {
            let _ = rejected.check(crate::auth::hash_token(&number.to_string()), || FORGED);
        }
        assert!((1..=CAPACITY).contains(&rejected.0.len()));
    }
}
