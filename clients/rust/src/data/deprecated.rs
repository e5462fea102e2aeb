//! Names of release 0.2.0 that remain as aliases.

use std::time::Duration;

use kvfleet_api::batch::BatchResponse;

use super::{
    client::Client,
    counters::CounterValue,
    error::Error,
    operation::Operation,
    scan::GetManyResponse,
    transfer::{Export, Import, Imported},
};

/// Alias of [`GetManyResponse`].
#[deprecated(since = "0.3.0", note = "renamed to `GetManyResponse`")]
pub type Several = GetManyResponse;
/// Alias of [`CounterValue`].
#[deprecated(since = "0.3.0", note = "renamed to `CounterValue`")]
pub type Counted = CounterValue;

impl Client {
    /// Alias of [`Self::with_retries`].
    #[deprecated(since = "0.3.0", note = "renamed to `with_retries`")]
    #[must_use]
    pub fn repeating(self, retry_timeout: Duration) -> Self {
        self.with_retries(retry_timeout)
    }

    /// Alias of [`Self::with_idempotency_key`].
    #[deprecated(since = "0.3.0", note = "renamed to `with_idempotency_key`")]
    #[must_use]
    pub fn once(&self, key: &str) -> Self {
        self.with_idempotency_key(key)
    }

    /// Alias of [`Self::batch_non_atomic`].
    #[deprecated(since = "0.3.0", note = "renamed to `batch_non_atomic`")]
    pub async fn batch_of_each(&self, operations: &[Operation]) -> Result<BatchResponse, Error> {
        self.batch_non_atomic(operations).await
    }
}

impl Export {
    /// Alias of [`Self::last_key`].
    #[deprecated(since = "0.3.0", note = "renamed to `last_key`")]
    pub fn reached(&self) -> Option<&str> {
        self.last_key()
    }
}

impl Import {
    /// Alias of [`Self::progress`].
    #[deprecated(since = "0.3.0", note = "renamed to `progress`")]
    pub fn done(&self) -> Imported {
        self.progress()
    }
}
