//! Records which member has used each join token.

use std::sync::Arc;

use super::response::Response;
use crate::state::batch::Batch;
use crate::state::rows::{keys, meta::encode_tokens};

/// Retention of a token after it expires. The margin is needed because members check expiry against their own clocks.
const RETENTION_MS: u64 = 24 * 3_600_000;

/// Binds the token permanently to the first member that presents it, and returns that member.
pub(crate) fn spend(batch: &mut Batch, now_ms: u64, token: u64, member: u64, expires_at_ms: u64) -> Response {
    if let Some((holder, _)) = batch.tables.tokens.get(&token) {
        return Response::TokenSpent { member: *holder };
    }
    let tokens = Arc::make_mut(&mut batch.tables.tokens);
    tokens.retain(|_, (_, expires_ms)| expires_ms.saturating_add(RETENTION_MS) > now_ms);
    tokens.insert(token, (member, expires_at_ms));
    let row = encode_tokens(tokens);
    batch.put_meta(keys::TOKENS, row);
    Response::TokenSpent { member }
}
