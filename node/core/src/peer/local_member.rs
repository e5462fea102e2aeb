//! The local member's identity and request handler, shared by all its connections.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kvfleet_identity::ClusterId;
use prost::Message;

use super::{
    context::{Endpoints, PeerContext},
    hello::{self, FeatureLevels},
    service::PeerService,
};
use crate::locked::RwLocked;

/// Longer member names are truncated.
const MAX_NAME_BYTES: usize = 253;

/// The identity and options of the local member's transport.
#[derive(Clone, Debug)]
pub struct TransportSettings {
    pub cluster: ClusterId,
    pub shard: u32,
    /// The member id, generated with the data directory.
    pub id: u64,
    pub name: String,
    /// Bodies of at least this many bytes are compressed if that makes them shorter. 0 disables compression.
    pub compress_above: u64,
    /// The feature levels that this binary supports.
    pub levels: FeatureLevels,
    /// Announced to peers, because it limits a leader's read lease.
    pub election_timeout: Duration,
}

/// The response to an `Identify` request.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PeerInfo {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Whether the member has never been part of a group.
    #[prost(bool, tag = "3")]
    pub blank: bool,
    #[prost(uint32, tag = "4")]
    pub shard: u32,
    /// The feature levels that the member supports.
    #[prost(message, required, tag = "5")]
    pub levels: FeatureLevels,
    /// The member's `kvnode` version.
    #[prost(string, tag = "6")]
    pub version: String,
}

/// The local member's state that sessions need.
pub(super) struct LocalMember {
    pub(super) cluster: ClusterId,
    pub(super) shard: u32,
    pub(super) id: u64,
    pub(super) context: Arc<PeerContext>,
    service: RwLocked<Option<Arc<dyn PeerService>>>,
}

impl LocalMember {
    pub(super) fn new(settings: TransportSettings) -> Self {
        let TransportSettings {
            cluster,
            shard,
            id,
            mut name,
            compress_above,
            levels,
            election_timeout,
        } = settings;
        name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
        let hello = hello::local_hello(cluster, shard, id, &name, levels, election_timeout);
        LocalMember {
            cluster,
            shard,
            id,
            context: Arc::new(PeerContext::new(hello, compress_above)),
            service: RwLocked::default(),
        }
    }

    /// Returns the endpoints of a connection from this member to `target`.
    pub(super) fn endpoints(&self, format: u8, target: u64) -> Endpoints {
        Endpoints {
            format,
            cluster: self.cluster,
            shard: self.shard,
            sender: self.id,
            target,
        }
    }

    /// Sets the request handler. With `None`, requests are refused.
    pub(super) fn set_service(&self, service: Option<Arc<dyn PeerService>>) {
        *self.service.write() = service;
    }

    pub(super) fn service(&self) -> Option<Arc<dyn PeerService>> {
        self.service.read().clone()
    }

    pub(super) fn identify(&self, blank: bool) -> Bytes {
        let hello = self.context.greeter.local();
        let info = PeerInfo {
            id: self.id,
            name: hello.name.clone(),
            blank,
            shard: self.shard,
            levels: hello.levels,
            version: hello.version.clone(),
        };
        info.encode_to_vec().into()
    }
}
