//! Stores a validated tenant configuration in the shard's log and waits until the members enforce it.
//!
//! An unchanged configuration is not proposed again, so an idle Tenant adds no log entries.

use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use kube::runtime::reflector::ObjectRef;
use kvfleet_api::{
    Code,
    access::{TenantAccess, TenantReport},
    tenant::{Access, TenantConfig, TenantState, TenantStatus},
};
use kvfleet_crds::{KvCluster, Tenant, conditions::Reason};
use kvfleet_sync::backoff::doubled;

use super::{
    rotation::{self, ValidTokens},
    route,
};
use crate::{
    error::{Error, ErrorKind, chain},
    runtime::{call_limiter::CallTarget, key::Key},
    tenant::{
        cleanup::finalizer,
        observe::{
            consent::Consent,
            fetch::{Lookup, TenantObservation},
            input::{Confirmation, ReconcileInput},
            members::ShardMembers,
            restores::{self, AwaitedRestore},
        },
        shared::SharedState,
        status::outcome::{Acceptance, ApplyOutcome, ConfigProgress},
        validate::{
            ValidatedTenant, grants,
            password::Passwords,
            rejection::{self, TenantRejection},
            resolve, with_limits,
        },
    },
};

/// Maximum wait for all members to apply a configuration before the lagging ones are reported. An edit normally takes milliseconds.
const ENFORCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Initial and maximum delay between two polls of the members.
const POLL_BACKOFF: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(100));

/// Retry interval for a configuration that the members cannot store yet. No watch reports their upgrade.
const UPGRADE_RETRY: Duration = Duration::from_secs(15);

#[derive(Clone)]
struct DesiredConfig {
    validated: ValidatedTenant,
    tokens: ValidTokens,
    access: TenantAccess,
}

enum Placement {
    /// The configuration is committed.
    Stored {
        status: Box<TenantReport>,
        /// Members that do not enforce it yet.
        lagging: Vec<String>,
        /// Whether storage or key usage exceeds a quota that was just lowered.
        over_quota: bool,
    },
    /// Another Tenant owns the name.
    Rejected(TenantRejection),
    /// The write failed with this transient error.
    Unavailable(String),
}

/// Places the tenant on a shard. Returns `None` if the cluster's call limiter is busy: nothing was read, so there is nothing to report.
pub async fn place(observed: &TenantObservation<'_>, verdict: Result<ValidatedTenant, TenantRejection>) -> Option<ApplyOutcome> {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    let finish = |acceptance, current| {
        let mut outcome = ApplyOutcome::new(acceptance, current, tenant, names);
        outcome.report.shard = observed.lookup.shard().unwrap_or_default();
        Some(outcome)
    };
    // The finalizer must exist before any data can.
    if let Err(error) = finalizer::sync(&shared.context.client, tenant).await {
        // The Tenant's owner can make this write fail, and must not avoid a suspension that way.
        if let (Some(cluster), Err(rejection)) = (&observed.cluster, &observed.consent) {
            Box::pin(reject(observed, cluster, rejection.clone())).await?;
        } else if let (Some(cluster), Lookup::Reached { members, .. }) = (&observed.cluster, &observed.lookup)
            && let Some(own) = observed.lookup.report_for(tenant)
            && may_write(cluster)
            && revokes(tenant, cluster, own, &observed.passwords)
        {
            let desired = fallback_config(tenant, cluster, own, &observed.consent, &observed.passwords, Timestamp::now());
            if let Err(error) = Box::pin(store_config(observed.input, &desired, members, Some(own))).await {
                return Some(ApplyOutcome::failed(error, tenant, names));
            }
        }
        return Some(ApplyOutcome::failed(error, tenant, names));
    }
    let is_paused = |cluster: &KvCluster| cluster.spec.maintenance.paused && cluster.metadata.deletion_timestamp.is_none();
    let (cluster, mut validated) = match (&observed.cluster, verdict) {
        (Some(cluster), _) if is_paused(cluster) && observed.consent.is_ok() => {
            return finish(Acceptance::Paused, observed.lookup.report_for(tenant).cloned().map(Box::new));
        }
        _ if matches!(observed.lookup, Lookup::Moving) => return Some(ApplyOutcome::failed(Error::Moving, tenant, names)),
        (Some(cluster), Ok(validated)) => (cluster, validated),
        (None, Ok(_)) => return finish(Acceptance::Unknown("there is no cluster".to_owned()), None),
        (None, Err(rejection)) => return finish(Acceptance::Rejected(rejection), None),
        (Some(cluster), Err(rejection)) => return Box::pin(reject(observed, cluster, rejection)).await,
    };
    if needs_placement(observed, cluster) {
        match restores::awaited(&shared.context, cluster, &names.tenant).await {
            Ok(Some(AwaitedRestore::Standby(restore))) if awaits_promotion(observed) => return finish(Acceptance::Standby(restore), None),
            Ok(Some(AwaitedRestore::Ordinary(restore))) => return finish(Acceptance::Restoring(restore), None),
            Ok(Some(AwaitedRestore::Standby(_)) | None) => {}
            Err(error) => return Some(ApplyOutcome::failed(error, tenant, names)),
        }
    }
    let (members, stored) = match &observed.lookup {
        Lookup::Unavailable(_) if cluster.spec.maintenance.hibernated => return finish(Acceptance::Hibernated, None),
        Lookup::Unavailable(cause) | Lookup::Unreachable { cause, .. } => return finish(Acceptance::Unknown(cause.clone()), None),
        Lookup::Busy { .. } | Lookup::Moving => return None,
        Lookup::Reached { members, stored, .. } => (members, stored.as_deref()),
    };
    let members = &match stored {
        Some(_) => members.clone(),
        None => match route::assign(observed.input, cluster).await {
            Ok(members) => members,
            Err(error) => return Some(ApplyOutcome::failed(error, tenant, names)),
        },
    };
    // A different uid would make the members reject an inherited token.
    let own = observed.lookup.report_for(tenant);
    if let Some(own) = own {
        validated.uid.clone_from(&own.status.config.uid);
    }
    let tokens = rotation::desired(tenant, observed.lookup.stored(), Timestamp::now());
    let access = grants::resolve_with(tenant, &stored_access(own), &observed.passwords).access;
    observed.input.shared.context.note_grants(cluster, &access);
    let (rate_limit, weight) = (validated.limits.rate_limit, validated.weight);
    let desired = DesiredConfig { validated, tokens, access };
    match store_config(observed.input, &desired, members, stored).await {
        Err(error) => match rejection::unsupported_limits(&error, &desired.validated.limits) {
            Some(rejection) => {
                let mut outcome = Box::pin(reject(observed, cluster, rejection)).await?;
                outcome.report.requeue.get_or_insert(UPGRADE_RETRY);
                Some(outcome)
            }
            None => Some(ApplyOutcome::failed(error, tenant, names)),
        },
        Ok(Placement::Rejected(rejection)) => finish(Acceptance::Rejected(rejection), None),
        Ok(Placement::Unavailable(cause)) => finish(Acceptance::Unknown(cause), None),
        Ok(Placement::Stored {
            status,
            lagging,
            over_quota,
        }) => {
            let is_rotation_postponed = ValidTokens::of(&status.status) != tokens;
            let is_access_postponed = status.access != desired.access;
            let postponed_weight = (status.weight != weight).then_some(weight);
            // A 0.2.0 group stores the default rate limit only once it reaches the feature level that enforces it.
            let requeue = (status.status.config.limits.rate_limit != rate_limit || postponed_weight.is_some()).then_some(UPGRADE_RETRY);
            let mut outcome = ApplyOutcome::new(Acceptance::Accepted, Some(status), tenant, names);
            outcome.report.requeue = requeue;
            outcome.report.postponed_weight = postponed_weight;
            outcome.is_rotation_postponed = is_rotation_postponed;
            outcome.is_access_postponed = is_access_postponed;
            outcome.report.shard = members.shard();
            outcome.over_quota = over_quota;
            outcome.report.progress = match lagging.is_empty() {
                true => ConfigProgress::Enforced,
                false => ConfigProgress::Lagging(lagging),
            };
            Some(outcome)
        }
    }
}

/// Whether the tenant is known to be missing or released. An active one is never held back, so that its access can always be revoked.
fn needs_placement(observed: &TenantObservation<'_>, cluster: &KvCluster) -> bool {
    match &observed.lookup {
        Lookup::Reached { stored, .. } => stored.as_ref().is_none_or(|stored| stored.status.state != TenantState::Active),
        Lookup::Unavailable(_) | Lookup::Unreachable { .. } | Lookup::Moving => cluster.awaited_restore().is_some(),
        Lookup::Busy { .. } => false,
    }
}

/// Whether a standby has yet to commit the tenant. Nothing else creates tenants there, so a stored one has its records and can be adopted.
fn awaits_promotion(observed: &TenantObservation<'_>) -> bool {
    match &observed.lookup {
        Lookup::Reached { stored, .. } => stored.is_none(),
        // Nothing is written without a lookup, so this only chooses the status.
        _ => observed.input.tenant.status.as_ref().is_none_or(|status| status.quota.is_none()),
    }
}

fn stored_access(own: Option<&TenantReport>) -> TenantAccess {
    own.map(|own| own.access.clone()).unwrap_or_default()
}

fn may_write(cluster: &KvCluster) -> bool {
    !cluster.spec.maintenance.paused && cluster.metadata.deletion_timestamp.is_none()
}

/// Returns whether the spec revokes access, a token or a grant that the members still accept. A revocation does not wait for the finalizer.
fn revokes(tenant: &Tenant, cluster: &KvCluster, report: &TenantReport, passwords: &Passwords) -> bool {
    let own = &report.status;
    let tokens = ValidTokens::of(own);
    let oldest = tokens.generation.saturating_sub(u64::from(tokens.previous.is_some()));
    let narrows = matches!(
        (own.config.limits.access, resolve::effective_access(&tenant.spec, cluster)),
        (Access::ReadWrite, Access::ReadOnly | Access::Suspended) | (Access::ReadOnly, Access::Suspended)
    );
    let revokes_token = tenant.spec.credentials.min_generation.is_some_and(|min| oldest < min);
    own.state == TenantState::Active && (narrows || revokes_token || grants::revokes(tenant, &report.access, passwords))
}

/// Handles a rejected Tenant. If it was accepted before, its access, tokens and grants are still updated.
async fn reject(observed: &TenantObservation<'_>, cluster: &KvCluster, mut rejection: TenantRejection) -> Option<ApplyOutcome> {
    let ReconcileInput { tenant, names, .. } = observed.input;
    let own = observed.lookup.report_for(tenant);
    let (mut stored, mut is_enforced, mut is_rotation_postponed, mut requeue) = (own.cloned().map(Box::new), false, false, None);
    match (&observed.lookup, own) {
        (Lookup::Busy { .. }, _) => return None,
        (Lookup::Reached { members, .. }, Some(own)) if may_write(cluster) => {
            let desired = fallback_config(tenant, cluster, own, &observed.consent, &observed.passwords, Timestamp::now());
            match store_config(observed.input, &desired, members, Some(own)).await {
                Ok(Placement::Stored { status, lagging, .. }) => {
                    (is_enforced, is_rotation_postponed) = (lagging.is_empty(), ValidTokens::of(&status.status) != desired.tokens);
                    stored = Some(status);
                }
                Ok(Placement::Rejected(_) | Placement::Unavailable(_)) => requeue = Some(ENFORCE_TIMEOUT),
                Err(error) => return Some(ApplyOutcome::failed(error, tenant, names)),
            }
        }
        _ => {}
    }
    if observed.consent.is_err() {
        // Without consent, the Tenant gets no usage data and no new Secret.
        stored = None;
        rejection.message.push_str(match is_enforced {
            true => "; the tenant is suspended, and its data is kept",
            false => "; its data is kept, and not every member has confirmed its suspension",
        });
    }
    let mut outcome = ApplyOutcome::new(Acceptance::Rejected(rejection), stored, tenant, names);
    outcome.report.shard = observed.lookup.shard().unwrap_or_default();
    (outcome.report.requeue, outcome.is_rotation_postponed) = (requeue, is_rotation_postponed);
    Some(outcome)
}

/// Returns the configuration of a rejected Tenant, which keeps its last accepted limits and weight. Access, credentials and grants have no
/// ceiling and follow the spec, so that a leaked token can always be revoked. Without consent, the tenant is suspended and the spec is
/// ignored.
fn fallback_config(
    tenant: &Tenant,
    cluster: &KvCluster,
    report: &TenantReport,
    consent: &Consent,
    passwords: &Passwords,
    now: Timestamp,
) -> DesiredConfig {
    let own = &report.status;
    let (access, tokens) = match consent {
        Ok(()) => (
            resolve::effective_access(&tenant.spec, cluster),
            rotation::desired(tenant, Some(own), now),
        ),
        Err(_) => (Access::Suspended, ValidTokens::of(own)),
    };
    let mut limits = own.config.limits.clone();
    limits.access = access;
    let validated = ValidatedTenant {
        uid: own.config.uid.clone(),
        ..with_limits(tenant, cluster, limits, report.weight)
    };
    let access = match consent {
        Ok(()) => grants::resolve_with(tenant, &report.access, passwords).access,
        Err(_) => report.access.clone(),
    };
    DesiredConfig { validated, tokens, access }
}

/// Stores the desired configuration if it differs, and waits briefly until every member enforces it.
async fn store_config(
    input: &ReconcileInput<'_>,
    desired: &DesiredConfig,
    members: &ShardMembers,
    stored: Option<&TenantReport>,
) -> Result<Placement, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let (name, validated) = (names.tenant.as_str(), &desired.validated);
    // The Tenant was deleted and recreated before the old one was released.
    if let Some(TenantReport { status: stored, .. }) = stored
        && stored.config.uid != validated.uid
        && stored.state == TenantState::Active
        && stored.config.owner == validated.owner
    {
        members.release(stored, input.confirm().await?).await?;
    }
    let own = stored.filter(|stored| stored.status.config.uid == validated.uid);
    let mut over_quota = false;
    let (status, is_enforced) = match own {
        // A revision that every member has applied stays applied, because logs never move back. Status is trusted only for its own Tenant.
        Some(own) if is_up_to_date(own, desired) => {
            let applied = tenant.status.as_ref().and_then(|status| status.applied_revision);
            (own.clone(), applied == Some(own.status.revision))
        }
        _ => {
            match put_or_postpone(members, name, desired, own, input.confirm().await?).await {
                // A whole move has overtaken the write, which created an empty tenant. It gets no token, and the resync releases it.
                Ok(status) if stored.is_some_and(|stored| (stored.status.id, stored.origin) != (status.status.id, status.origin)) => {
                    shared
                        .relocated
                        .lock()
                        .entry(names.cluster.clone())
                        .or_default()
                        .insert(name.to_owned());
                    return Err(Error::Moving);
                }
                Ok(status) => {
                    over_quota = own.is_some_and(|old| falls_below_use(&old.status, &status.status));
                    tracing::info!(
                        tenant = validated.owner,
                        name,
                        revision = status.status.revision,
                        "stored the tenant configuration"
                    );
                    (status, false)
                }
                Err(Error::Member { source, .. }) if source.code() == Some(Code::TenantNameTaken) => {
                    return Ok(Placement::Rejected(TenantRejection {
                        reason: Reason::TENANT_NAME_TAKEN,
                        // The member's error names the other Tenant, which may be in another namespace.
                        message: format!("another Tenant has just taken the tenant name {name}: choose another tenantName in a new Tenant"),
                    }));
                }
                // This affects only this Tenant. Recording a failure would make the others wait for the cluster's feature level.
                Err(Error::Member { source, .. }) if source.code() == Some(Code::NotYetSupported) => {
                    return Err(Error::Pending(source.to_string()));
                }
                Err(error) if error.kind() == ErrorKind::Transient => {
                    let cause = chain(&error);
                    shared
                        .limiter
                        .record_failure(&names.cluster, CallTarget::Shard(members.shard()), &cause, Instant::now());
                    return Ok(Placement::Unavailable(cause));
                }
                Err(error) => return Err(error),
            }
        }
    };
    let lagging = match is_enforced {
        true => Vec::new(),
        false => await_enforced(shared, tenant, &names.cluster, members, status.status.revision).await,
    };
    Ok(Placement::Stored {
        status: Box::new(status),
        lagging,
        over_quota,
    })
}

/// Compares the stored and the desired configuration. Ignores the generations of both objects, because many edits do not affect the
/// members.
fn is_up_to_date(report: &TenantReport, desired: &DesiredConfig) -> bool {
    let (stored, validated, tokens) = (&report.status, &desired.validated, desired.tokens);
    let TenantConfig {
        uid,
        owner,
        generation: _,
        cluster_generation: _,
        credential_generation: _,
        previous_credential_issued_at: _,
        limits,
    } = &stored.config;
    let same = *uid == validated.uid && *owner == validated.owner && *limits == validated.limits && report.access == desired.access;
    let same = same && report.weight == validated.weight;
    stored.state == TenantState::Active && same && ValidTokens::of(stored) == tokens
}

/// Builds the configuration to store, with generations no lower than the stored ones. A recreated KvCluster restarts its generation while
/// its volumes keep the old one, and so does a Tenant after an etcd restore. Members therefore cannot reject an outdated spec, so this is
/// safe only with a confirmed input.
fn config(DesiredConfig { validated, tokens, .. }: &DesiredConfig, own: Option<&TenantStatus>) -> TenantConfig {
    TenantConfig {
        uid: validated.uid.clone(),
        owner: validated.owner.clone(),
        generation: validated.generation.max(own.map_or(0, |own| own.config.generation)),
        cluster_generation: validated.cluster_generation.max(own.map_or(0, |own| own.config.cluster_generation)),
        credential_generation: tokens.generation,
        previous_credential_issued_at: tokens.previous,
        limits: validated.limits.clone(),
    }
}

/// Stores the configuration without the parts that members of an older release or feature level do not support. The weight is postponed
/// first, then the grants. A rotation is postponed if the members accept only one token, because it would lock clients out.
async fn put_or_postpone(
    members: &ShardMembers,
    name: &str,
    desired: &DesiredConfig,
    own: Option<&TenantReport>,
    confirmation: Confirmation,
) -> Result<TenantReport, Error> {
    let mut desired = desired.clone();
    let (own_status, own_access) = (own.map(|own| &own.status), stored_access(own));
    let own_weight = own.map(|own| own.weight).unwrap_or_default();
    // Each part is postponed at most once.
    loop {
        let result = members
            .put(
                name,
                &config(&desired, own_status),
                &desired.access,
                desired.validated.weight,
                confirmation,
            )
            .await;
        let Err(Error::Member { source, .. }) = &result else {
            return result;
        };
        let rotated = own_status.filter(|own| desired.tokens.previous.is_some() && desired.tokens != ValidTokens::of(own));
        match (source.code(), rotated) {
            (Some(Code::NotYetSupported), _) if desired.access.has_passwords() && !own_access.has_passwords() => {
                desired.access = desired.access.without_passwords();
            }
            (Some(Code::NotYetSupported), _) if desired.access.has_several_claims() && !own_access.has_several_claims() => {
                desired.access.grants.retain(|grant| !grant.holder.has_several_claims());
            }
            (Some(Code::NotYetSupported), _) if desired.validated.weight != own_weight => desired.validated.weight = own_weight,
            (Some(Code::NotYetSupported), _) if desired.access != own_access => desired.access = own_access.clone(),
            (Some(Code::NotYetSupported | Code::InvalidBody), Some(own)) => desired.tokens = ValidTokens::of(own),
            _ => return result,
        }
        if let Some(own) = own.filter(|own| is_up_to_date(own, &desired)) {
            return Ok(own.clone());
        }
    }
}

/// Waits briefly for all members to apply `revision`, and returns those that have not. Does not wait for members that are down: the Tenant
/// is requeued once all have applied it.
async fn await_enforced(shared: &SharedState, tenant: &Tenant, cluster: &Key, members: &ShardMembers, revision: u64) -> Vec<String> {
    let start = Instant::now();
    let shard = &(cluster.clone(), members.shard());
    let (mut delay, max_delay) = POLL_BACKOFF;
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
        delay = doubled(delay, 1, max_delay);
    }
}

fn falls_below_use(old: &TenantStatus, new: &TenantStatus) -> bool {
    let (before, after) = (&old.config.limits, &new.config.limits);
    (after.quota_storage < before.quota_storage && new.usage.storage > after.quota_storage)
        || (after.quota_keys < before.quota_keys && new.usage.keys > after.quota_keys)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::{TenantLimits, Weight};

    use super::*;
    use crate::tenant::fixtures::{cluster, stored_tenant, stored_with_grants, tenant};

    const OPS: &str = "{name: ops, secretName: ops, admin: true}";

    #[test]
    fn a_rejected_tenant_keeps_its_limits_and_is_suspended_without_consent() {
        let mut stored = stored_with_grants(OPS);
        stored.weight = Weight::MAX;
        let tenant = tenant(
            "name: acme, uid: u1",
            "quota: {keys: 7}, weight: 2, access: ReadOnly, credentials: {minGeneration: 5}",
        );
        let denied = Err(TenantRejection {
            reason: Reason::NAMESPACE_NOT_ALLOWED,
            message: String::new(),
        });
        for (consent, access, generation, grants) in [(Ok(()), Access::ReadOnly, 5, 0), (denied, Access::Suspended, 1, 1)] {
            let desired = fallback_config(&tenant, &cluster(""), &stored, &consent, &Passwords::new(), Timestamp::UNIX_EPOCH);
            assert_eq!(
                desired.validated.limits,
                TenantLimits {
                    access,
                    ..stored_tenant().config.limits
                }
            );
            assert_eq!((desired.tokens.generation, desired.access.grants.len()), (generation, grants));
            assert_eq!(desired.validated.weight, Weight::MAX);
        }
    }

    #[test]
    fn only_a_revocation_bypasses_the_finalizer() {
        let is_revoked = |spec, own: &TenantStatus| {
            revokes(
                &tenant("name: acme, uid: u1", spec),
                &cluster(""),
                &own.clone().into(),
                &Passwords::new(),
            )
        };
        assert!(revokes(
            &tenant("name: acme, uid: u1", ""),
            &cluster(""),
            &stored_with_grants(OPS),
            &Passwords::new()
        ));
        let (mut own, second) = (stored_tenant(), "credentials: {minGeneration: 2}");
        assert!(is_revoked("access: Suspended", &own) && is_revoked(second, &own));
        assert!(!is_revoked("quota: {keys: 7}", &own));
        own.config.credential_generation = 2;
        assert!(!is_revoked(second, &own));
        own.config.previous_credential_issued_at = Some(1);
        assert!(is_revoked(second, &own), "the first token is still accepted");
    }

    #[test]
    fn only_relevant_changes_are_proposed() {
        let validated = ValidatedTenant {
            owner: "apps/acme".to_owned(),
            uid: "u1".to_owned(),
            generation: 3,
            cluster_generation: 9,
            limits: TenantLimits::default(),
            weight: Weight::DEFAULT,
        };
        let desired = DesiredConfig {
            validated,
            tokens: ValidTokens::of(&stored_tenant()),
            access: TenantAccess::default(),
        };
        let is_current = |change: &dyn Fn(&mut TenantStatus)| {
            let mut status = stored_tenant();
            change(&mut status);
            is_up_to_date(&status.into(), &desired)
        };
        assert!(is_current(&|status| status.config.generation = 2));
        // The KvCluster had four edits that affect no Tenant, or was recreated and restarted its generation.
        for cluster_generation in [5, 9, 50] {
            assert!(is_current(&|status| status.config.cluster_generation = cluster_generation));
        }
        for different in [
            &(|status: &mut TenantStatus| status.config.limits.quota_keys = 1) as &dyn Fn(&mut TenantStatus),
            &|status| status.config.previous_credential_issued_at = Some(1),
            &|status| status.config.uid = "u0".to_owned(),
            &|status| status.config.credential_generation = 0,
            &|status| status.state = TenantState::Released,
        ] {
            assert!(!is_current(different));
        }
        assert!(!is_up_to_date(&stored_with_grants(OPS), &desired));
        let mut weighted = TenantReport::from(stored_tenant());
        weighted.weight = Weight::MAX;
        assert!(!is_up_to_date(&weighted, &desired));
    }

    #[test]
    fn read_only_cluster_also_caps_a_tenant_that_is_rejected_or_lacks_its_finalizer() {
        let (tenant, stored) = (tenant("name: acme, uid: u1", ""), stored_with_grants(""));
        let cluster = cluster("maintenance: {readOnly: true}");
        let desired = fallback_config(&tenant, &cluster, &stored, &Ok(()), &Passwords::new(), Timestamp::UNIX_EPOCH);
        assert_eq!(desired.validated.limits.access, Access::ReadOnly);
        assert!(revokes(&tenant, &cluster, &stored, &Passwords::new()));
    }
}
