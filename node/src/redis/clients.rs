//! The registry of a tenant's open connections, for INFO and CLIENT LIST.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytes::Bytes;
use kvfleet_redis::reply::Protocol;
use tokio::time::Instant;

use crate::locked::Locked;

#[derive(Default)]
pub(super) struct ClientRegistry(Locked<BTreeMap<u64, ClientInfo>>);

#[derive(Clone, PartialEq)]
pub(super) struct ClientInfo {
    pub(super) id: u64,
    pub(super) opened_at: Instant,
    /// Printable ASCII without spaces, so it cannot forge a field or a line.
    pub(super) name: Bytes,
    pub(super) database: u8,
    pub(super) protocol: Protocol,
    pub(super) is_subscribed: bool,
}

/// Keeps a connection in the registry until it is dropped.
pub(super) struct Registration {
    registry: Arc<ClientRegistry>,
    info: ClientInfo,
}

impl ClientRegistry {
    pub(super) fn register(self: &Arc<Self>, id: u64) -> Registration {
        let info = ClientInfo {
            id,
            opened_at: Instant::now(),
            name: Bytes::new(),
            database: 0,
            protocol: Protocol::Resp2,
            is_subscribed: false,
        };
        self.0.lock().insert(id, info.clone());
        Registration {
            registry: Arc::clone(self),
            info,
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub(super) fn list(&self) -> Vec<ClientInfo> {
        self.0.lock().values().cloned().collect()
    }
}

impl Registration {
    pub(super) fn info(&self) -> &ClientInfo {
        &self.info
    }

    /// Locks the registry only for a change.
    pub(super) fn update(&mut self, info: ClientInfo) {
        if info != self.info {
            self.registry.0.lock().insert(self.info.id, info.clone());
            self.info = info;
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.0.lock().remove(&self.info.id);
    }
}

/// A line of CLIENT LIST. Libraries expect the field `addr`, but the leader does not know the address of a forwarded client.
impl fmt::Display for ClientInfo {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "id={} addr=?:0 name={} age={} flags={} db={} resp={}",
            self.id,
            String::from_utf8_lossy(&self.name),
            self.opened_at.elapsed().as_secs(),
            if self.is_subscribed { 'P' } else { 'N' },
            self.database,
            if self.protocol == Protocol::Resp3 { 3 } else { 2 },
        )
    }
}
