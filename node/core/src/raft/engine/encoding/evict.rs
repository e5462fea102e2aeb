//! Bodies of the `Evict` RPC, which reports cache reads to the leader and requests eviction victims.

use crate::{
    raft::lru::{self, VictimQuery},
    state::{Capacity, TenantId},
};

/// Reports reads to the leader, and optionally requests victims to free space for a write.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EvictRequest {
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    /// Reads since the last request, oldest first. Reads that overflowed the buffer are omitted.
    #[prost(message, repeated, tag = "2")]
    reads: Vec<ReadField>,
    /// `None` if the request only reports reads.
    #[prost(message, optional, tag = "3")]
    query: Option<QueryField>,
}

/// Keys that may be evicted, coldest first.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EvictResponse {
    #[prost(string, repeated, tag = "1")]
    pub(crate) keys: Vec<String>,
    /// False if no victims were chosen because the member is not the leader, or the choice failed.
    #[prost(bool, tag = "2")]
    pub(crate) is_leader: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReadField {
    #[prost(uint32, tag = "1")]
    tenant: u32,
    #[prost(string, tag = "2")]
    key: String,
    /// Revision of the state that was read.
    #[prost(uint64, tag = "3")]
    revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct QueryField {
    #[prost(uint32, tag = "1")]
    tenant: u32,
    #[prost(uint64, tag = "2")]
    records: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    /// Keys that the write refers to. They are not evicted.
    #[prost(string, repeated, tag = "4")]
    protected: Vec<String>,
}

impl EvictRequest {
    pub(crate) fn new(timeout_ms: u32, reads: Vec<lru::ReadEvent>, query: Option<VictimQuery>) -> Self {
        let read = |lru::ReadEvent { tenant, key, revision }| ReadField {
            tenant: tenant.0,
            key,
            revision,
        };
        let query = query.map(|VictimQuery { tenant, space, protected }| QueryField {
            tenant: tenant.0,
            records: space.records,
            bytes: space.bytes,
            protected,
        });
        EvictRequest {
            timeout_ms,
            reads: reads.into_iter().map(read).collect(),
            query,
        }
    }

    pub(crate) fn into_parts(self) -> (Vec<lru::ReadEvent>, Option<VictimQuery>) {
        let read = |ReadField { tenant, key, revision }| lru::ReadEvent {
            tenant: TenantId(tenant),
            key,
            revision,
        };
        let query = self.query.map(
            |QueryField {
                 tenant,
                 records,
                 bytes,
                 protected,
             }| VictimQuery {
                tenant: TenantId(tenant),
                space: Capacity { records, bytes },
                protected,
            },
        );
        (self.reads.into_iter().map(read).collect(), query)
    }
}
