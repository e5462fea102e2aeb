//! A tenant's keys over REST: a method for every call of the data port.
//!
//! In: the `endpoint` and `token` of a credentials Secret. Out: typed answers, and the server's problem document when it refuses.
//!
//! Any member takes every call and finds the leader itself, so a client knows one address. A request is repeated only by a client that was
//! told to ([`Client::with_retries`]), and then only where that cannot do anything twice. Otherwise [`Error::is_retryable`] says whether it
//! helps to repeat a call, and [`Error::outcome`] whether a write took effect.

mod batch;
mod changes;
mod client;
mod counters;
mod error;
mod headers;
mod lists;
mod operation;
mod ranges;
mod records;
mod scan;
mod tenant_info;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod token;
mod transfer;

pub use batch::Transaction;
pub use changes::{Change, Changes, ChangesOptions};
pub use client::Client;
pub use counters::{AddOptions, CounterValue};
pub use error::Error;
pub use kvfleet_api::{
    batch::{BatchResponse, OperationResult, TransactionResponse},
    record::{Ack, Consistency},
    token::Whoami,
    usage::Usage,
};
pub use lists::{ChangedList, ListOptions};
pub use operation::{Check, End, Operation, Value};
pub use ranges::RangeDeletion;
pub use records::{DeleteOptions, GetOptions, Item, Patch, Patched, PutOptions, Written};
pub use scan::{GetManyResponse, Page, Record, ScanOptions};
pub use transfer::{Export, ExportOptions, ExportedRecord, Import, Imported, NewRecord, OnConflict};
