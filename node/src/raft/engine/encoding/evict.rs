//! What the leader is told and asked of caches: which records were read on other members, and which may go for a write.

use crate::{
    raft::lru::{self, Wanted},
    state::{Room, TenantId},
};

/// Tells the leader of reads, and may ask it for records that make room. Answered by [`EvictAnswer`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EvictCall {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) patience_ms: u32,
    /// Since the last call, oldest first; those that came too fast are left out.
    #[prost(message, repeated, tag = "2")]
    reads: Vec<ReadField>,
    /// None: it only tells.
    #[prost(message, optional, tag = "3")]
    wanted: Option<WantedField>,
}

/// Records that may go, coldest first.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EvictAnswer {
    #[prost(string, repeated, tag = "1")]
    pub(crate) keys: Vec<String>,
    /// Whether the member leads: otherwise it has not looked.
    #[prost(bool, tag = "2")]
    pub(crate) leads: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReadField {
    #[prost(uint32, tag = "1")]
    tenant: u32,
    #[prost(string, tag = "2")]
    key: String,
    /// Of the state that was read.
    #[prost(uint64, tag = "3")]
    revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WantedField {
    #[prost(uint32, tag = "1")]
    tenant: u32,
    #[prost(uint64, tag = "2")]
    records: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    /// Records that the write names: they stay.
    #[prost(string, repeated, tag = "4")]
    own: Vec<String>,
}

impl EvictCall {
    pub(crate) fn new(patience_ms: u32, reads: Vec<lru::Read>, wanted: Option<Wanted>) -> Self {
        let read = |lru::Read { tenant, key, revision }| ReadField {
            tenant: tenant.0,
            key,
            revision,
        };
        let wanted = wanted.map(|Wanted { tenant, room, own }| WantedField {
            tenant: tenant.0,
            records: room.records,
            bytes: room.bytes,
            own,
        });
        EvictCall {
            patience_ms,
            reads: reads.into_iter().map(read).collect(),
            wanted,
        }
    }

    pub(crate) fn parts(self) -> (Vec<lru::Read>, Option<Wanted>) {
        let read = |ReadField { tenant, key, revision }| lru::Read {
            tenant: TenantId(tenant),
            key,
            revision,
        };
        let wanted = self.wanted.map(
            |WantedField {
                 tenant,
                 records,
                 bytes,
                 own,
             }| Wanted {
                tenant: TenantId(tenant),
                room: Room { records, bytes },
                own,
            },
        );
        (self.reads.into_iter().map(read).collect(), wanted)
    }
}
