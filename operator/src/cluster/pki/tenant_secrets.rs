//! Determines whether the Tenants' Secrets have the values of `status.tls`, from the `tlsHash` in each Tenant's status.

use kube::ResourceExt;
use kvfleet_crds::{
    Tenant,
    conditions::{ConditionType, Reason, find},
};

use crate::{
    cluster::{observe::Observed, plan::tls::TenantSecrets},
    hash,
    runtime::caches::Caches,
};

/// Reasons for which the Tenant controller does not write a Tenant's Secret. The Tenant's owner may have caused them, and must not be able
/// to keep the cluster from requiring TLS or dropping a CA.
const UNWRITABLE: [Reason; 4] = [
    Reason::APPLY_FAILED,
    Reason::NAMESPACE_NOT_ALLOWED,
    Reason::SECRET_NOT_OWNED,
    Reason::TENANT_NAME_TAKEN,
];

pub fn state(caches: &Caches, observed: &Observed) -> TenantSecrets {
    if !caches.all_tenants_synced() {
        return TenantSecrets::Outdated("the list of Tenants".to_owned());
    }
    let tenants = caches.tenants(&observed.key());
    let expected = hash::of_tls(observed.status.tls.as_ref());
    match tenants.iter().find(|tenant| is_outdated(tenant, expected.as_deref())) {
        Some(tenant) => TenantSecrets::Outdated(format!("Tenant {}/{}", tenant.namespace().unwrap_or_default(), tenant.name_any())),
        None if tenants.is_empty() => TenantSecrets::None,
        None => TenantSecrets::Current,
    }
}

fn is_outdated(tenant: &Tenant, expected: Option<&str>) -> bool {
    let Some(status) = &tenant.status else { return false };
    let is_unwritable = [ConditionType::ACCEPTED, ConditionType::CREDENTIALS_READY]
        .into_iter()
        .filter_map(|type_| find(&status.conditions, type_))
        .any(|condition| UNWRITABLE.iter().any(|reason| reason.as_str() == condition.reason));
    let has_clients = status.credentials_secret.is_some() && tenant.metadata.deletion_timestamp.is_none();
    has_clients && !is_unwritable && status.tls_hash.as_deref() != expected
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_secret_that_can_be_written_is_awaited() {
        for (secret, hash, reason, expected) in [
            (Some("s"), Some("new"), "CredentialsWritten", false),
            (Some("s"), Some("old"), "CredentialsWritten", true),
            (Some("s"), None, "RotationPostponed", true),
            (None, None, "CredentialsPending", false),
            (Some("s"), Some("old"), "ApplyFailed", false),
            (Some("s"), Some("old"), "SecretNotOwned", false),
        ] {
            let condition = json!({"type": "CredentialsReady", "status": "", "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let status = json!({"credentialsSecret": secret, "tlsHash": hash, "conditions": [condition]});
            let tenant = serde_json::from_value(json!({"metadata": {}, "spec": {"clusterRef": {"name": "prod"}}, "status": status}));
            assert_eq!(is_outdated(&tenant.unwrap(), Some("new")), expected, "{hash:?} {reason}");
        }
    }
}
