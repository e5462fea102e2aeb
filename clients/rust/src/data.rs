//! REST client for a tenant's records, with a method for every endpoint of the data port.
//!
//! Create a [`Client`] with [`Client::from_secret`], or with [`Client::builder`] for another CA or source of tokens. Methods return typed
//! responses, or the server's problem document if it rejects the request.
//!
//! Every member accepts every request and finds the leader itself, so one address is enough. A request is [retried](Client::with_retries)
//! for 30 s, and no retry applies a write twice. If it still fails, [`Error::outcome`] reports whether a write took effect.

mod accounts;
mod attempt;
mod backoff;
mod batch;
mod bearer;
mod builder;
mod changes;
mod client;
mod counters;
mod error;
mod events;
mod export_lines;
mod headers;
mod lists;
mod lock;
mod lock_queues;
mod mirror;
mod operation;
mod options;
mod origin;
mod outage;
mod parts;
mod ranges;
mod records;
mod retry;
mod route;
mod scan;
mod send;
mod session;
mod slots;
mod tenant_info;
#[cfg(test)]
mod tests;
mod token;
mod transfer;
mod trust;
mod watch;

pub use accounts::PageOptions;
pub use batch::Transaction;
pub use builder::{BuildError, ClientBuilder};
pub use changes::{Changes, ChangesOptions};
pub use client::Client;
pub use counters::{AddOptions, CounterValue};
pub use error::{Error, ReadError};
pub use events::Change;
pub use kvfleet_api::{
    access::{Permissions, Rule, Scope},
    account::{AuditEntry, CreatedToken, Listing, NewToken, NewUser, Secret, TokenInfo, UserInfo, UserUpdate, Whoami},
    batch::{BatchResponse, OperationResult, TransactionResponse},
    record::{Ack, Consistency},
    usage::Usage,
};
pub use lists::{ChangedList, ListOptions};
pub use lock::{LockGuard, LockLoss, LockOptions};
pub use mirror::{Mirror, Snapshot};
pub use operation::{Check, End, Operation, Value};
pub use options::{DeleteOptions, GetOptions, PutOptions};
pub use ranges::RangeDeletion;
pub use records::{Item, Patch, Patched, Written};
pub use scan::{GetManyResponse, Page, Record, ScanOptions};
pub use transfer::{Export, ExportOptions, Import, Imported, NewRecord, OnConflict};
pub use watch::{KeyState, KeyWatch};

/// Parts of the client for programs that build their own requests, or need responses as the member sent them.
pub mod raw {
    pub use super::{
        backoff::Backoff,
        error::{require_success, send, tls_error},
        export_lines::{ExportError, ExportLine, ExportLines},
        retry::{Decision, Effect, Failure, Retry, retry_after},
    };
}
