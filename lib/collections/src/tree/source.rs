//! The interface between a tree and its stored pages.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::{Code, Problem};

use crate::error::Error;

/// The pages of one collection at one revision.
pub trait PageSource {
    fn read(&self, number: u64) -> Result<Option<Bytes>, Error>;

    /// Accounts for memory that the collection holds from now on.
    fn hold(&self, _bytes: usize) -> Result<(), Error> {
        Ok(())
    }

    /// Accounts for one more page to write or delete.
    fn count_change(&self) -> Result<(), Error> {
        Ok(())
    }
}

pub type SharedSource = Arc<dyn PageSource + Send + Sync>;

/// The failure of an access to a missing or malformed page.
pub fn damaged(reason: impl std::fmt::Display) -> Error {
    let detail = format!("the stored collection is damaged: {reason}; delete the key, or restore the tenant from a backup");
    let mut problem = Problem::new(Code::Internal, detail, "");
    problem.retryable = false;
    problem.into()
}
