//! Replaces the shard's settings.

use std::sync::Arc;

use kvfleet_api::admin::{Settings, SettingsStatus};

use super::{refusal::Refusal, response::Response};
use crate::state::batch::Batch;
use crate::state::level::Level;
use crate::state::rows::{keys, meta::encode_settings};

/// Resets the fields that need [`Level::FULL_API`]. Members of an earlier release omit them from their rows, and all members must store the
/// same row.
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
pub(crate) fn put(batch: &mut Batch, settings: Settings) -> Result<Response, Refusal> {
    let settings = match batch.tables.level < Level::FULL_API {
        true => without_new_fields(settings),
        false => settings,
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
        let row = encode_settings(&batch.tables.settings);
        batch.put_meta(keys::SETTINGS, row);
    }
    Ok(Response::Settings(Box::new(SettingsStatus::clone(&batch.tables.settings))))
}
