//! The notes in which a restore records its runs. They are on shard 0, which is never removed (docs/internals/formats.md).

use kvfleet_api::backup::NoteRequest;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    error::{Error, Result},
    members::Members,
};

/// The notes of one transfer.
pub(super) struct Notes<'a> {
    members: &'a Members,
    pub(super) transfer: &'a str,
}

impl<'a> Notes<'a> {
    pub(super) fn new(members: &'a Members, transfer: &'a str) -> Self {
        Notes { members, transfer }
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.send(name, None).await
    }

    /// Stores `value` unless the note exists. Returns the stored value.
    pub(super) async fn get_or_insert<T: Serialize + DeserializeOwned>(&self, name: &str, value: T) -> Result<T> {
        let text = serde_json::to_string(&value).map_err(|error| Error::internal(format!("cannot encode a note: {error}")))?;
        Ok(self.send(name, Some(text)).await?.unwrap_or(value))
    }

    async fn send<T: DeserializeOwned>(&self, name: &str, text: Option<String>) -> Result<Option<T>> {
        let request = NoteRequest::new(self.transfer.to_owned(), name.to_owned(), text);
        let stored = self.members.shard(0).note(&request).await?;
        let decoded = stored.map(|text| serde_json::from_str(&text)).transpose();
        decoded.map_err(|error| {
            Error::invalid(format!(
                "cannot read the note {name} of this restore: {error}; use another --transfer"
            ))
        })
    }
}
