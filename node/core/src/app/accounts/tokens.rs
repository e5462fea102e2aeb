//! Creates, lists and revokes the tokens that an admin issues.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kvfleet_api::account::Secret;

use super::{AccountCall, Accounts, TokenRequest, failure};
use crate::{
    auth::{ClaimedTenant, TokenTemplate, Trust, hash_token, random_u128, random_uuid},
    protocol::problem::Failure,
    state::accounts::{AccountChange, CredentialId, Token},
};

impl Accounts {
    /// Creates a token for the caller's tenant, which is on `shard`.
    ///
    /// # Errors
    /// `too-many-credentials`; `not-yet-supported` without `token.key`; or the shard did not respond in time.
    pub async fn create_token(
        &self,
        call: &AccountCall,
        trust: &Trust,
        shard: u32,
        request: TokenRequest,
    ) -> Result<(Token, Secret), Failure> {
        let signer = trust.signer().ok_or_else(failure::no_token_key)?;
        let tenant = call.admission.tenant();
        let id = new_id()?;
        let now = wall_clock();
        // A JWT counts whole seconds. Round up, so that the token lasts at least as long as requested.
        let expires_at = to_ms(now + request.ttl).div_ceil(1_000);
        let claimed = ClaimedTenant::of(tenant, shard);
        let row = CredentialId::Token(id);
        let seed = random_u128().ok_or_else(failure::no_randomness)?;
        let secret = signer.token(
            &TokenTemplate::new(claimed, &row, &request.permissions, expires_at, seed),
            now.as_secs(),
        );
        let token = Token {
            id,
            name: request.name,
            permissions: request.permissions,
            hash: hash_token(secret.expose()),
            created_by: call.admission.actor()?,
            created_at_ms: to_ms(now),
            expires_at_ms: expires_at.saturating_mul(1_000),
        };
        self.change_account(call, AccountChange::CreateToken(token.clone())).await?;
        Ok((token, secret))
    }

    /// Returns up to `limit` unexpired tokens with an id above `after`.
    pub async fn tokens(&self, call: &AccountCall, after: Option<u128>, limit: usize) -> Result<Vec<Token>, Failure> {
        self.read_accounts(call, move |view, tenant, now_ms| view.tokens(tenant, after, limit, now_ms))
            .await
    }

    /// Revokes a token. Succeeds if it does not exist.
    pub async fn revoke_token(&self, call: &AccountCall, id: u128) -> Result<(), Failure> {
        self.change_account(call, AccountChange::DeleteToken { id }).await.map(drop)
    }

    /// Revokes all tokens that admins have created, including the caller's if it is one.
    pub async fn revoke_all_tokens(&self, call: &AccountCall) -> Result<(), Failure> {
        self.change_account(call, AccountChange::DeleteAllTokens).await.map(drop)
    }
}

pub(super) fn new_id() -> Result<u128, Failure> {
    random_uuid().ok_or_else(failure::no_randomness)
}

/// Members check a token's expiry against their wall clock, so it is set from that clock too.
pub(super) fn wall_clock() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

pub(super) fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
