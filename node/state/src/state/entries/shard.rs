//! Commands that change the state of the whole shard: its settings, its spent join tokens, its digest and its feature level.

use std::sync::Arc;

use kvfleet_api::admin::{Settings, SettingsStatus};

use super::{
    refusal::{ApplyError, Refusal},
    response::Response,
};
use crate::state::batch::Batch;
use crate::state::level::Level;
use crate::state::rows::{keys, meta};

/// Resets the fields that the row omits below [`Level::RETENTION_SETTINGS`].
fn without_new_fields(settings: Settings) -> Settings {
    let defaults = Settings::default();
    Settings {
        history_retention_ms: defaults.history_retention_ms,
        tombstone_retention_ms: defaults.tombstone_retention_ms,
        idempotency_retention_ms: defaults.idempotency_retention_ms,
        long_poll_ms: defaults.long_poll_ms,
        ..settings
    }
}

/// Stores the settings and returns those in effect. The generation must not decrease. Identical settings change nothing.
pub(crate) fn put_settings(batch: &mut Batch, settings: Settings) -> Result<Response, Refusal> {
    let settings = if batch.tables.level < Level::RETENTION_SETTINGS {
        without_new_fields(settings)
    } else {
        settings
    };
    let stored = &batch.tables.settings;
    if settings.generation < stored.settings.generation {
        return Err(Refusal::StaleGeneration {
            field: "generation".to_owned(),
            stored: stored.settings.generation,
        });
    }
    if stored.revision == 0 || stored.settings != settings {
        let revision = batch.next_revision();
        batch.tables.settings = Arc::new(SettingsStatus { revision, settings });
        let row = meta::encode_settings(&batch.tables.settings);
        batch.put_meta(keys::SETTINGS, row);
    }
    Ok(Response::Settings(Box::new(SettingsStatus::clone(&batch.tables.settings))))
}

/// Retention of a token after it expires. The margin is needed because members check expiry against their own clocks.
const JOIN_TOKEN_RETENTION_MS: u64 = 24 * 3_600_000;

/// Binds the token permanently to the first member that presents it, and returns that member.
pub(crate) fn spend_join_token(batch: &mut Batch, now_ms: u64, token: u64, member: u64, expires_at_ms: u64) -> Response {
    if let Some((holder, _)) = batch.tables.tokens.get(&token) {
        return Response::TokenSpent { member: *holder };
    }
    let tokens = Arc::make_mut(&mut batch.tables.tokens);
    tokens.retain(|_, (_, expires_ms)| expires_ms.saturating_add(JOIN_TOKEN_RETENTION_MS) > now_ms);
    tokens.insert(token, (member, expires_at_ms));
    let row = meta::encode_tokens(tokens);
    batch.put_meta(keys::TOKENS, row);
    Response::TokenSpent { member }
}

/// Adds `drift` to the digest, unless it was corrected after `previous_ms`. A retry or a second leader therefore cannot add it twice.
pub(crate) fn correct_digest(batch: &mut Batch, drift: u128, previous_ms: u64) -> Response {
    if batch.tables.digest_corrected_ms == previous_ms {
        let corrected_ms = batch.tables.clock_ms.max(previous_ms.saturating_add(1));
        batch.tables.digest = batch.tables.digest.with_drift(drift);
        batch.tables.digest_corrected_ms = corrected_ms;
        batch.put_meta(keys::DIGEST_CORRECTED, meta::encode_number(corrected_ms));
    }
    Response::None
}

/// Raises the level by at most one. A binary that does not support the new level must stop, because it may not be able to read later
/// entries.
pub(crate) fn raise_level(batch: &mut Batch, level: Level) -> Result<Response, ApplyError> {
    let current = batch.tables.level;
    if level <= current {
        return Ok(Response::Level(current));
    }
    if level > current.next() {
        return Err(Refusal::LevelSkipped { level: current }.into());
    }
    batch.tables.level = batch.tables.max_level.ensure_supports(level)?;
    batch.put_meta(keys::LEVEL, meta::encode_number(level.0.into()));
    Ok(Response::Level(level))
}
