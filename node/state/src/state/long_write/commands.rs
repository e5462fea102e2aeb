//! Applies the steps of a long write.

use kvfleet_api::tenant::{TenantLimits, bounds};
use kvfleet_collections::event::EventFlags;

use super::{
    slice::{OwnedPages, Slice},
    table::{JOURNAL, LongWrite, Phase},
};
use crate::{
    state::{
        batch::Batch,
        codec::{fields, numbered::choice},
        entries::{
            refusal::{ApplyError, Refusal},
            response::{OpOutcome, Response},
        },
        level::Level,
        operation::checks,
        rows::keys,
        tenants::{Tenant, TenantId},
    },
    storage::{Keyspace, StoreError},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LongWriteStep {
    Begin,
    Stage {
        /// Counts from 0.
        number: u64,
        slice: Slice,
        /// Whether a full disk refuses the whole write.
        may_grow: bool,
    },
    Seal {
        /// Replaces the tenant's setting.
        notifications: Option<EventFlags>,
    },
    /// Its response has the results of the slice's operations.
    Finish,
}

choice!("step of a long write", LongWriteStep {
    1 = Begin,
    2 = Stage { 1 = number, 2 = slice, 3 = may_grow },
    3 = Seal { 1 = notifications },
    4 = Finish,
});

pub(crate) fn apply(batch: &mut Batch, tenant: TenantId, id: u64, step: LongWriteStep) -> Result<Response, ApplyError> {
    let own = batch.tables.long_write.filter(|write| (write.tenant, write.id) == (tenant, id));
    let mut results = Vec::new();
    let next = match (step, own) {
        (LongWriteStep::Begin, _) if batch.tables.long_write.is_none() => {
            checks::writable(batch.tables.write_target(tenant)?)?;
            Some(LongWrite {
                id,
                tenant,
                at_ms: batch.tables.clock_ms,
                first: 0,
                end: 0,
                phase: Phase::Staging,
                bytes: 0,
            })
        }
        (LongWriteStep::Stage { number, slice, .. }, Some(mut write)) if write.phase == Phase::Staging && number == write.end => {
            batch.put_queued(JOURNAL, number, fields::encode(&slice))?;
            write.end += 1;
            if batch.tables.level >= Level::JOURNAL_SIZE {
                write.bytes += slice.disk_bytes();
            }
            Some(write)
        }
        (LongWriteStep::Seal { notifications }, Some(mut write)) if write.phase == Phase::Staging => {
            // A move or a switchover relies on there being no later commit.
            let target = batch.tables.unfrozen_tenant(tenant)?.clone();
            checks::writable(&target)?;
            if let Some(flags) = notifications {
                batch.set_notifications(&target, flags);
            }
            write.phase = Phase::Sealed;
            Some(write)
        }
        (LongWriteStep::Finish, Some(mut write)) => {
            if !write.is_sealed() {
                write.phase = Phase::Aborted;
            }
            if write.first < write.end {
                let slice = Slice::decode(batch.take_queued(JOURNAL, write.first)?)?;
                write.first += 1;
                write.bytes = write.bytes.saturating_sub(slice.disk_bytes());
                results = apply_slice(batch, &write, slice)?;
            }
            (write.first < write.end).then_some(write)
        }
        _ => return Err(Refusal::TenantLocked.into()),
    };
    batch.tables.long_write = next;
    batch
        .rows
        .change(Keyspace::Meta, keys::LONG_WRITE.to_vec(), next.as_ref().map(fields::encode));
    Ok(Response::Written { results })
}

/// Applies a slice, unless the write was aborted or the tenant's records were replaced.
fn apply_slice(batch: &mut Batch, write: &LongWrite, slice: Slice) -> Result<Vec<OpOutcome>, StoreError> {
    let Some(tenant) = batch.tables.tenants.by_id(write.tenant).filter(|_| write.is_sealed()) else {
        return Ok(Vec::new());
    };
    let tenant = without_limits(tenant);
    batch.begin_write();
    let mut results = Vec::new();
    for operation in slice.operations {
        results.push(match operation.apply(batch, batch.tables.clock_ms, &tenant) {
            Ok(response) => Ok(response),
            Err(ApplyError::Refused(refusal)) => Err(refusal),
            Err(ApplyError::Store(error)) => return Err(error),
        });
    }
    for OwnedPages { key, pages } in slice.pages {
        match batch.raw_record(tenant.id, &key)?.and_then(|owner| owner.paged().copied()) {
            Some(paged) => batch.write_pages(tenant.id, paged.id, pages, None)?,
            None => results.push(Err(Refusal::DamagedCollection)),
        }
    }
    Ok(results)
}

/// The leader has checked the limits before the seal. One that was lowered since must not refuse a part of the write.
fn without_limits(tenant: &Tenant) -> Tenant {
    const UNLIMITED: u64 = 1 << 56;
    let mut tenant = tenant.clone();
    let limits = tenant.config.limits;
    tenant.config.limits = TenantLimits {
        quota_storage: UNLIMITED,
        quota_keys: UNLIMITED,
        max_key_length: bounds::LONG_KEY_LENGTH_MAX,
        max_value_size: UNLIMITED,
        max_metadata_size: UNLIMITED,
        max_list_length: UNLIMITED,
        ttl_default_ms: limits.ttl_default_ms.or(limits.ttl_max_ms),
        ttl_max_ms: None,
        ..limits
    };
    tenant
}
