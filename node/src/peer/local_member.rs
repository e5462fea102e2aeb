//! This member, as its connections know it: who it is, what its frames say beside their bodies, and what serves its requests.

use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use kvfleet_identity::ClusterId;
use prost::Message;

use super::{
    context::{Endpoints, PeerContext},
    hello::{self, FeatureLevels},
    service::PeerService,
};

/// The longest member name that is sent.
const MAX_NAME_BYTES: usize = 253;

/// Who this member is.
#[derive(Clone, Debug)]
pub struct TransportSettings {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its shard.
    pub shard: u32,
    /// Its id, made with its data directory.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Bodies of at least so many bytes are compressed when that makes them shorter; 0: none is.
    pub compress_above: u64,
    /// The feature levels that its program knows.
    pub levels: FeatureLevels,
}

/// What a member says of itself.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PeerInfo {
    /// Its id.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Whether it has never been part of a group.
    #[prost(bool, tag = "3")]
    pub blank: bool,
    /// Its shard.
    #[prost(uint32, tag = "4")]
    pub shard: u32,
    /// The feature levels that its program knows.
    #[prost(message, required, tag = "5")]
    pub levels: FeatureLevels,
    /// The version of its program.
    #[prost(string, tag = "6")]
    pub version: String,
}

/// What the sessions need to know of this member.
pub(super) struct LocalMember {
    pub(super) cluster: ClusterId,
    pub(super) shard: u32,
    pub(super) id: u64,
    pub(super) context: Arc<PeerContext>,
    service: RwLock<Option<Arc<dyn PeerService>>>,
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
        } = settings;
        name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
        let hello = hello::local_hello(cluster, shard, id, &name, levels);
        LocalMember {
            cluster,
            shard,
            id,
            context: Arc::new(PeerContext::new(hello, compress_above)),
            service: RwLock::new(None),
        }
    }

    /// This member and another one.
    pub(super) fn endpoints(&self, format: u8, target: u64) -> Endpoints {
        Endpoints {
            format,
            cluster: self.cluster,
            shard: self.shard,
            sender: self.id,
            target,
        }
    }

    /// From now on requests go to `service`; none refuses them.
    pub(super) fn set_service(&self, service: Option<Arc<dyn PeerService>>) {
        *self.service.write().unwrap_or_else(PoisonError::into_inner) = service;
    }

    pub(super) fn service(&self) -> Option<Arc<dyn PeerService>> {
        self.service.read().unwrap_or_else(PoisonError::into_inner).clone()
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
