//! Gives an omitted flag the meaning that the repository has recorded, and records the retention (docs/internals/adr/0081).

use std::time::Duration;

use super::{context::Context, recipients};
use crate::{
    catalog::{self, RecordedSettings},
    error::{Reason, Result},
    repository::{
        Note, Repository,
        names::{Object, Timeline},
    },
};

/// The retention of a new backup. That of an existing backup is never guessed.
const DEFAULT_RETENTION: Duration = Duration::from_hours(168);

/// Must precede storing anything. Returns the number of shards that must be found in place of `--shards`, or 0.
///
/// # Errors
/// [`Reason::InvalidArgument`] if `--recipient` is omitted, although the repository is encrypted.
pub(super) async fn resolve(context: &Context, repository: &Repository) -> Result<u32> {
    let options = &context.options;
    let writer = options.writer.as_str();
    let recorded = RecordedSettings::read(repository, context.members.cluster()).await?;
    let is_new = !recorded.writers().contains(writer);

    if options.is_recipient_omitted {
        let is_encrypted = if is_new {
            has_encrypted_backup(repository).await?
        } else {
            recorded.is_encrypted(repository, writer).await?
        };
        if is_encrypted {
            return Err(recipients::omitted());
        }
    }

    let default = is_new.then_some(DEFAULT_RETENTION);
    if let Some(retention) = options.retention.or(recorded.retention(writer)).or(default) {
        context.retention_note.get_or_init(|| recorded.retention_note(writer, retention));
    }

    let shards = recorded.shards(writer).filter(|_| context.members.required_shards().is_none());
    Ok(shards.unwrap_or_default())
}

/// Stores the agent's retention in a timeline whose `notes` lack it.
pub(super) async fn record_retention(context: &Context, repository: &Repository, timeline: &Timeline, notes: &[Note]) -> Result<()> {
    match context.retention_note.get() {
        Some(note) if !notes.contains(note) => repository.mark(&timeline.name(&Object::Note(note.clone()))).await,
        _ => Ok(()),
    }
}

/// Includes other clusters, because a cluster that is restored gets a new id. The credentials may not cover their directories.
async fn has_encrypted_backup(repository: &Repository) -> Result<bool> {
    for cluster in unless_denied(catalog::clusters(repository).await)?.unwrap_or_default() {
        let Some(recorded) = unless_denied(RecordedSettings::read(repository, &cluster).await)? else {
            continue;
        };
        for writer in recorded.writers() {
            if recorded.is_encrypted(repository, writer).await? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn unless_denied<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.reason == Reason::AccessDenied => Ok(None),
        result => result.map(Some),
    }
}
