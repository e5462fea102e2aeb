//! Range deletes: all records whose keys begin with a prefix.

use kvfleet_api::range::{RangeDeleted, RangeLeft};
use reqwest::Method;

use super::{
    client::{Client, Effect},
    error::Error,
};

/// Records that are absent from now on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeDeletion {
    /// How many there were; none when there were more than are removed at once.
    pub deleted: Option<u64>,
    /// The revision that it took; none when there was nothing to delete.
    pub revision: Option<u64>,
}

impl Client {
    /// Deletes all records whose keys begin with `prefix`. They are absent when this returns, however many they were; the bytes of more than
    /// 1,000 are given back a little later: [`Client::left_to_delete`].
    ///
    /// It is never repeated when its outcome is unknown: it would delete what was written since.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `invalid-parameter` for an empty prefix, which is every record.
    pub async fn delete_range(&self, prefix: &str) -> Result<RangeDeletion, Error> {
        self.delete_keys(("prefix", prefix)).await
    }

    /// Deletes all records of the tenant, as [`Client::delete_range`] does those of a prefix.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn delete_all(&self) -> Result<RangeDeletion, Error> {
        self.delete_keys(("all", "true")).await
    }

    async fn delete_keys(&self, selector: (&str, &str)) -> Result<RangeDeletion, Error> {
        let request = self.request(Method::DELETE, "keys").query(&[selector]);
        let result: RangeDeleted = self.send(Effect::Write, request).await?.json().await?;
        Ok(RangeDeletion {
            deleted: result.deleted,
            revision: result.revision,
        })
    }

    /// How many records a range delete would delete; nothing is changed.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn would_delete(&self, prefix: &str) -> Result<u64, Error> {
        let query = [("prefix", prefix), ("dry_run", "true")];
        let response = self.send(Effect::Read, self.request(Method::DELETE, "keys").query(&query)).await?;
        let status = response.status().as_u16();
        let result: RangeDeleted = response.json().await?;
        result.would_delete.ok_or_else(|| Error::Unexpected {
            status,
            body: format!("{result:?}"),
        })
    }

    /// How many records of a range delete take room still, by the revision that it took: 0 when it is finished.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn left_to_delete(&self, revision: u64) -> Result<RangeLeft, Error> {
        let request = self.request(Method::GET, &format!("deletions/{revision}"));
        Ok(self.send(Effect::Read, request).await?.json().await?)
    }
}
