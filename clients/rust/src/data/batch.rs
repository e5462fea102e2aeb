//! Many operations in one write. Each call is done once, also by a client that repeats its calls.

use kvfleet_api::batch::{BatchResponse, TransactionResponse};
use reqwest::Method;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    client::{Client, Effect},
    error::Error,
    operation::{Check, Operation},
};

#[derive(Serialize)]
struct BatchRequest<'a> {
    atomic: bool,
    ops: &'a [Operation],
}

/// One of two lists of operations, by what is there. The list is done as a whole or not at all.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Transaction {
    /// What must hold, all of it, for `then` to be done.
    #[serde(rename = "if")]
    pub checks: Vec<Check>,
    /// What is done then.
    pub then: Vec<Operation>,
    /// What is done otherwise.
    #[serde(rename = "else")]
    pub otherwise: Vec<Operation>,
}

impl Client {
    /// Does all operations, or none.
    ///
    /// # Errors
    /// [`Error::Refused`] with the problem of the first operation that cannot be done; its `pointer` names it (`/ops/3`).
    pub async fn batch(&self, operations: &[Operation]) -> Result<BatchResponse, Error> {
        let (atomic, ops) = (true, operations);
        self.post("batch", &BatchRequest { atomic, ops }).await
    }

    /// Does each operation that can be done: `results` of the answer says which could not, and why.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem when nothing was done.
    pub async fn batch_non_atomic(&self, operations: &[Operation]) -> Result<BatchResponse, Error> {
        let (atomic, ops) = (false, operations);
        self.post("batch", &BatchRequest { atomic, ops }).await
    }

    /// Does one of two lists of operations.
    ///
    /// # Errors
    /// [`Error::Refused`] with the problem of the first operation that cannot be done; its `pointer` names it (`/then/0`).
    pub async fn transaction(&self, transaction: &Transaction) -> Result<TransactionResponse, Error> {
        self.post("txn", transaction).await
    }

    async fn post<T: DeserializeOwned>(&self, resource: &str, body: &impl Serialize) -> Result<T, Error> {
        let request = self.request(Method::POST, resource).json(body);
        Ok(self.send(Effect::Idempotent, request).await?.json().await?)
    }
}
