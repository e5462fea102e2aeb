//! Bodies of the `History` RPC, which fetches changes from another member.

use bytes::Bytes;

/// Requests a page of a tenant's changes, or the revision at a given time.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HistoryRequest {
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) tenant: u32,
    #[prost(string, tag = "3")]
    pub(crate) prefix: String,
    /// Return changes after this revision.
    #[prost(uint64, tag = "4")]
    pub(crate) after: u64,
    /// If set, return only the last revision before this time, in Unix milliseconds.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) before_ms: Option<u64>,
    #[prost(uint64, tag = "6")]
    pub(crate) max_changes: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) max_bytes: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HistoryResponse {
    /// Frames in the format of history files, with a mark of the last revision covered. Empty if the member lacks part of the range.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) batch: Bytes,
}
