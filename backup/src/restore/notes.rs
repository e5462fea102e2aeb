//! The notes in which a restore records its runs. They are on shard 0, which is never removed (docs/internals/formats.md).

use kvfleet_api::backup::{LEVEL_RESTORE_NOTES, NoteRequest};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::OnceCell;

use crate::{
    error::{Error, Result},
    members::Members,
};

/// The notes of one transfer. Below [`LEVEL_RESTORE_NOTES`] nothing is stored, so every run looks like the first.
pub(super) struct Notes<'a> {
    members: &'a Members,
    pub(super) transfer: &'a str,
    is_supported: OnceCell<bool>,
}

impl<'a> Notes<'a> {
    pub(super) fn new(members: &'a Members, transfer: &'a str) -> Self {
        Notes {
            members,
            transfer,
            is_supported: OnceCell::new(),
        }
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.send(name, None).await
    }

    /// Stores `value` unless the note exists. Returns the stored value.
    pub(super) async fn get_or_insert<T: Serialize + DeserializeOwned>(&self, name: &str, value: T) -> Result<T> {
        let text = serde_json::to_string(&value).map_err(|error| Error::internal(format!("cannot encode a note: {error}")))?;
        Ok(self.send(name, Some(text)).await?.unwrap_or(value))
    }

    pub(super) async fn is_supported(&self) -> Result<bool> {
        self.is_supported.get_or_try_init(|| Box::pin(self.check_level())).await.copied()
    }

    async fn send<T: DeserializeOwned>(&self, name: &str, text: Option<String>) -> Result<Option<T>> {
        if !self.is_supported().await? {
            return Ok(None);
        }
        let request = NoteRequest::new(self.transfer.to_owned(), name.to_owned(), text);
        let stored = self.members.shard(0).note(&request).await?;
        let decoded = stored.map(|text| serde_json::from_str(&text)).transpose();
        decoded.map_err(|error| {
            Error::invalid(format!(
                "cannot read the note {name} of this restore: {error}; use another --transfer"
            ))
        })
    }

    /// Fails unless shard 0 serves, so that an outage is never taken for a low level. An outage of another shard must not prevent a note.
    async fn check_level(&self) -> Result<bool> {
        self.members.discover().await;
        let shard = self.members.shard(0);
        shard.tenants().await?;
        if shard.has_level(LEVEL_RESTORE_NOTES).await {
            return Ok(true);
        }
        if !shard
            .members()
            .iter()
            .any(|member| member.responded && member.report.level.is_some())
        {
            return Err(shard.no_member().error);
        }
        tracing::warn!("shard 0 is below feature level {LEVEL_RESTORE_NOTES}, so the cluster remembers only the commits of this restore");
        Ok(false)
    }
}
