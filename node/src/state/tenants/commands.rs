//! Creates, replaces, releases and deletes tenants. Their configuration reaches every member through here and by no other way.

use kvfleet_api::tenant::{RateLimit, TenantConfig, TenantLimits, TenantState};

use crate::state::batch::Batch;
use crate::state::level::Level;
use crate::state::refusal::Refusal;
use crate::state::response::Response;
use crate::state::tenants::{Tenant, TenantId};

/// Which level these limits need. A program that does not know a field would leave it out of the tenant's row; a default is never in there.
pub(crate) fn level(limits: &TenantLimits) -> Level {
    let mut baseline = first_level_limits(limits);
    // The default rate limit is in the row, but every release that has feature levels writes that field.
    if limits.rate_limit == RateLimit::HIGHEST {
        baseline.rate_limit = RateLimit::HIGHEST;
    }
    if *limits == baseline { Level::FIRST } else { Level::FULL_API }
}

/// The same limits as far as every leader accepts them at the first level; the others get the values that a row omits.
pub(crate) fn first_level_limits(limits: &TenantLimits) -> TenantLimits {
    let TenantLimits {
        max_list_length,
        max_batch_size,
        max_batch_operations,
        eviction,
        max_feeds,
        ..
    } = TenantLimits::default();
    TenantLimits {
        max_list_length,
        max_batch_size,
        max_batch_operations,
        rate_limit: RateLimit::DEFAULT_0_2,
        eviction,
        max_feeds,
        ..limits.clone()
    }
}

/// Creates the tenant or replaces its configuration. Who may: see [`check_supersedes`]. The stored configuration again changes nothing.
pub(crate) fn put(batch: &mut Batch, now_ms: u64, name: String, config: TenantConfig) -> Result<Response, Refusal> {
    let stored = batch.tables.tenants.by_name(&name).cloned();
    if let Some(stored) = &stored {
        check_supersedes(stored, &config)?;
        if stored.state == TenantState::Active && stored.config == config {
            return Ok(status_response(batch, stored.id));
        }
    }
    // A token of an earlier Tenant object must not pass for one of this object's, although both count from 1.
    let same_credential = stored
        .as_ref()
        .filter(|stored| stored.config.uid == config.uid && stored.config.credential_generation == config.credential_generation);
    let credential_issued_at = same_credential.map_or(now_ms / 1_000, |stored| stored.credential_issued_at);
    let id = stored.map_or_else(|| batch.next_tenant_id(), |stored| stored.id);
    let revision = batch.next_revision();
    batch.put_tenant(Tenant {
        id,
        name,
        state: TenantState::Active,
        config,
        revision,
        credential_issued_at,
    });
    Ok(status_response(batch, id))
}

/// Whether `new` may take the place of what is stored. For the same uid no generation may go down, so that an operator which lags
/// cannot undo a newer edit. Another uid is another Tenant object: it takes over only what was released, and only from an object of
/// the same namespace and name.
fn check_supersedes(stored: &Tenant, new: &TenantConfig) -> Result<(), Refusal> {
    let old = &stored.config;
    if old.uid != new.uid {
        if stored.state == TenantState::Released && old.owner == new.owner {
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

/// Refuses access from here on and keeps the data.
pub(crate) fn release(batch: &mut Batch, name: &str, uid: &str) -> Result<Response, Refusal> {
    let Some(stored) = batch.tables.tenants.by_name(name).cloned() else {
        return Ok(Response::TenantDeleted { existed: false });
    };
    if stored.config.uid != uid {
        return Err(Refusal::UidMismatch);
    }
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

/// Frees the name and hides the rows at once; `Reap` removes them. The id is never used again, so nothing can see them in between.
pub(crate) fn delete(batch: &mut Batch, name: &str, uid: &str) -> Result<Response, Refusal> {
    let Some(stored) = batch.tables.tenants.by_name(name).cloned() else {
        return Ok(Response::TenantDeleted { existed: false });
    };
    if stored.config.uid != uid {
        return Err(Refusal::UidMismatch);
    }
    batch.next_revision();
    batch.delete_tenant(stored.id);
    Ok(Response::TenantDeleted { existed: true })
}

fn status_response(batch: &Batch, id: TenantId) -> Response {
    match batch.tables.tenants.by_id(id) {
        Some(tenant) => Response::Tenant(Box::new(tenant.status(batch.usage(id).used()))),
        None => Response::TenantDeleted { existed: false },
    }
}
