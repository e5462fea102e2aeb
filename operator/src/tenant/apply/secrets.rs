//! Applies a Tenant's Kubernetes objects in order: the RoleBinding for Secrets in its namespace, its own Secret, and the Secrets of its
//! grants. Secrets that the spec no longer names are deleted.

use k8s_openapi::jiff::Timestamp;
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{KvCluster, conditions::Reason};
use serde_json::json;

use super::{
    grant_secrets::{self, SecretNames},
    objects::{Connection, SecretBuilder},
    owned_secret,
};
use crate::{
    error::{Error, chain},
    hash,
    runtime::{apply::controller_of, key::key},
    tenant::{
        observe::{fetch::TenantObservation, input::ReconcileInput, redis_port::RedisPort},
        plan::rotation,
        state::{CachedSecret, ReconcileState},
        status::{
            grants,
            outcome::{ApplyOutcome, CredentialsState, GrantSecrets},
        },
    },
};

/// Writes the credentials of a placed tenant, even if only an earlier generation was accepted. Writes nothing while the cluster is paused
/// or below the floor.
pub async fn apply(observed: &TenantObservation<'_>, outcome: &mut ApplyOutcome, state: &mut ReconcileState) {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    if shared.dirty_secrets.lock().remove(&key(&**tenant)) {
        state.secret = CachedSecret::Unknown;
        state.grant_secrets = None;
    }
    outcome.report.endpoint = observed.cluster.as_ref().map(|cluster| Connection::of(names, cluster).endpoint);
    match (&observed.cluster, outcome.report.stored.clone()) {
        (Some(cluster), Some(stored)) if !outcome.report.acceptance.is_deferred() => {
            Box::pin(write_all(observed, cluster, &stored, outcome, state)).await;
        }
        _ if outcome.report.credentials == CredentialsState::Written && state.secret == CachedSecret::Unknown => {
            let check = check_exists(observed.input, &mut state.secret);
            record_own(outcome, shared.bindings.with(&names.namespace, check).await);
        }
        _ => {}
    }
}

async fn write_all(
    observed: &TenantObservation<'_>,
    cluster: &KvCluster,
    stored: &TenantReport,
    outcome: &mut ApplyOutcome,
    state: &mut ReconcileState,
) {
    let input @ ReconcileInput { shared, tenant, names, .. } = observed.input;
    let wanted = grant_secrets::secret_names(tenant, names, stored);
    let (own, builder) = match secret_builder(input, cluster, stored, outcome.report.shard).await {
        Ok(builder) => {
            let write = Box::pin(write_own(input, &builder, &wanted, &mut state.secret));
            (shared.bindings.with(&names.namespace, write).await, Some(builder))
        }
        Err(error @ (Error::Pending(_) | Error::Signer(_))) => (Ok(CredentialsState::Pending(chain(&error))), None),
        Err(error) => (Err(error), None),
    };
    let is_own_written = matches!(own, Ok(CredentialsState::Written));
    record_own(outcome, own);
    if is_own_written {
        outcome.report.tls_hash = hash::of_tls(cluster.status.as_ref().and_then(|status| status.tls.as_ref()));
    }

    let mut secrets = GrantSecrets::default();
    if may_have_grant_secrets(observed) {
        let failure;
        (secrets, failure) = grant_secrets::apply(input, builder.as_ref(), &wanted, &mut state.grant_secrets).await;
        outcome.failure = outcome.failure.take().or(failure);
    }
    secrets.passwords.clone_from(&observed.passwords);
    let redis_obstacle = builder
        .as_ref()
        .filter(|builder| builder.template.redis_keys)
        .and_then(|builder| builder.redis.obstacle());
    let has_secret = |grant| matches!(secrets.states.get(grant), Some((_, CredentialsState::Written)));
    if let Some(builder) = builder
        && is_own_written
        && wanted.keys().all(has_secret)
    {
        let uid = tenant.metadata.uid.as_deref().unwrap_or_default();
        shared.context.signed_tenants.record(&names.cluster, uid, builder.signer.key_id());
    }
    let mut grants = grants::report(tenant, cluster, stored, &secrets);
    if let Some(obstacle) = redis_obstacle {
        grants.problem.get_or_insert((Reason::CREDENTIALS_PENDING, obstacle.to_owned()));
    }
    let had_token = tenant.status.as_ref().is_some_and(|status| status.credentials.is_some());
    if is_own_written && (tenant.spec.credentials.has_token() || had_token || !wanted.is_empty()) {
        outcome.report.token = Some(rotation::delivered_status(tenant, stored, &grants.statuses, Timestamp::now()));
    }
    outcome.report.grants = Some(grants);
}

fn record_own(outcome: &mut ApplyOutcome, result: Result<CredentialsState, Error>) {
    outcome.report.credentials = match result {
        Ok(credentials) => credentials,
        Err(error) => CredentialsState::Failed(chain(outcome.failure.insert(error))),
    };
}

/// Returns false for a Tenant that shows no sign of grants, so that its reconcile lists no Secrets.
fn may_have_grant_secrets(observed: &TenantObservation<'_>) -> bool {
    let tenant = &observed.input.tenant;
    let in_status = tenant.status.as_ref().is_some_and(|status| !status.grants.is_empty());
    let was_stored = observed.lookup.report_for(tenant).is_some_and(|own| !own.access.grants.is_empty());
    !tenant.spec.grants.is_empty() || in_status || was_stored
}

/// Checks that the Secret still exists when no token can be issued, so that status does not report a deleted Secret.
async fn check_exists(input: &ReconcileInput<'_>, cached: &mut CachedSecret) -> Result<CredentialsState, Error> {
    let name = &input.names.secret;
    if owned_secret::find(&input.shared.context, &input.tenant, name).await?.is_none() {
        let message = format!("the Secret {name} was deleted: it is recreated once the Tenant is accepted");
        return Ok(CredentialsState::Pending(message));
    }
    *cached = CachedSecret::Exists;
    Ok(CredentialsState::Written)
}

/// Fails with [`Error::Pending`] while the cluster has no id or no signing key.
async fn secret_builder<'a>(
    input: &'a ReconcileInput<'_>,
    cluster: &'a KvCluster,
    stored: &'a TenantReport,
    shard: u32,
) -> Result<SecretBuilder<'a>, Error> {
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    Ok(SecretBuilder {
        names: &input.names,
        owner: controller_of(&*input.tenant)?,
        connection: Connection::of(&input.names, cluster),
        cluster_id: cluster_id.ok_or_else(|| Error::Pending("the cluster has no id yet".to_owned()))?,
        stored,
        shard,
        signer: input.shared.signers.get(cluster).await?,
        redis: RedisPort::of(cluster),
        template: input.tenant.spec.credentials.secret_template.clone(),
    })
}

async fn write_own(
    input: &ReconcileInput<'_>,
    builder: &SecretBuilder<'_>,
    grant_secrets: &SecretNames,
    cached: &mut CachedSecret,
) -> Result<CredentialsState, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let desired = if tenant.spec.credentials.has_token() {
        builder.own()
    } else {
        builder.own_without_token()
    };
    let desired_hash = CachedSecret::Hash(crate::hash::short(json!(desired).to_string().as_bytes()));
    if *cached == desired_hash {
        return Ok(CredentialsState::Written);
    }
    *cached = CachedSecret::Unknown;
    let written = owned_secret::write(input, desired, "credentials.secretName").await?;
    if written != CredentialsState::Written {
        return Ok(written);
    }
    // Status still holds the Secret name of an earlier spec.
    let previous = tenant.status.as_ref().and_then(|status| status.credentials_secret.as_ref());
    let is_obsolete = |previous: &&String| **previous != names.secret && grant_secrets.values().all(|name| name != *previous);
    if let Some(previous) = previous.filter(is_obsolete) {
        input.confirm().await?;
        owned_secret::remove(&shared.context, tenant, previous).await?;
    }
    *cached = desired_hash;
    Ok(CredentialsState::Written)
}

/// Deletes all Secrets of a deleted Tenant.
pub async fn remove(observed: &TenantObservation<'_>) -> Result<(), Error> {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    let work = async {
        owned_secret::remove(&shared.context, tenant, &names.secret).await?;
        if may_have_grant_secrets(observed) {
            grant_secrets::remove_unless(observed.input, |_, _| false).await?;
        }
        Ok(())
    };
    shared.bindings.with(&names.namespace, Box::pin(work)).await
}
