//! The tenants of a shard. [`commands`] modifies them.

pub(super) mod commands;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use kvfleet_api::{
    moves::{Departure, Freeze, Left, Origin},
    tenant::{TenantConfig, TenantOptions, TenantReport, TenantState, Weight},
    usage::Used,
};
use kvfleet_collections::event::EventFlags;
use prost::encoding::WireType;

use super::{
    access::TenantAccess,
    codec::{
        DecodeError, Outline,
        fields::{self, Field, Output},
        numbered::message,
    },
    rows::early_paging::EarlyPaging,
};

/// A storage id or a permanent id of a tenant. The state machine allocates both from one counter and never reuses them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantId(pub u32);

impl Field for TenantId {
    fn put(&self, number: u32, output: &mut Output) {
        self.0.put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        u32::take(wire, bytes).map(TenantId)
    }

    fn outline(&self) -> Outline {
        self.0.outline()
    }
}

impl Field for EventFlags {
    fn put(&self, number: u32, output: &mut Output) {
        self.0.put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        u32::take(wire, bytes).map(EventFlags)
    }

    fn outline(&self) -> Outline {
        Outline::Text(self.to_string())
    }
}

/// A tenant's configuration and usage, as a leader sends them in a response. The fields are those of a
/// [`TenantReport`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantStatus {
    pub name: String,
    pub id: u32,
    pub state: TenantState,
    pub revision: u64,
    pub config: TenantConfig,
    pub credential_issued_at: u64,
    pub usage: Used,
}

impl TenantStatus {
    /// Returns the report of a tenant that has the default options and no move.
    pub(super) fn into_report(self, access: &TenantAccess, weight: Weight) -> TenantReport {
        TenantReport {
            name: self.name,
            id: self.id,
            state: self.state,
            revision: self.revision,
            config: self.config,
            credential_issued_at: self.credential_issued_at,
            usage: self.usage,
            access: access.into(),
            grant_revisions: access.grants.iter().map(|grant| (grant.name.clone(), grant.revision)).collect(),
            own_token_since: access.own_token_since,
            weight,
            options: TenantOptions::default(),
            origin: None,
            departure: None,
        }
    }
}

message!(TenantStatus { 1 = name, 2 = id, 3 = state, 4 = revision, 5 = config, 6 = credential_issued_at, 7 = usage });

/// A tenant. It is replaced as a whole when its configuration changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tenant {
    /// The storage id, under which the records, their usage and their history are stored. A restore changes it; see
    /// [`Tenant::permanent_id`].
    pub id: TenantId,
    /// The name used in URLs.
    pub name: String,
    pub state: TenantState,
    pub config: TenantConfig,
    /// The revision of this configuration.
    pub revision: u64,
    /// The time of the entry that introduced the current credential generation, in Unix seconds.
    pub credential_issued_at: u64,
    pub access: TenantAccess,
    /// The last restore or move to this shard, if any.
    pub restored: Option<Restored>,
    pub weight: Weight,
    /// Set once the tenant has come from another shard.
    pub origin: Option<Origin>,
    /// The move to another shard, if any.
    pub departure: Option<Departure>,
    /// The keyspace notifications that a Redis client has asked for.
    pub notifications: EventFlags,
    pub paging: EarlyPaging,
    pub options: TenantOptions,
}

/// The effects of a restore on a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// See [`Tenant::permanent_id`].
    pub permanent_id: TenantId,
    /// The revision of the commit. The tenant's history starts after it.
    pub revision: u64,
    /// The time of the commit, in Unix milliseconds.
    pub at_ms: u64,
    /// Whether the restore created the tenant and no Tenant object has adopted it yet.
    pub awaits_owner: bool,
}

message!(Restored { 1 = permanent_id, 2 = revision, 3 = at_ms, 4 = awaits_owner });

message!(Tenant {
    1 = id,
    2 = name,
    3 = state,
    4 = config,
    5 = revision,
    6 = credential_issued_at,
    7 = access or TenantAccess::default(),
    8 = restored,
    9 = weight,
    10 = origin,
    11 = departure,
    12 = notifications or EventFlags::NONE,
    13 = paging or EarlyPaging::default(),
    14 = options,
});

message!(Origin { 1 = shard, 2 = id, 3 = moves });
message!(Departure { 1 = id, 2 = to, 3 = freeze, 4 = left });
message!(Freeze { 1 = id, 2 = until_ms });
message!(Left { 1 = freeze, 2 = revision, 3 = at_ms });

impl Tenant {
    /// The uid of every tenant that comes from a file.
    pub const STANDALONE_UID: &str = "standalone";

    /// Returns the id under which this shard stores the accounts. It equals the storage id until the first restore.
    pub fn permanent_id(&self) -> TenantId {
        self.restored.map_or(self.id, |restored| restored.permanent_id)
    }

    /// Returns the shard and the id that tokens name: those that the tenant was created with.
    pub fn token_identity(&self, own_shard: u32) -> (u32, TenantId) {
        self.origin
            .map_or((own_shard, self.permanent_id()), |origin| (origin.shard, TenantId(origin.id)))
    }

    /// Returns the number of moves that brought the tenant here.
    pub fn moves(&self) -> u64 {
        self.origin.map_or(0, |origin| origin.moves)
    }

    /// Returns the shard that the tenant has left for. This shard must then not serve it.
    pub fn left_for(&self) -> Option<u32> {
        self.departure.as_ref().and_then(|departure| departure.left.map(|_| departure.to))
    }

    /// Returns the end of the current freeze. There is none once the tenant has left.
    pub fn frozen_until(&self, now_ms: u64) -> Option<u64> {
        let freeze = self.departure.as_ref().filter(|departure| departure.left.is_none())?.freeze?;
        (now_ms < freeze.until_ms).then_some(freeze.until_ms)
    }

    pub(super) fn refuses_changes(&self, now_ms: u64) -> bool {
        self.left_for().is_some() || self.frozen_until(now_ms).is_some()
    }

    /// Whether every change has been refused since this freeze began.
    pub(super) fn is_unchanged_since(&self, freeze: u64, now_ms: u64) -> bool {
        let last = self.departure.as_ref().and_then(|departure| departure.freeze);
        last.is_some_and(|last| last.id == freeze) && self.refuses_changes(now_ms)
    }

    /// Returns the tenant's share of contended capacity, relative to other tenants. From 1 to 100.
    pub fn weight(&self) -> u32 {
        self.weight.get()
    }

    /// Whether a restore created the tenant and no Tenant object has adopted it yet.
    pub(super) fn awaits_owner(&self) -> bool {
        self.restored.is_some_and(|restored| restored.awaits_owner)
    }

    /// Whether `config` comes from the Tenant object that owns the tenant.
    pub(super) fn is_owned_by(&self, config: &TenantConfig) -> bool {
        self.config.uid == config.uid && !self.awaits_owner()
    }

    pub(super) fn status(&self, usage: Used) -> TenantStatus {
        TenantStatus {
            name: self.name.clone(),
            id: self.origin.map_or(self.permanent_id().0, |origin| origin.id),
            state: self.state,
            revision: self.revision,
            config: self.config.clone(),
            credential_issued_at: self.credential_issued_at,
            usage,
        }
    }

    pub fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    /// `id` comes from the row's key.
    pub(super) fn decode(id: TenantId, row: &Bytes) -> Result<Self, DecodeError> {
        let tenant = fields::decode("a tenant", row)?;
        Ok(Tenant { id, ..tenant })
    }
}

/// All tenants of the shard by name and by storage id, and a tombstone for each deleted tenant that still has rows.
#[derive(Clone, Debug, Default)]
pub(super) struct Tenants {
    names: BTreeMap<String, TenantId>,
    tenants: BTreeMap<TenantId, Arc<Tenant>>,
    /// The storage id of each restored tenant, by permanent id.
    restored: BTreeMap<TenantId, TenantId>,
    /// The tenants that have enabled keyspace notifications.
    notifying: BTreeSet<TenantId>,
    /// The reap cursor of each deleted tenant.
    tombstones: BTreeMap<TenantId, Vec<u8>>,
}

impl Tenants {
    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<Tenant>> {
        self.names.get(name).and_then(|id| self.tenants.get(id))
    }

    pub(super) fn by_id(&self, id: TenantId) -> Option<&Arc<Tenant>> {
        self.tenants.get(&id)
    }

    /// Returns the storage id of the tenant with this permanent id, which need not exist.
    pub(super) fn storage_id(&self, permanent_id: TenantId) -> TenantId {
        self.restored.get(&permanent_id).copied().unwrap_or(permanent_id)
    }

    pub(super) fn by_permanent_id(&self, id: TenantId) -> Option<&Arc<Tenant>> {
        self.by_id(self.storage_id(id)).filter(|tenant| tenant.permanent_id() == id)
    }

    /// Looks up a tenant that has the move with this id.
    pub(super) fn departing(&self, name: &str, id: &str) -> Option<(&Arc<Tenant>, &Departure)> {
        let tenant = self.by_name(name)?;
        Some((tenant, tenant.departure.as_ref().filter(|departure| departure.id == id)?))
    }

    pub(super) fn any_notifies(&self) -> bool {
        !self.notifying.is_empty()
    }

    /// Iterates in name order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.names.values().filter_map(|id| self.tenants.get(id))
    }

    pub(super) fn insert(&mut self, tenant: Tenant) {
        self.names.insert(tenant.name.clone(), tenant.id);
        if let Some(restored) = tenant.restored {
            self.restored.insert(restored.permanent_id, tenant.id);
        }
        if tenant.notifications.is_enabled() {
            self.notifying.insert(tenant.id);
        } else {
            self.notifying.remove(&tenant.id);
        }
        self.tenants.insert(tenant.id, Arc::new(tenant));
    }

    pub(super) fn delete(&mut self, id: TenantId) {
        if let Some(tenant) = self.tenants.remove(&id) {
            self.names.remove(&tenant.name);
            self.notifying.remove(&id);
            self.restored.remove(&tenant.permanent_id());
        }
    }

    /// Returns the deleted tenant with the lowest id that still has rows, and its reap cursor.
    pub(super) fn first_tombstone(&self) -> Option<(TenantId, Vec<u8>)> {
        self.tombstones.first_key_value().map(|(id, from)| (*id, from.clone()))
    }

    pub(super) fn has_tombstones(&self) -> bool {
        !self.tombstones.is_empty()
    }

    /// Returns the reap cursor of a deleted tenant.
    pub(super) fn tombstone(&self, id: TenantId) -> Option<&[u8]> {
        self.tombstones.get(&id).map(Vec::as_slice)
    }

    /// Sets the reap cursor of a deleted tenant. `None` means that no rows remain.
    pub(super) fn set_tombstone(&mut self, id: TenantId, first_row: Option<Vec<u8>>) {
        match first_row {
            Some(first_row) => self.tombstones.insert(id, first_row),
            None => self.tombstones.remove(&id),
        };
    }
}
