//! The commands in the log, and their dispatch to the modules that apply them.
//!
//! `app` builds commands from requests, and the leader's background tasks build sweeps and reaps. Every member applies them in the same
//! order with the same result, so no command may depend on a member's own clock, disk or configuration.

use bytes::Bytes;
use kvfleet_api::{
    admin::Settings,
    tenant::{TenantConfig, TenantOptions, TenantRequest, Weight},
};

use super::{refusal::ApplyError, request_id::RequestId, response::Response, shard, write::Write};
use crate::{
    state::{
        access::TenantAccess,
        accounts::{self, AccountCommand},
        batch::Batch,
        codec::{
            DecodeError, fields,
            numbered::{choice, message},
        },
        level::Level,
        long_write::commands::{self as long_write, LongWriteStep},
        maintenance::{self, WorkLimit},
        operation::Operation,
        paging::{self, PagingEvent},
        rows::{pages::UnownedPages, ranges::RangeProgress},
        tenants::{self, TenantId},
        transfers::{self, TransferCommand},
        view::{expired::OldTombstones, ranges::HiddenKeys},
    },
    storage::StoreError,
};

/// A command with the leader's time, which is the state machine's only clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Unix milliseconds. Apply uses the previous entry's time if that is later, so time never goes backwards.
    pub time_ms: u64,
    pub command: Command,
}

message!(Proposal { 1 = time_ms, 2 = command });

impl Proposal {
    pub fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    /// Decodes a proposal. Values share the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a command", bytes)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Changes records of a tenant.
    Write(Write),
    /// Deletes records that have expired by the entry's time, earliest first. Proposed by the leader.
    Sweep { limit: WorkLimit },
    /// Removes elements of deleted lists, expired idempotency records and rows of deleted tenants. Proposed by the leader.
    Reap { limit: WorkLimit },
    /// Like `PutTenantAccess`, with the default credentials, weight and options.
    PutTenant { name: String, config: TenantConfig },
    /// Blocks access to a tenant and keeps its data. `uid` must match the stored one.
    ReleaseTenant { name: String, uid: String },
    /// Deletes a tenant. Its name is freed and its rows are hidden immediately; `Reap` removes them. `uid` must match the stored one.
    DeleteTenant { name: String, uid: String },
    /// Replaces the shard's settings.
    PutSettings(Settings),
    /// Binds a join token to the first member that presents it.
    SpendToken {
        token: u64,
        member: u64,
        /// Expiry of the token, in Unix milliseconds.
        expires_at_ms: u64,
    },
    /// Deletes the listed records, in order, if they have expired by the entry's time. This spares a write that exceeds its quota from
    /// waiting for the sweep of other tenants. The proposer selects the keys, so that apply does not have to scan.
    SweepTenant {
        tenant: TenantId,
        /// At most as many keys as [`WorkLimit::STEP`] has rows.
        keys: Vec<String>,
        /// Stops once this many bytes of rows have been read.
        bytes: u64,
    },
    /// Raises the feature level by one. Proposed by the leader: up to the floor at once, and above it once every member supports the level.
    RaiseLevel { level: Level },
    /// Deletes all records of a tenant with a key prefix. They are hidden immediately; `ReapRange` removes them.
    DeleteRange {
        tenant: TenantId,
        /// An empty prefix matches all records.
        prefix: String,
        request: Option<Box<RequestId>>,
    },
    /// Removes records hidden by a range delete. The proposer selects the keys, so that apply does not have to scan.
    ReapRange {
        tenant: TenantId,
        /// The revision of the range delete.
        revision: u64,
        keys: Vec<String>,
        /// No other hidden record precedes this key. `None` if no others remain.
        next: Option<String>,
        /// The range delete's request, whose cached response gets the count once no record remains.
        request: Option<Box<RequestId>>,
    },
    /// Removes tombstones. The proposer selects the keys, so that apply does not have to scan.
    ReapTombstones {
        tenant: TenantId,
        keys: Vec<String>,
        /// Only tombstones created at or before this time are removed. Unix milliseconds.
        until_ms: u64,
        /// No remaining tombstone was created before this time. Unix milliseconds.
        next_ms: u64,
    },
    /// A command logged by release 0.1.0. It is applied by the rules of that release, so the outcome is the same on every member, whichever
    /// release applied it. Only log migration writes it; it is never proposed.
    Converted(Box<Command>),
    /// Creates a tenant or replaces its configuration.
    PutTenantAccess {
        name: String,
        config: TenantConfig,
        access: Box<TenantAccess>,
        weight: Weight,
        options: TenantOptions,
    },
    /// Changes a tenant's tokens, users or sessions.
    Account(Box<AccountCommand>),
    /// Removes a tenant's expired tokens and sessions. Proposed by the leader.
    SweepAccounts { tenant: TenantId },
    /// A step of a restore or a move.
    Transfer(TransferCommand),
    /// Removes pages of collections that have no owner. The leader selects them, so that apply does not have to scan.
    ReapPages { tenant: TenantId, sets: Vec<UnownedPages> },
    /// Adds `drift` to the digest. Proposed by the leader once the scrubs of all voters have found that drift.
    CorrectDigest {
        drift: u128,
        /// The time of the last correction before the leader's scrub. After another correction, the command changes nothing.
        previous_ms: u64,
    },
    /// A step of a write that is too large for one entry.
    LongWrite { tenant: TenantId, id: u64, step: LongWriteStep },
    /// Starts or ends a tenant's early paging. Only release 0.7.0 proposes it. Takes no revision.
    Paging { tenant: TenantId, event: PagingEvent },
}

impl Command {
    /// Returns the required feature level. Below it a member may not support the command, so it must not be proposed.
    pub fn level(&self) -> Level {
        let level_of = |config: &TenantConfig| Level(config.limits.level()).max(Level::FLOOR);
        match self {
            Command::PutTenant { config, .. } | Command::PutTenantAccess { config, .. } => level_of(config),
            Command::Transfer(command) => {
                let has_slots = matches!(command, TransferCommand::LoadRows { rows, .. } if rows.has_slots());
                let least = if has_slots { Level::SEQUENCES } else { Level::FLOOR };
                command.new_tenants().into_iter().map(level_of).fold(least, Level::max)
            }
            Command::Write(write) => write.level(),
            Command::DeleteRange { request: Some(_), .. } | Command::ReapRange { request: Some(_), .. } => Level::SEQUENCES,
            Command::Sweep { .. }
            | Command::Reap { .. }
            | Command::ReleaseTenant { .. }
            | Command::DeleteTenant { .. }
            | Command::PutSettings(_)
            | Command::SpendToken { .. }
            | Command::SweepTenant { .. }
            | Command::RaiseLevel { .. }
            | Command::DeleteRange { .. }
            | Command::ReapRange { .. }
            | Command::ReapTombstones { .. }
            | Command::Converted(_)
            | Command::Account(_)
            | Command::SweepAccounts { .. }
            | Command::ReapPages { .. }
            | Command::CorrectDigest { .. }
            | Command::LongWrite { .. }
            | Command::Paging { .. } => Level::FLOOR,
        }
    }
}

choice!("command", Command {
    1 = Write(write),
    2 = Sweep { 1 = limit },
    3 = Reap { 1 = limit },
    4 = PutTenant { 1 = name, 2 = config },
    5 = ReleaseTenant { 1 = name, 2 = uid },
    6 = DeleteTenant { 1 = name, 2 = uid },
    7 = PutSettings(settings),
    8 = SpendToken { 1 = token, 2 = member, 3 = expires_at_ms },
    9 = SweepTenant { 1 = tenant, 2 = keys, 3 = bytes },
    10 = RaiseLevel { 1 = level },
    11 = DeleteRange { 1 = tenant, 2 = prefix, 3 = request },
    12 = ReapRange { 1 = tenant, 2 = revision, 3 = keys, 4 = next, 5 = request },
    13 = ReapTombstones { 1 = tenant, 2 = keys, 3 = until_ms, 4 = next_ms },
    14 = Converted(command),
    15 = PutTenantAccess { 1 = name, 2 = config, 3 = access, 4 = weight, 5 = options },
    16 = Account(command),
    17 = SweepAccounts { 1 = tenant },
    18 = Transfer(command),
    19 = ReapPages { 1 = tenant, 2 = sets },
    20 = CorrectDigest { 1 = drift, 2 = previous_ms },
    21 = LongWrite { 1 = tenant, 2 = id, 3 = step },
    22 = Paging { 1 = tenant, 2 = event },
});

impl Command {
    /// Builds the command that stores this tenant.
    pub fn put_tenant(name: String, request: TenantRequest) -> Self {
        Command::PutTenantAccess {
            name,
            config: request.config,
            access: Box::new((&request.access).into()),
            weight: request.weight,
            options: request.options,
        }
    }

    /// Builds a write that only evicts, to bring a cache back within a lowered quota.
    pub fn shrink(tenant: TenantId, victims: Vec<String>) -> Self {
        Command::Write(Write {
            victims,
            ..Write::new(tenant, Vec::new())
        })
    }

    /// Builds a write with a single operation.
    pub fn single(tenant: TenantId, operation: Operation) -> Self {
        Command::Write(Write::single(tenant, operation))
    }

    /// Builds a range delete without a request id.
    #[cfg(any(test, feature = "testing"))]
    pub fn delete_range(tenant: TenantId, prefix: String) -> Self {
        let request = None;
        Command::DeleteRange { tenant, prefix, request }
    }

    pub fn reap_range(tenant: TenantId, hidden: HiddenKeys, request: Option<RequestId>) -> Self {
        let HiddenKeys { revision, keys, next } = hidden;
        Command::ReapRange {
            tenant,
            revision,
            keys,
            next,
            request: request.map(Box::new),
        }
    }

    pub fn reap_tombstones(tenant: TenantId, old: OldTombstones) -> Self {
        let OldTombstones { keys, until_ms, next_ms } = old;
        Command::ReapTombstones {
            tenant,
            keys,
            until_ms,
            next_ms,
        }
    }

    fn run(self, batch: &mut Batch, now_ms: u64) -> Result<Response, ApplyError> {
        Ok(match self {
            Command::Write(write) => write.apply(batch, now_ms)?,
            Command::LongWrite { tenant, id, step } => long_write::apply(batch, tenant, id, step)?,
            Command::Paging { tenant, event } => paging::apply(batch, now_ms, tenant, event)?,

            Command::Sweep { limit } => maintenance::expiry::sweep(batch, now_ms, limit)?,
            Command::SweepTenant { tenant, keys, bytes } => maintenance::expiry::sweep_tenant(batch, now_ms, tenant, keys, bytes)?,
            Command::Reap { limit } => maintenance::reap::reap(batch, limit)?,

            Command::PutTenant { name, config } => {
                let access = TenantAccess::default();
                tenants::commands::put(batch, now_ms, name, config, access, Weight::DEFAULT, TenantOptions::default())?
            }
            Command::PutTenantAccess {
                name,
                config,
                access,
                weight,
                options,
            } => tenants::commands::put(batch, now_ms, name, config, *access, weight, options)?,
            Command::ReleaseTenant { name, uid } => tenants::commands::release(batch, &name, &uid)?,
            Command::DeleteTenant { name, uid } => tenants::commands::delete(batch, &name, &uid)?,

            Command::PutSettings(settings) => shard::put_settings(batch, settings)?,
            Command::SpendToken {
                token,
                member,
                expires_at_ms,
            } => shard::spend_join_token(batch, now_ms, token, member, expires_at_ms),
            Command::RaiseLevel { level } => shard::raise_level(batch, level)?,
            Command::CorrectDigest { drift, previous_ms } => shard::correct_digest(batch, drift, previous_ms),

            Command::DeleteRange { tenant, prefix, request } => maintenance::range::delete(batch, now_ms, tenant, prefix, request)?,
            Command::ReapRange {
                tenant,
                revision,
                keys,
                next,
                request,
            } => match (maintenance::range::reap(batch, tenant, revision, keys, next)?, request) {
                (done @ Response::RangeDeleted(RangeProgress { more: false, .. }), Some(request)) => {
                    request.amend(batch, now_ms, tenant, done)?
                }
                (response, _) => response,
            },
            Command::ReapTombstones {
                tenant,
                keys,
                until_ms,
                next_ms,
            } => maintenance::reap::reap_tombstones(batch, tenant, keys, until_ms, next_ms)?,
            Command::ReapPages { tenant, sets } => maintenance::pages::reap(batch, tenant, sets)?,

            Command::Account(command) => accounts::commands::apply(batch, *command)?,
            Command::SweepAccounts { tenant } => accounts::commands::sweep(batch, tenant)?,
            Command::Transfer(command) => transfers::commands::apply(batch, command)?,

            Command::Converted(command) => {
                batch.count_all_expired()?;
                match *command {
                    Command::Reap { limit } => maintenance::reap::reap_legacy(batch, limit.rows)?,
                    other => other.run(batch, now_ms)?,
                }
            }
        })
    }

    /// Returns the operation of a single-operation write.
    #[cfg(any(test, feature = "testing"))]
    pub fn single_operation(&self) -> Option<&Operation> {
        match self {
            Command::Write(write) if write.operations.len() == 1 => write.operations.first(),
            _ => None,
        }
    }
}

/// Applies the command at `now_ms`. A refused command changes nothing.
pub(crate) fn apply(command: Command, batch: &mut Batch, now_ms: u64) -> Result<Response, StoreError> {
    let response = match command.run(batch, now_ms) {
        Ok(response) => response,
        Err(ApplyError::Refused(refusal)) => Response::Refused(refusal),
        Err(ApplyError::Store(error)) => return Err(error),
    };
    batch.settle_owners()?;
    Ok(response)
}
