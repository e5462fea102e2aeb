//! The wire contract between node, client and operator.
//!
//! Plain types, no behaviour beyond what both ends must agree on: paths, headers, the names in queries, error codes, the problem document,
//! the tenant's configuration, and the answers of the admin port. Absent by design: HTTP, Kubernetes, Raft.

pub mod admin;
pub mod batch;
pub mod call;
pub mod error;
pub mod openapi;
pub mod path;
pub mod range;
pub mod record;
pub mod tenant;
pub mod token;
mod tolerant;
pub mod usage;
pub mod v0_1;

pub use error::{Code, Problem};

/// Header names that kvfleet defines, in the lower case that HTTP/2 and `http::HeaderName` want.
pub mod header {
    /// The revision that a write took, or of which a read speaks.
    pub const REVISION: &str = "kv-revision";
    /// `true` or `false`: whether a deleted record was there.
    pub const EXISTED: &str = "kv-existed";
    /// The kind of the value: `string`, `json`, `bytes`.
    pub const KIND: &str = "kv-kind";
    /// When the record expires, RFC 3339.
    pub const EXPIRES: &str = "kv-expires";
    /// Compare-and-set for proxies that weaken entity tags; 0 = must be absent.
    pub const IF_REVISION: &str = "kv-if-revision";
    /// By what a POST or PATCH is known when it is sent again: it is done once.
    pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
    /// The longest time that the caller wants to wait, as a duration (`500ms`, `2s`).
    pub const TIMEOUT: &str = "kv-timeout";
    /// The member that answered; sent with `Prefer: kv-details`.
    pub const NODE: &str = "kv-node";
    /// How old the data of a local read may be at most, milliseconds.
    pub const STALENESS_MS: &str = "kv-staleness-ms";
    /// Prefix of metadata headers.
    pub const META_PREFIX: &str = "kv-meta-";
    /// Metadata of a write as one JSON object, for names that a proxy drops as headers.
    pub const METADATA: &str = "kv-metadata";
    /// The number of a record's metadata entries, sent in their place when they are too many for headers. The envelope has them.
    pub const METADATA_OMITTED: &str = "kv-metadata-omitted";
}

/// The ports of a member, as the chart, the Services and the network policy know them.
pub mod port {
    /// REST.
    pub const DATA: u16 = 8080;
    /// `/livez`, `/readyz`, `/startupz`.
    pub const HEALTH: u16 = 8081;
    /// `/metrics`.
    pub const METRICS: u16 = 9090;
    /// Admin, mTLS.
    pub const ADMIN: u16 = 9443;
    /// Raft and forwarding, mTLS.
    pub const PEER: u16 = 7400;
}
