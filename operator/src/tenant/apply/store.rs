//! Stores a tenant's configuration in its shard's log, and waits until the members enforce it.
//!
//! An unchanged configuration is not proposed again, so an idle Tenant adds no log entries.

use std::time::{Duration, Instant};

use kube::runtime::reflector::ObjectRef;
use kvfleet_api::{
    Code,
    tenant::{TenantReport, TenantState},
};
use kvfleet_crds::{Tenant, conditions::Reason};
use kvfleet_sync::backoff::doubled;

use super::{members, route};
use crate::{
    error::{Error, ErrorKind, chain},
    runtime::{call_limiter::CallTarget, key::Key},
    tenant::{
        observe::{
            fetch::{Lookup, TenantObservation},
            input::ReconcileInput,
            members::ShardMembers,
        },
        plan::{Source, config::DesiredConfig},
        retained::purge::awaits_purge,
        shared::SharedState,
        status::stored::{StoreResult, StoredTenant},
        validate::rejection::TenantRejection,
    },
};

/// Maximum wait for all members to apply a configuration before the lagging ones are reported. An edit normally takes milliseconds.
const ENFORCE_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_POLL_DELAY: Duration = Duration::from_millis(10);
const MAX_POLL_DELAY: Duration = Duration::from_millis(100);

/// Stores `desired` if it differs from the stored configuration. A new tenant is first assigned to a shard.
pub async fn store(observed: &TenantObservation<'_>, desired: &DesiredConfig, source: &Source) -> Result<StoreResult, Error> {
    let input @ ReconcileInput { shared, tenant, names, .. } = observed.input;
    let not_reached = || Error::Pending("the members have not been reached".to_owned());
    let cluster = observed.cluster.as_deref().ok_or_else(not_reached)?;
    let Lookup::Reached { members, stored, .. } = &observed.lookup else {
        return Err(not_reached());
    };
    let stored = stored.as_deref();
    if stored.is_some_and(|stored| awaits_purge(cluster, stored)) {
        let cause = "the KvCluster has a pending purge of this tenant's retained data";
        return Ok(StoreResult::Unavailable(cause.to_owned()));
    }
    let members = &match stored {
        Some(_) => members.clone(),
        None => route::assign(input, cluster).await?,
    };
    if matches!(source, Source::Spec) {
        shared.context.note_grants(cluster, &desired.access);
    }

    // The Tenant was deleted and recreated before the old one was released.
    if let Some(old) = stored
        && old.config.uid != desired.validated.uid
        && old.state == TenantState::Active
        && old.config.owner == desired.validated.owner
    {
        members::release(members, old, input.confirm().await?).await?;
    }

    let own = stored.filter(|stored| stored.config.uid == desired.validated.uid);
    let unchanged = own.filter(|own| desired.is_stored_in(own));
    let report = match unchanged {
        Some(own) => own.clone(),
        None => match members::put(members, &names.tenant, &desired.to_request(own), input.confirm().await?).await {
            Ok(report) => check_not_moved(input, stored, report)?,
            Err(error) => return classify(input, members, error),
        },
    };

    // A revision that every member has applied stays applied, because logs never move back. Status is trusted only for its own Tenant.
    let revision = report.revision;
    let applied = tenant.status.as_ref().and_then(|status| status.applied_revision);
    let lagging = if unchanged.is_some() && applied == Some(revision) {
        Vec::new()
    } else {
        await_enforced(shared, tenant, &names.cluster, members, revision).await
    };
    Ok(StoreResult::Stored(StoredTenant {
        over_quota: own.is_some_and(|old| falls_below_use(old, &report)),
        report: Box::new(report),
        shard: members.shard(),
        lagging,
    }))
}

/// Fails if a whole move has overtaken the write, which then created an empty tenant. That gets no token, and the resync releases it.
fn check_not_moved(input: &ReconcileInput<'_>, before: Option<&TenantReport>, after: TenantReport) -> Result<TenantReport, Error> {
    let names = &input.names;
    if before.is_some_and(|before| (before.id, before.origin) != (after.id, after.origin)) {
        let mut relocated = input.shared.relocated.lock();
        relocated.entry(names.cluster.clone()).or_default().insert(names.tenant.clone());
        return Err(Error::Moving);
    }
    tracing::info!(
        tenant = names.owner,
        name = names.tenant,
        revision = after.revision,
        "stored the tenant configuration"
    );
    Ok(after)
}

/// Separates the errors of a write that status reports as a state from those that fail the reconcile.
fn classify(input: &ReconcileInput<'_>, members: &ShardMembers, error: Error) -> Result<StoreResult, Error> {
    let name = &input.names.tenant;
    match error {
        Error::Member { source, .. } if source.code() == Some(Code::TenantNameTaken) => Ok(StoreResult::NameTaken(TenantRejection {
            reason: Reason::TENANT_NAME_TAKEN,
            // The member's error names the other Tenant, which may be in another namespace.
            message: format!("another Tenant has just taken the tenant name {name}: choose another tenantName in a new Tenant"),
        })),
        // This affects only this Tenant. Recording a failure would make the others wait for the cluster's feature level.
        Error::Member { source, .. } if source.code() == Some(Code::NotYetSupported) => Err(Error::Pending(source.to_string())),
        error if error.kind() == ErrorKind::Transient => {
            let cause = chain(&error);
            let target = CallTarget::Shard(members.shard());
            let limiter = &input.shared.limiter;
            limiter.record_failure(&input.names.cluster, target, &cause, Instant::now());
            Ok(StoreResult::Unavailable(cause))
        }
        error => Err(error),
    }
}

/// Waits briefly for all members to apply `revision`, and returns those that have not. Does not wait for members that are down: the Tenant
/// is requeued once all have applied it.
async fn await_enforced(shared: &SharedState, tenant: &Tenant, cluster: &Key, members: &ShardMembers, revision: u64) -> Vec<String> {
    let start = Instant::now();
    let shard = &(cluster.clone(), members.shard());
    let mut delay = FIRST_POLL_DELAY;
    loop {
        let applied = shared.applied.get(shard, revision, Instant::now(), || members.reports()).await;
        let lagging = applied.lagging(revision);
        if lagging.is_empty() {
            return lagging;
        }
        if !applied.all_responded() || start.elapsed() >= ENFORCE_TIMEOUT {
            shared.waiters.add(shard, ObjectRef::from_obj(tenant), revision);
            return lagging;
        }
        // Members send no notification when they apply an entry, so poll.
        tokio::time::sleep(delay).await;
        delay = doubled(delay, 1, MAX_POLL_DELAY);
    }
}

fn falls_below_use(old: &TenantReport, new: &TenantReport) -> bool {
    let before = &old.config.limits;
    let after = &new.config.limits;
    let usage = &new.usage;
    (after.quota_storage < before.quota_storage && usage.storage > after.quota_storage)
        || (after.quota_keys < before.quota_keys && usage.keys > after.quota_keys)
}
