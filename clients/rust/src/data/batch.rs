//! Batches and transactions. Each is executed only once, even if the client retries.

use kvfleet_api::batch::{BatchResponse, TransactionResponse};
use reqwest::Method;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    client::Client,
    error::Error,
    operation::{Check, Operation},
    retry::Effect,
};

#[derive(Serialize)]
struct BatchRequest<'a> {
    #[serde(rename = "if", skip_serializing_if = "<[Check]>::is_empty")]
    checks: &'a [Check],
    atomic: bool,
    ops: &'a [Operation],
}

/// A conditional write that atomically executes one of two lists of operations.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Transaction {
    /// The conditions that must all hold for `then` to be executed.
    #[serde(rename = "if")]
    pub checks: Vec<Check>,
    /// The operations to execute if all conditions hold.
    pub then: Vec<Operation>,
    /// The operations to execute otherwise.
    #[serde(rename = "else")]
    pub otherwise: Vec<Operation>,
}

impl Client {
    /// Executes the operations atomically: all or none.
    ///
    /// # Errors
    /// [`Error::Refused`] with the problem of the first failing operation, which its `pointer` identifies (`/ops/3`).
    pub async fn batch(&self, operations: &[Operation]) -> Result<BatchResponse, Error> {
        self.batch_if(&[], operations).await
    }

    /// Like [`Client::batch`], if all conditions hold. With [`LockGuard::condition`](super::LockGuard::condition), only the lock's holder
    /// can write.
    ///
    /// # Errors
    /// `precondition-failed` if a condition does not hold, which its `pointer` identifies (`/if/0`).
    pub async fn batch_if(&self, checks: &[Check], operations: &[Operation]) -> Result<BatchResponse, Error> {
        let atomic = true;
        let ops = operations;
        self.post("batch", &BatchRequest { checks, atomic, ops }).await
    }

    /// Executes every operation that can succeed. The response's `results` report which ones failed, and why.
    ///
    /// # Errors
    /// [`Error::Refused`] if nothing was executed.
    pub async fn batch_non_atomic(&self, operations: &[Operation]) -> Result<BatchResponse, Error> {
        let atomic = false;
        let ops = operations;
        self.post("batch", &BatchRequest { checks: &[], atomic, ops }).await
    }

    /// Executes a transaction.
    ///
    /// # Errors
    /// [`Error::Refused`] with the problem of the first failing operation, which its `pointer` identifies (`/then/0`).
    pub async fn transaction(&self, transaction: &Transaction) -> Result<TransactionResponse, Error> {
        self.post("txn", transaction).await
    }

    async fn post<T: DeserializeOwned>(&self, resource: &str, body: &impl Serialize) -> Result<T, Error> {
        let request = self.request(Method::POST, resource).json(body);
        Ok(self.send(Effect::Idempotent, request).await?.json().await?)
    }
}
