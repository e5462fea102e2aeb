//! What a member asks another for: changes of records that it no longer has.

use bytes::Bytes;

/// Asks for changes of a tenant, or where a moment lies in them. Answered by [`HistoryResponse`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HistoryRequest {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) tenant: u32,
    #[prost(string, tag = "3")]
    pub(crate) prefix: String,
    /// Those after this revision …
    #[prost(uint64, tag = "4")]
    pub(crate) after: u64,
    /// … or only the last revision before this moment, Unix milliseconds.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) before_ms: Option<u64>,
    /// At most so many …
    #[prost(uint64, tag = "6")]
    pub(crate) max_changes: u64,
    /// … and so many bytes of them.
    #[prost(uint64, tag = "7")]
    pub(crate) max_bytes: u64,
}

/// What the member has.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HistoryResponse {
    /// Frames as in the files of history, with the mark of how far they go. Empty: it has not all of what was asked for.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) batch: Bytes,
}
