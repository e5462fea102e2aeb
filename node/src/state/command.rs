//! What a log entry asks of the state machine, and which file does it.
//!
//! In: built by `app` (from a request) and by the leader's own tasks (sweep, reap). Out: applied by every member, in the same order,
//! with the same result. Absent by design: anything that a member would have to ask its own clock, disk or configuration for.

use bytes::Bytes;
use kvfleet_api::{admin::Settings, tenant::TenantConfig};

use super::{
    batch::Batch,
    codec::{
        DecodeError, fields,
        numbered::{choice, message},
    },
    join_tokens,
    level::Level,
    maintenance::{self, WorkLimit},
    operation::Operation,
    refusal::ApplyError,
    response::Response,
    settings,
    tenants::{self, TenantId},
    view::{ranges::HiddenKeys, tombstones::OldTombstones},
    write::Write,
};
use crate::storage::StoreError;

/// A command with the leader's stamp: the only clock that the state machine knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Unix milliseconds; never below the stamp of an earlier entry (apply takes the later of the two).
    pub time_ms: u64,
    /// What to do.
    pub command: Command,
}

message!(Proposal { 1 = time_ms, 2 = command });

impl Proposal {
    /// The bytes that go into the log.
    pub fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    /// Reads them back; values share the memory of `bytes`.
    ///
    /// # Errors
    /// When the bytes are damaged or of another format, or when the command is one of a newer program.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a command", bytes)
    }
}

/// What a log entry asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Change records of a tenant.
    Write(Write),
    /// Delete records that are expired at the stamp, earliest first. Proposed by the leader.
    Sweep {
        /// At most.
        limit: WorkLimit,
    },
    /// Delete rows of deleted tenants, those of the oldest first. Proposed by the leader.
    Reap {
        /// At most.
        limit: WorkLimit,
    },
    /// Create a tenant or replace its configuration.
    PutTenant {
        /// The name in URLs.
        name: String,
        /// Everything.
        config: TenantConfig,
    },
    /// Refuse access to a tenant and keep its data. `uid` must be the stored one.
    ReleaseTenant {
        /// The name in URLs.
        name: String,
        /// The Tenant's uid.
        uid: String,
    },
    /// Destroy a tenant: its name is free and its rows are invisible at once; `Reap` removes them. `uid` must be the stored one.
    DeleteTenant {
        /// The name in URLs.
        name: String,
        /// The Tenant's uid.
        uid: String,
    },
    /// Replace the shard's settings.
    PutSettings(Settings),
    /// Note whom a join token lets in: the first that asks.
    SpendToken {
        /// The token's number.
        token: u64,
        /// Who asks.
        member: u64,
        /// From when on the token is worth nothing, Unix milliseconds.
        expires_at_ms: u64,
    },
    /// Delete those of these records of a tenant that are expired at the stamp, in this order: a write that its quota has no room for
    /// does not wait until the records of others have been swept. The proposer has looked for them, so that no member does it in apply.
    SweepTenant {
        /// Whose.
        tenant: TenantId,
        /// Which; at most [`WorkLimit::STEP`]'s rows.
        keys: Vec<String>,
        /// No further one when rows of this many bytes have been read.
        bytes: u64,
    },
    /// Raise the feature level by one. Proposed by the leader, when every member knows that level.
    RaiseLevel {
        /// The level that is then in force.
        level: Level,
    },
    /// Delete all records of a tenant whose keys begin with this. They are absent at once; `ReapRange` removes them.
    DeleteRange {
        /// Whose.
        tenant: TenantId,
        /// May be empty: then it is all of them.
        prefix: String,
    },
    /// Remove records that a range delete hides. The proposer has looked for them, so that no member does it in apply.
    ReapRange {
        /// Whose.
        tenant: TenantId,
        /// The revision that the range delete took.
        revision: u64,
        /// Which.
        keys: Vec<String>,
        /// It hides no others before this key; none when it hides no others.
        next: Option<String>,
    },
    /// Remove tombstones. The proposer has looked for them, so that no member does it in apply.
    ReapTombstones {
        /// Whose.
        tenant: TenantId,
        /// Of which records.
        keys: Vec<String>,
        /// Only those kept since this moment or before, Unix milliseconds.
        until_ms: u64,
        /// No other is kept since before this moment, Unix milliseconds.
        next_ms: u64,
    },
    /// A command that release 0.1.0 logged. It is applied by the rules of that release, so that it has the same outcome on every member,
    /// whichever version applied it there. Written by the migration of a log, and never proposed.
    Converted(Box<Command>),
}

impl Command {
    /// The feature level that it needs: below it a member may not know the command, and it must not be proposed.
    pub fn level(&self) -> Level {
        match self {
            Command::Write(write) => write.level(),
            Command::DeleteRange { .. } | Command::ReapRange { .. } | Command::ReapTombstones { .. } => Level::FULL_API,
            Command::PutTenant { config, .. } if config.previous_credential_issued_at.is_some() => Level::SHARDS,
            Command::PutTenant { config, .. } => tenants::commands::level(&config.limits),
            Command::Sweep { .. }
            | Command::SweepTenant { .. }
            | Command::Reap { .. }
            | Command::ReleaseTenant { .. }
            | Command::DeleteTenant { .. }
            | Command::PutSettings(_)
            | Command::SpendToken { .. }
            | Command::Converted(_)
            | Command::RaiseLevel { .. } => Level::FIRST,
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
    11 = DeleteRange { 1 = tenant, 2 = prefix },
    12 = ReapRange { 1 = tenant, 2 = revision, 3 = keys, 4 = next },
    13 = ReapTombstones { 1 = tenant, 2 = keys, 3 = until_ms, 4 = next_ms },
    14 = Converted(command),
});

impl Command {
    /// Removes records of a cache until it is within a quota that was lowered: a write of nothing else.
    pub fn shrink(tenant: TenantId, victims: Vec<String>) -> Self {
        Command::Write(Write {
            tenant,
            request: None,
            checks: Vec::new(),
            operations: Vec::new(),
            all_or_nothing: false,
            otherwise: None,
            victims,
        })
    }

    /// A write of one operation.
    pub fn single(tenant: TenantId, operation: Operation) -> Self {
        Command::Write(Write::single(tenant, operation))
    }

    /// Removes records that a range delete of this tenant hides.
    pub fn reap_range(tenant: TenantId, hidden: HiddenKeys) -> Self {
        let HiddenKeys { revision, keys, next } = hidden;
        Command::ReapRange {
            tenant,
            revision,
            keys,
            next,
        }
    }

    /// Removes old tombstones of this tenant.
    pub fn reap_tombstones(tenant: TenantId, old: OldTombstones) -> Self {
        let OldTombstones { keys, until_ms, next_ms } = old;
        Command::ReapTombstones {
            tenant,
            keys,
            until_ms,
            next_ms,
        }
    }

    /// Does what it asks, at this moment. A refusal has changed nothing.
    pub(super) fn apply(self, batch: &mut Batch, now_ms: u64) -> Result<Response, StoreError> {
        match self.run(batch, now_ms) {
            Ok(response) => Ok(response),
            Err(ApplyError::Refused(refusal)) => Ok(Response::Refused(refusal)),
            Err(ApplyError::Store(error)) => Err(error),
        }
    }

    fn run(self, batch: &mut Batch, now_ms: u64) -> Result<Response, ApplyError> {
        Ok(match self {
            Command::Write(write) => write.apply(batch, now_ms)?,
            Command::Sweep { limit } => maintenance::expiry::sweep(batch, now_ms, limit)?,
            Command::SweepTenant { tenant, keys, bytes } => maintenance::expiry::sweep_tenant(batch, now_ms, tenant, keys, bytes)?,
            Command::Reap { limit } => maintenance::reap::reap(batch, limit)?,
            Command::PutTenant { name, config } => tenants::commands::put(batch, now_ms, name, config)?,
            Command::ReleaseTenant { name, uid } => tenants::commands::release(batch, &name, &uid)?,
            Command::DeleteTenant { name, uid } => tenants::commands::delete(batch, &name, &uid)?,
            Command::PutSettings(settings) => settings::put(batch, settings)?,
            Command::SpendToken {
                token,
                member,
                expires_at_ms,
            } => join_tokens::spend(batch, now_ms, token, member, expires_at_ms),
            Command::RaiseLevel { level } => maintenance::level::raise(batch, level)?,
            Command::DeleteRange { tenant, prefix } => maintenance::range::delete(batch, now_ms, tenant, prefix)?,
            Command::ReapRange {
                tenant,
                revision,
                keys,
                next,
            } => maintenance::range::reap(batch, tenant, revision, keys, next)?,
            Command::ReapTombstones {
                tenant,
                keys,
                until_ms,
                next_ms,
            } => maintenance::tombstones::reap(batch, tenant, keys, until_ms, next_ms)?,
            Command::Converted(command) => {
                batch.count_all_expired()?;
                match *command {
                    Command::Reap { limit } => maintenance::reap::reap_legacy(batch, limit.rows)?,
                    other => other.run(batch, now_ms)?,
                }
            }
        })
    }

    /// The operation of a write of one.
    #[cfg(test)]
    pub(crate) fn single_operation(&self) -> Option<&Operation> {
        match self {
            Command::Write(write) => write.operations.first().filter(|_| write.operations.len() == 1),
            _ => None,
        }
    }
}
