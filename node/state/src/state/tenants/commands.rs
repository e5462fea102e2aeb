//! Creates, updates, releases and deletes tenants. This is the only way in which their configuration reaches the members.

use kvfleet_api::tenant::{TenantConfig, TenantOptions, TenantState, Weight};

use crate::state::access::TenantAccess;
use crate::state::accounts;
use crate::state::batch::Batch;
use crate::state::entries::{
    refusal::{ApplyError, Refusal},
    response::Response,
};
use crate::state::tenants::{Restored, Tenant, TenantId};
use crate::storage::StoreError;

/// Creates the tenant or replaces its configuration, subject to [`check_supersedes`]. An identical configuration changes nothing.
pub(crate) fn put(
    batch: &mut Batch,
    now_ms: u64,
    name: String,
    config: TenantConfig,
    access: TenantAccess,
    weight: Weight,
    options: TenantOptions,
) -> Result<Response, ApplyError> {
    batch.tables.check_not_moving(&name)?;
    let stored = batch.tables.tenants.by_name(&name).cloned();
    if let Some(stored) = &stored {
        check_supersedes(stored, &config)?;
    } else if config.uid == Tenant::STANDALONE_UID && !batch.tables.transfers.moved_away(&name).is_empty() {
        return Err(Refusal::TenantMoving.into());
    }
    // A token of an earlier Tenant object must not be valid for this one, although both count generations from 1.
    let same_object = stored.as_ref().filter(|stored| stored.is_owned_by(&config));
    let same_credential = same_object.filter(|stored| stored.config.credential_generation == config.credential_generation);
    let credential_issued_at = same_credential.map_or(now_ms / 1_000, |stored| stored.credential_issued_at);
    let no_access = TenantAccess::default();
    let stored_access = same_object.map_or(&no_access, |stored| &stored.access);
    let access = access.following(stored_access, batch.tables.revision + 1, credential_issued_at);
    if let Some(stored) = &stored
        && stored.state == TenantState::Active
        && stored.config == config
        && stored.access == access
        && stored.weight == weight
        && stored.options == options
    {
        return Ok(status_response(batch, stored.id));
    }
    let id = stored.as_ref().map_or_else(|| batch.next_tenant_id(), |stored| stored.id);
    let revision = batch.next_revision();
    let tenant = Tenant {
        id,
        name,
        state: TenantState::Active,
        config,
        revision,
        credential_issued_at,
        access,
        weight,
        options,
        notifications: stored.as_ref().map(|stored| stored.notifications).unwrap_or_default(),
        paging: stored.as_ref().map(|stored| stored.paging).unwrap_or_default(),
        origin: stored.as_ref().and_then(|stored| stored.origin),
        departure: stored.as_ref().and_then(|stored| stored.departure.clone()),
        restored: stored.as_ref().and_then(|stored| stored.restored).map(|restored| Restored {
            awaits_owner: false,
            ..restored
        }),
    };
    batch.put_tenant(tenant.clone());
    accounts::commands::tenant_stored(batch, stored.as_deref(), &tenant)?;
    Ok(status_response(batch, id))
}

/// Checks that `new` may replace the stored configuration. With the same uid no generation may decrease, so that a lagging operator cannot
/// undo a newer edit. A different uid is a different Tenant object, which may only adopt a released tenant whose owner had the same
/// namespace and name. A tenant that a restore created is always adopted, because its generations were counted in another cluster.
fn check_supersedes(stored: &Tenant, new: &TenantConfig) -> Result<(), Refusal> {
    let old = &stored.config;
    if !stored.is_owned_by(new) {
        if stored.state == TenantState::Released && (old.owner == new.owner || old.uid == new.uid) {
            return Ok(());
        }
        return Err(Refusal::TenantNameTaken { owner: old.owner.clone() });
    }
    let generations = [
        ("generation", old.generation, new.generation),
        ("clusterGeneration", old.cluster_generation, new.cluster_generation),
        ("credentialGeneration", old.credential_generation, new.credential_generation),
    ];
    match generations.into_iter().find(|(_, stored, new)| new < stored) {
        Some((field, stored, _)) => Err(Refusal::StaleGeneration {
            field: field.to_owned(),
            stored,
        }),
        None => Ok(()),
    }
}

/// Blocks access to the tenant and keeps its data.
pub(crate) fn release(batch: &mut Batch, name: &str, uid: &str) -> Result<Response, Refusal> {
    let Some(stored) = batch.tables.tenants.by_name(name).cloned() else {
        return Ok(Response::TenantDeleted { existed: false });
    };
    if stored.config.uid != uid {
        return Err(Refusal::UidMismatch);
    }
    batch.tables.check_not_moving(name)?;
    if stored.state == TenantState::Active {
        let revision = batch.next_revision();
        batch.put_tenant(Tenant {
            state: TenantState::Released,
            revision,
            ..Tenant::clone(&stored)
        });
    }
    Ok(status_response(batch, stored.id))
}

/// Frees the name and removes the accounts. The other rows are hidden immediately; `Reap` removes them. The id is never reused, so they
/// stay unreachable until then.
pub(crate) fn delete(batch: &mut Batch, name: &str, uid: &str) -> Result<Response, ApplyError> {
    let Some(stored) = batch.tables.tenants.by_name(name).cloned() else {
        batch.forget_moved_away(name);
        return Ok(Response::TenantDeleted { existed: false });
    };
    if stored.config.uid != uid {
        return Err(Refusal::UidMismatch.into());
    }
    batch.tables.check_not_moving(name)?;
    remove(batch, &stored)?;
    Ok(Response::TenantDeleted { existed: true })
}

pub(crate) fn remove(batch: &mut Batch, stored: &Tenant) -> Result<(), StoreError> {
    batch.next_revision();
    accounts::commands::tenant_deleted(batch, stored.permanent_id())?;
    batch.delete_tenant(stored.id);
    batch.forget_moved_away(&stored.name);
    Ok(())
}

fn status_response(batch: &Batch, id: TenantId) -> Response {
    let Some(tenant) = batch.tables.tenants.by_id(id) else {
        return Response::TenantDeleted { existed: false };
    };
    let status = Box::new(tenant.status(batch.usage(id).used()));
    let has_extras = tenant.access != TenantAccess::default() || !tenant.weight.is_default() || !tenant.options.is_default();
    if !has_extras && tenant.origin.is_none() && tenant.departure.is_none() {
        return Response::Tenant(status);
    }
    let access = Box::new(tenant.access.clone());
    let weight = tenant.weight;
    Response::TenantWithAccess {
        status,
        access,
        weight,
        options: tenant.options,
        origin: tenant.origin.map(Box::new),
        departure: tenant.departure.clone().map(Box::new),
    }
}
