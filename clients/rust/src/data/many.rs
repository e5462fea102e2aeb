//! Many operations in one write. Each call is done once, also by a client that repeats its calls.

use kvfleet_api::batch::{BatchAnswer, TransactionAnswer};
use reqwest::Method;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    client::{Client, Effect},
    error::Error,
    operation::{Check, Operation},
};

#[derive(Serialize)]
struct Batch<'a> {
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
    pub async fn batch(&self, operations: &[Operation]) -> Result<BatchAnswer, Error> {
        let (atomic, ops) = (true, operations);
        self.post("batch", &Batch { atomic, ops }).await
    }

    /// Does each operation that can be done: `results` of the answer says which could not, and why.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem when nothing was done.
    pub async fn batch_of_each(&self, operations: &[Operation]) -> Result<BatchAnswer, Error> {
        let (atomic, ops) = (false, operations);
        self.post("batch", &Batch { atomic, ops }).await
    }

    /// Does one of two lists of operations.
    ///
    /// # Errors
    /// [`Error::Refused`] with the problem of the first operation that cannot be done; its `pointer` names it (`/then/0`).
    pub async fn transaction(&self, transaction: &Transaction) -> Result<TransactionAnswer, Error> {
        self.post("txn", transaction).await
    }

    async fn post<T: DeserializeOwned>(&self, resource: &str, body: &impl Serialize) -> Result<T, Error> {
        let request = self.tenants(Method::POST, resource).json(body);
        Ok(self.send(Effect::Once, request).await?.json().await?)
    }
}
