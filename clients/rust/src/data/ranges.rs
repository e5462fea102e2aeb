//! Range deletes, which remove all records whose keys have a prefix.

use kvfleet_api::range::{RangeDeleted, RangeLeft};
use reqwest::Method;

use super::{
    client::Client,
    error::{Error, unexpected},
    retry::Effect,
};

/// The result of a range delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeDeletion {
    /// Number of deleted records. `None` if there were too many to remove at once.
    pub deleted: Option<u64>,
    /// The revision of the deletion. `None` if there was nothing to delete.
    pub revision: Option<u64>,
}

impl Client {
    /// Deletes all records whose keys start with `prefix`. All of them are absent when this returns. If there are more than 1,000, their
    /// space is freed shortly afterwards; see [`Client::left_to_delete`].
    ///
    /// # Errors
    /// [`Error::Refused`] with `invalid-parameter` for an empty prefix, which would match every record.
    pub async fn delete_range(&self, prefix: &str) -> Result<RangeDeletion, Error> {
        self.delete_keys(("prefix", prefix)).await
    }

    /// Deletes all records of the tenant. Otherwise like [`Client::delete_range`].
    pub async fn delete_all(&self) -> Result<RangeDeletion, Error> {
        self.delete_keys(("all", "true")).await
    }

    async fn delete_keys(&self, selector: (&str, &str)) -> Result<RangeDeletion, Error> {
        let request = self.request(Method::DELETE, "keys").query(&[selector]);
        let result: RangeDeleted = self.send(Effect::Idempotent, request).await?.json().await?;
        Ok(RangeDeletion {
            deleted: result.deleted,
            revision: result.revision,
        })
    }

    /// Counts the records that a range delete would delete, without changing anything.
    pub async fn would_delete(&self, prefix: &str) -> Result<u64, Error> {
        let query = [("prefix", prefix), ("dry_run", "true")];
        let result: RangeDeleted = self.read(self.request(Method::DELETE, "keys").query(&query)).await?;
        let malformed = || unexpected(200, format!("{result:?}").as_bytes()).of_read();
        result.would_delete.ok_or_else(malformed)
    }

    /// Returns the number of records of the range delete at `revision` that still use storage, or 0 once it is complete.
    pub async fn left_to_delete(&self, revision: u64) -> Result<RangeLeft, Error> {
        let request = self.request(Method::GET, &format!("deletions/{revision}"));
        self.read(request).await
    }
}
