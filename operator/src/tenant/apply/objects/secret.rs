//! Builds the Secret with a tenant's credentials.

use std::collections::BTreeMap;

use k8s_openapi::{
    ByteString,
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kvfleet_api::{tenant::TenantStatus, token::Claims};
use kvfleet_crds::names::{LABEL_CLUSTER, LABEL_MANAGED_BY, MANAGER};
use kvfleet_identity::Signer;

#[derive(Debug)]
pub struct SecretInput<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    pub owner: OwnerReference,
    pub cluster: &'a str,
    /// The token's `iss` claim.
    pub cluster_id: &'a str,
    pub endpoint: &'a str,
    /// The tenant as stored by the members.
    pub stored: &'a TenantStatus,
    /// The shard that holds the tenant. Members route requests by it.
    pub shard: u32,
}

/// Returns the claims of the tenant's current token.
pub fn claims(cluster_id: &str, stored: &TenantStatus, shard: u32) -> Claims {
    Claims {
        iss: cluster_id.to_owned(),
        sub: stored.name.clone(),
        tid: stored.id,
        scope: "read write".to_owned(),
        r#gen: stored.config.credential_generation,
        iat: stored.credential_issued_at,
        exp: None,
        shard,
    }
}

/// Builds the Secret that applications mount: the tenant's name, endpoint and token.
pub fn secret(input: SecretInput<'_>, signer: &Signer) -> Secret {
    let SecretInput {
        name,
        namespace,
        owner,
        cluster,
        cluster_id,
        endpoint,
        stored,
        shard,
    } = input;
    let token = signer.sign(&claims(cluster_id, stored, shard));
    let entry = |key: &str, value: &str| (key.to_owned(), ByteString(value.as_bytes().to_vec()));
    let label = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(namespace.to_owned()),
            labels: Some(BTreeMap::from([label(LABEL_MANAGED_BY, MANAGER), label(LABEL_CLUSTER, cluster)])),
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        },
        type_: Some("Opaque".to_owned()),
        data: Some(BTreeMap::from([
            entry("tenant", &stored.name),
            entry("endpoint", endpoint),
            entry("token", &token),
        ])),
        ..Secret::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures;

    /// The key of RFC 8037, appendix A.
    const KEY: &str =
        "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g\n-----END PRIVATE KEY-----\n";

    #[test]
    fn secret_has_credentials_and_no_private_key() {
        let stored = TenantStatus {
            name: "shop".to_owned(),
            id: 7,
            credential_issued_at: 1_790_000_000,
            ..fixtures::stored_tenant()
        };
        let owner = OwnerReference {
            api_version: "kvfleet.dev/v1alpha1".to_owned(),
            kind: "Tenant".to_owned(),
            name: "acme".to_owned(),
            uid: "u1".to_owned(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        };
        let secret = secret(
            SecretInput {
                name: "acme-kv-credentials",
                namespace: "apps",
                owner,
                cluster: "prod",
                cluster_id: "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11",
                endpoint: "http://prod.apps.svc:8080/api/v1/tenants/shop",
                shard: 0,
                stored: &stored,
            },
            &Signer::from_pem(KEY).unwrap(),
        );
        insta::assert_yaml_snapshot!(secret);
    }
}
