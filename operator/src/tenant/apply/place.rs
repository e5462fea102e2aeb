//! The tenant's place in the log: there, as validated, and in force.
//!
//! In: what was fetched, and whether the cluster takes the tenant. Out: an [`Outcome`]. What is stored already is not proposed again, so a
//! quiet Tenant costs the log nothing. Absent: limits and ceilings, which are decided.

use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use kube::runtime::reflector::ObjectRef;
use kvfleet_api::{
    Code,
    tenant::{Access, TenantConfig, TenantState, TenantStatus},
};
use kvfleet_crds::{KvCluster, Tenant, conditions::Reason};

use super::{
    rotation::{self, Tokens},
    route, unsupported,
};
use crate::{
    error::{Error, Kind, chain},
    runtime::{key::Key, turns::Asked},
    tenant::{
        cleanup::finalizer,
        observe::{
            basis::{Basis, Confirmed},
            consent::Consent,
            fetch::{Fetched, Group},
            members::Members,
        },
        shared::Shared,
        status::outcome::{Acceptance, Outcome, Progress},
        validate::{Validated, rejection::Rejection, resolve, with_limits},
    },
};

/// How long a reconciliation waits for every member before it says that some are behind. An edit is in force after some milliseconds.
const PATIENCE: Duration = Duration::from_secs(1);
/// The first and the longest pause between two looks.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(100));

/// How often a configuration is offered again to members that cannot store it yet: no watch reports their upgrade.
const UPGRADE_POLL: Duration = Duration::from_secs(15);

/// What the log is to hold.
struct Wanted {
    validated: Validated,
    tokens: Tokens,
}

enum Placement {
    /// The log has the configuration.
    Placed {
        /// As stored.
        status: Box<TenantStatus>,
        /// Members that do not enforce it yet.
        behind: Vec<String>,
        /// Whether the storage or the keys in use are above a quota that was just lowered.
        over_quota: bool,
    },
    /// The log has given the name to another Tenant.
    Refused(Rejection),
    /// The members could not settle it now, and why.
    Unsettled(String),
}

/// Step 3: brings the tenant to its place. None: its cluster has no turn for it now, so nothing was looked at, and nothing is told.
pub async fn place(fetched: &Fetched<'_>, verdict: Result<Validated, Rejection>) -> Option<Outcome> {
    let Basis { shared, tenant, names, .. } = fetched.basis;
    let found = |acceptance, placed| {
        let mut outcome = Outcome::new(acceptance, placed, tenant, names);
        outcome.report.shard = fetched.group.shard().unwrap_or_default();
        Some(outcome)
    };
    // The finalizer is there before the data can be.
    if let Err(error) = finalizer::follow(&shared.context.client, tenant).await {
        // The Tenant's owner can make that write fail, and must not escape a suspension by it.
        if let (Some(cluster), Err(rejection)) = (&fetched.cluster, &fetched.consent) {
            Box::pin(reject(fetched, cluster, rejection.clone())).await?;
        } else if let (Some(cluster), Group::Reached { members, .. }) = (&fetched.cluster, &fetched.group)
            && let Some(own) = fetched.group.stored_for(tenant)
            && may_write(cluster)
            && revokes(tenant, own)
        {
            let wanted = kept(tenant, cluster, own, &fetched.consent, Timestamp::now());
            if let Err(error) = Box::pin(settle(fetched.basis, &wanted, members, Some(own))).await {
                return Some(Outcome::stopped(error, tenant, names));
            }
        }
        return Some(Outcome::stopped(error, tenant, names));
    }
    let is_paused = |cluster: &KvCluster| cluster.spec.maintenance.paused && cluster.metadata.deletion_timestamp.is_none();
    let (cluster, mut validated) = match (&fetched.cluster, verdict) {
        (Some(cluster), _) if is_paused(cluster) && fetched.consent.is_ok() => {
            return found(Acceptance::Paused, fetched.group.stored_for(tenant).cloned().map(Box::new));
        }
        (Some(cluster), Ok(validated)) => (cluster, validated),
        (None, Ok(_)) => return found(Acceptance::Unknown("there is no cluster".to_owned()), None),
        (None, Err(rejection)) => return found(Acceptance::Rejected(rejection), None),
        (Some(cluster), Err(rejection)) => return Box::pin(reject(fetched, cluster, rejection)).await,
    };
    let (members, stored) = match &fetched.group {
        Group::Unavailable(_) if cluster.spec.maintenance.hibernated => return found(Acceptance::Hibernated, None),
        Group::Unavailable(why) | Group::Unreachable { why, .. } => return found(Acceptance::Unknown(why.clone()), None),
        Group::Busy { .. } => return None,
        Group::Reached { members, stored, .. } => (members, stored.as_deref()),
    };
    let members = &match stored {
        Some(_) => members.clone(),
        None => match route::assign(fetched.basis, cluster).await {
            Ok(members) => members,
            Err(error) => return Some(Outcome::stopped(error, tenant, names)),
        },
    };
    // Another uid would make the members refuse an inherited token.
    if let Some(own) = fetched.group.stored_for(tenant) {
        validated.uid.clone_from(&own.config.uid);
    }
    let tokens = rotation::wanted(tenant, stored, Timestamp::now());
    let rate_limit = validated.limits.rate_limit;
    let wanted = Wanted { validated, tokens };
    match settle(fetched.basis, &wanted, members, stored).await {
        Err(error) => match unsupported::rejection(&error, &wanted.validated.limits) {
            Some(rejection) => {
                let mut outcome = Box::pin(reject(fetched, cluster, rejection)).await?;
                outcome.report.again.get_or_insert(UPGRADE_POLL);
                Some(outcome)
            }
            None => Some(Outcome::stopped(error, tenant, names)),
        },
        Ok(Placement::Refused(rejection)) => found(Acceptance::Rejected(rejection), None),
        Ok(Placement::Unsettled(why)) => found(Acceptance::Unknown(why), None),
        Ok(Placement::Placed {
            status,
            behind,
            over_quota,
        }) => {
            let is_rotation_postponed = Tokens::of(&status) != tokens;
            // A group of 0.2.0 stores the default rate limit only from the feature level on that enforces it.
            let again = (status.config.limits.rate_limit != rate_limit).then_some(UPGRADE_POLL);
            let mut outcome = Outcome::new(Acceptance::Accepted, Some(status), tenant, names);
            outcome.report.again = again;
            outcome.is_rotation_postponed = is_rotation_postponed;
            outcome.report.shard = members.shard();
            outcome.over_quota = over_quota;
            outcome.report.progress = match behind.is_empty() {
                true => Progress::InForce,
                false => Progress::Behind(behind),
            };
            Some(outcome)
        }
    }
}

fn may_write(cluster: &KvCluster) -> bool {
    !cluster.spec.maintenance.paused && cluster.metadata.deletion_timestamp.is_none()
}

/// Whether the spec takes away access or a token that the log still grants. Stopping a leak does not wait for the finalizer.
fn revokes(tenant: &Tenant, own: &TenantStatus) -> bool {
    let tokens = Tokens::of(own);
    let oldest = tokens.generation.saturating_sub(u64::from(tokens.previous.is_some()));
    let narrows = matches!(
        (own.config.limits.access, resolve::access(&tenant.spec)),
        (Access::ReadWrite, Access::ReadOnly | Access::Suspended) | (Access::ReadOnly, Access::Suspended)
    );
    own.state == TenantState::Active && (narrows || tenant.spec.credentials.min_generation.is_some_and(|least| oldest < least))
}

/// A Tenant that is rejected, and may have been accepted before.
async fn reject(fetched: &Fetched<'_>, cluster: &KvCluster, mut rejection: Rejection) -> Option<Outcome> {
    let Basis { tenant, names, .. } = fetched.basis;
    let own = fetched.group.stored_for(tenant);
    let (mut placed, mut is_in_force, mut is_rotation_postponed, mut again) = (own.cloned().map(Box::new), false, false, None);
    match (&fetched.group, own) {
        (Group::Busy { .. }, _) => return None,
        (Group::Reached { members, .. }, Some(own)) if may_write(cluster) => {
            let wanted = kept(tenant, cluster, own, &fetched.consent, Timestamp::now());
            match settle(fetched.basis, &wanted, members, Some(own)).await {
                Ok(Placement::Placed { status, behind, .. }) => {
                    (is_in_force, is_rotation_postponed) = (behind.is_empty(), Tokens::of(&status) != wanted.tokens);
                    placed = Some(status);
                }
                Ok(Placement::Refused(_) | Placement::Unsettled(_)) => again = Some(PATIENCE),
                Err(error) => return Some(Outcome::stopped(error, tenant, names)),
            }
        }
        _ => {}
    }
    if fetched.consent.is_err() {
        // It gets no figures and no new Secret.
        placed = None;
        rejection.message.push_str(match is_in_force {
            true => "; the tenant is suspended, and its data is kept",
            false => "; its data is kept, and not every member has confirmed its suspension",
        });
    }
    let mut outcome = Outcome::new(Acceptance::Rejected(rejection), placed, tenant, names);
    outcome.report.shard = fetched.group.shard().unwrap_or_default();
    (outcome.report.again, outcome.is_rotation_postponed) = (again, is_rotation_postponed);
    Some(outcome)
}

/// The limits that were accepted last stay in force. Access and credentials have no ceiling and follow the spec, so that a leak can always
/// be stopped. Without consent nothing follows the spec.
fn kept(tenant: &Tenant, cluster: &KvCluster, own: &TenantStatus, consent: &Consent, now: Timestamp) -> Wanted {
    let (access, tokens) = match consent {
        Ok(()) => (resolve::access(&tenant.spec), rotation::wanted(tenant, Some(own), now)),
        Err(_) => (Access::Suspended, Tokens::of(own)),
    };
    let mut limits = own.config.limits.clone();
    limits.access = access;
    let validated = Validated {
        uid: own.config.uid.clone(),
        ..with_limits(tenant, cluster, limits)
    };
    Wanted { validated, tokens }
}

/// Has the log hold what is wanted, and waits a moment until every member enforces it.
async fn settle(basis: &Basis<'_>, wanted: &Wanted, members: &Members, stored: Option<&TenantStatus>) -> Result<Placement, Error> {
    let Basis { shared, tenant, names, .. } = basis;
    let (name, validated) = (names.tenant.as_str(), &wanted.validated);
    // A Tenant of the same namespace and name was deleted and made again before the old one was released.
    if let Some(stored) = stored
        && stored.config.uid != validated.uid
        && stored.state == TenantState::Active
        && stored.config.owner == validated.owner
    {
        members.release(stored, basis.confirm().await?).await?;
    }
    let own = stored.filter(|stored| stored.config.uid == validated.uid);
    let mut over_quota = false;
    let (status, in_force) = match own {
        // What was in force everywhere stays so: members go down, but their logs do not go back. Status is believed for its own Tenant
        // alone.
        Some(own) if is_as_wanted(own, validated, wanted.tokens) => {
            let applied = tenant.status.as_ref().and_then(|status| status.applied_revision);
            (own.clone(), applied == Some(own.revision))
        }
        _ => {
            match put_or_postpone(members, name, wanted, own, basis.confirm().await?).await {
                Ok(status) => {
                    over_quota = own.is_some_and(|old| falls_below_use(old, &status));
                    tracing::info!(tenant = validated.owner, name, revision = status.revision, "placed");
                    (status, false)
                }
                Err(Error::Member { source, .. }) if source.code() == Some(Code::TenantNameTaken) => {
                    return Ok(Placement::Refused(Rejection {
                        reason: Reason::TENANT_NAME_TAKEN,
                        // The member's own words name the other Tenant, which may be of another namespace.
                        message: format!("another Tenant has just taken the tenant name {name}: choose another tenantName in a new Tenant"),
                    }));
                }
                // Of this Tenant alone: the others must not wait for the level of the cluster.
                Err(Error::Member { source, .. }) if source.code() == Some(Code::NotYetSupported) => {
                    return Err(Error::Waits(source.to_string()));
                }
                Err(error) if error.kind() == Kind::Transient => {
                    let why = chain(&error);
                    shared
                        .turns
                        .asked_in_vain(&names.cluster, Asked::Shard(members.shard()), &why, Instant::now());
                    return Ok(Placement::Unsettled(why));
                }
                Err(error) => return Err(error),
            }
        }
    };
    let behind = match in_force {
        true => Vec::new(),
        false => behind(shared, tenant, &names.cluster, members, status.revision).await,
    };
    Ok(Placement::Placed {
        status: Box::new(status),
        behind,
        over_quota,
    })
}

/// Whether the log has what is wanted. The generations of both objects do not count: many edits concern no member.
fn is_as_wanted(stored: &TenantStatus, validated: &Validated, tokens: Tokens) -> bool {
    let TenantConfig {
        uid,
        owner,
        generation: _,
        cluster_generation: _,
        credential_generation: _,
        previous_credential_issued_at: _,
        limits,
    } = &stored.config;
    let same = *uid == validated.uid && *owner == validated.owner && *limits == validated.limits;
    stored.state == TenantState::Active && same && Tokens::of(stored) == tokens
}

/// The configuration to be stored. A KvCluster that was deleted and made again counts its generations from the beginning, while its volumes
/// remember the old ones: then what is stored counts. The same holds for a Tenant after a restore of etcd.
/// Members therefore cannot refuse an old spec: this is safe only on a confirmed basis.
fn config(Wanted { validated, tokens }: &Wanted, own: Option<&TenantStatus>) -> TenantConfig {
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

/// Members of an older program or feature level accept one token only. A rotation would lock programs out, so it waits; the limits do not.
async fn put_or_postpone(
    members: &Members,
    name: &str,
    wanted: &Wanted,
    own: Option<&TenantStatus>,
    confirmed: Confirmed,
) -> Result<TenantStatus, Error> {
    let mut config = config(wanted, own);
    let answer = members.put(name, &config, confirmed).await;
    let is_unknown =
        matches!(&answer, Err(Error::Member { source, .. }) if matches!(source.code(), Some(Code::NotYetSupported | Code::InvalidBody)));
    let Some(own) = own.filter(|_| is_unknown && config.previous_credential_issued_at.is_some()) else {
        return answer;
    };
    let tokens = Tokens::of(own);
    if is_as_wanted(own, &wanted.validated, tokens) {
        return Ok(own.clone());
    }
    (config.credential_generation, config.previous_credential_issued_at) = (tokens.generation, tokens.previous);
    members.put(name, &config, confirmed).await
}

/// Who does not enforce the stored configuration yet. Those that are down are not waited for: the Tenant is looked at again when all have
/// it.
async fn behind(shared: &Shared, tenant: &Tenant, cluster: &Key, members: &Members, revision: u64) -> Vec<String> {
    let begun = Instant::now();
    let shard = &(cluster.clone(), members.shard());
    let (mut pause, longest) = PAUSE;
    loop {
        let standing = shared.standings.get(shard, revision, Instant::now(), || members.reports()).await;
        let behind = standing.behind(revision);
        if behind.is_empty() {
            return behind;
        }
        if !standing.is_whole() || begun.elapsed() >= PATIENCE {
            shared.awaited.add(shard, ObjectRef::from_obj(tenant), revision);
            return behind;
        }
        // Members tell no one when they apply: looking is the only way.
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(longest);
    }
}

fn falls_below_use(old: &TenantStatus, new: &TenantStatus) -> bool {
    let (was, is) = (&old.config.limits, &new.config.limits);
    (is.quota_storage < was.quota_storage && new.usage.storage > is.quota_storage)
        || (is.quota_keys < was.quota_keys && new.usage.keys > is.quota_keys)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::TenantLimits;

    use super::*;
    use crate::tenant::fixtures::{placed, tenant};

    #[test]
    fn a_rejected_tenant_keeps_its_limits_and_is_suspended_without_consent() {
        let cluster: KvCluster = serde_yaml::from_str("{metadata: {name: prod}, spec: {storage: {size: 1Gi}}}").unwrap();
        let tenant = tenant(
            "name: acme, uid: u1",
            "quota: {keys: 7}, access: ReadOnly, credentials: {minGeneration: 5}",
        );
        let refused = Err(Rejection {
            reason: Reason::NAMESPACE_NOT_ALLOWED,
            message: String::new(),
        });
        for (consent, access, generation) in [(Ok(()), Access::ReadOnly, 5), (refused, Access::Suspended, 1)] {
            let Wanted { validated, tokens } = kept(&tenant, &cluster, &placed(), &consent, Timestamp::UNIX_EPOCH);
            assert_eq!(
                validated.limits,
                TenantLimits {
                    access,
                    ..placed().config.limits
                }
            );
            assert_eq!(tokens.generation, generation);
        }
    }

    #[test]
    fn only_a_revocation_goes_ahead_of_the_finalizer() {
        let goes = |spec, own: &TenantStatus| revokes(&tenant("name: acme, uid: u1", spec), own);
        let (mut own, second) = (placed(), "credentials: {minGeneration: 2}");
        assert!(goes("access: Suspended", &own) && goes(second, &own));
        assert!(!goes("quota: {keys: 7}", &own));
        own.config.credential_generation = 2;
        assert!(!goes(second, &own));
        own.config.previous_credential_issued_at = Some(1);
        assert!(goes(second, &own), "the first token is still accepted");
    }

    #[test]
    fn only_what_concerns_the_tenant_is_put_again() {
        let validated = Validated {
            owner: "apps/acme".to_owned(),
            uid: "u1".to_owned(),
            generation: 3,
            cluster_generation: 9,
            limits: TenantLimits::default(),
        };
        let stored = |change: &dyn Fn(&mut TenantStatus)| {
            let mut status = placed();
            change(&mut status);
            status
        };
        let tokens = Tokens::of(&placed());
        assert!(is_as_wanted(&stored(&|status| status.config.generation = 2), &validated, tokens));
        // The KvCluster was edited four times since, in what concerns no Tenant; or was made again and counts from one.
        for cluster_generation in [5, 9, 50] {
            assert!(is_as_wanted(
                &stored(&|status| status.config.cluster_generation = cluster_generation),
                &validated,
                tokens
            ));
        }
        for different in [
            &(|status: &mut TenantStatus| status.config.limits.quota_keys = 1) as &dyn Fn(&mut TenantStatus),
            &|status| status.config.previous_credential_issued_at = Some(1),
            &|status| status.config.uid = "u0".to_owned(),
            &|status| status.config.credential_generation = 0,
            &|status| status.state = TenantState::Released,
        ] {
            assert!(!is_as_wanted(&stored(different), &validated, tokens));
        }
    }
}
