//! The wire contract between node, client and operator.
//!
//! Defines paths, headers, query values, error codes, the problem document, tenant configuration and the types of the admin port. The types
//! are plain data, with only the logic that both ends must agree on. The crate depends on no HTTP, Kubernetes or Raft library.

pub mod access;
pub mod account;
pub mod activity;
pub mod admin;
pub mod backup;
pub mod batch;
pub mod call;
pub mod error;
pub mod export;
pub mod moves;
pub mod openapi;
pub mod path;
pub mod range;
pub mod record;
pub mod tenant;
pub mod token;
mod tolerant;
pub mod usage;

pub use error::{Code, Problem};

/// Header names that kvfleet defines, in lower case as HTTP/2 and `http::HeaderName` require.
pub mod header {
    /// The revision of a write, or the revision that a read observed.
    pub const REVISION: &str = "kv-revision";
    /// `true` or `false`: whether the deleted record existed.
    pub const EXISTED: &str = "kv-existed";
    /// The kind of the value: `string`, `json`, `bytes`, `counter` or `list`.
    pub const KIND: &str = "kv-kind";
    /// The record's expiry time in RFC 3339.
    pub const EXPIRES: &str = "kv-expires";
    /// Compare-and-set for proxies that weaken entity tags. 0 means that the record must be absent.
    pub const IF_REVISION: &str = "kv-if-revision";
    /// Identifies a write across retries, so that it is executed only once.
    pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
    /// Numbers the requests that reuse one `Idempotency-Key`, from 1. A member stores only the latest of them.
    pub const SEQUENCE: &str = "kv-sequence";
    /// The request's timeout, as a duration (`500ms`, `2s`).
    pub const TIMEOUT: &str = "kv-timeout";
    /// The responding member. Sent if the request has `Prefer: kv-details`.
    pub const NODE: &str = "kv-node";
    /// An upper bound on the age of the data of a local read, in milliseconds.
    pub const STALENESS_MS: &str = "kv-staleness-ms";
    /// Prefix of metadata headers.
    pub const META_PREFIX: &str = "kv-meta-";
    /// Metadata of a write as one JSON object, for names that a proxy drops as headers.
    pub const METADATA: &str = "kv-metadata";
    /// The number of a record's metadata entries, sent instead of the entries if they do not fit in headers. The envelope has all of them.
    pub const METADATA_OMITTED: &str = "kv-metadata-omitted";
}

/// The ports that apply if a member's address has none.
pub mod port {
    /// Admin, mTLS.
    pub const ADMIN: u16 = 9443;
    /// Raft and forwarding, mTLS.
    pub const PEER: u16 = 7400;
}
