//! Notes whom join tokens let in.

use std::sync::Arc;

use super::{batch::Batch, keys, meta::encode_tokens, response::Response};

/// How long a token is remembered after its end, milliseconds: members judge the end by their own clocks.
const RETENTION_MS: u64 = 24 * 3_600_000;

/// The first that asks has it, for good.
pub(super) fn spend(batch: &mut Batch, now_ms: u64, token: u64, member: u64, expires_at_ms: u64) -> Response {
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
