//! Builds the Secrets with a tenant's credentials: its own, and one for each grant with a `secretName`.

use std::sync::Arc;

use k8s_openapi::{
    ByteString,
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::ResourceExt;
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    KvCluster,
    cluster::TlsMode,
    names::{ANNOTATION_GRANT, LABEL_CLUSTER, LABEL_GRANT_OF, LABEL_MANAGED_BY, MANAGER, PORT_REDIS, tenant_endpoint},
    tenant::SecretTemplate,
};
use kvfleet_identity::Signer;

use crate::tenant::names::TenantNames;
use crate::tenant::observe::redis_port::RedisPort;

/// The inputs that all Secrets of a Tenant share.
pub struct SecretBuilder<'a> {
    pub names: &'a TenantNames,
    pub owner: OwnerReference,
    pub connection: Connection,
    /// The tokens' `iss` claim.
    pub cluster_id: &'a str,
    /// The tenant as stored by the members.
    pub stored: &'a TenantReport,
    /// The shard that holds the tenant. Tokens name it, unless the tenant has moved.
    pub shard: u32,
    pub signer: Arc<Signer>,
    pub redis: RedisPort,
    pub template: SecretTemplate,
}

impl SecretBuilder<'_> {
    /// Builds the Tenant's own Secret. It has no token if the members accept none.
    pub fn own(&self) -> Secret {
        let claims = self.stored.own_claims(self.cluster_id, self.shard);
        self.build(&self.names.secret, claims.map(|claims| self.signer.sign(&claims)))
    }

    /// Builds the Tenant's own Secret without a token.
    pub fn own_without_token(&self) -> Secret {
        self.build(&self.names.secret, None)
    }

    /// Builds the Secret `name` for a grant. Returns `None` unless the members store a grant with a token under that name.
    pub fn grant(&self, grant: &str, name: &str) -> Option<Secret> {
        let claims = self.stored.grant_claims(self.cluster_id, self.shard, grant)?;
        let mut secret = self.build(name, Some(self.signer.sign(&claims)));
        secret.labels_mut().insert(LABEL_GRANT_OF.to_owned(), self.owner.uid.clone());
        secret.annotations_mut().insert(ANNOTATION_GRANT.to_owned(), grant.to_owned());
        Some(secret)
    }

    fn build(&self, name: &str, token: Option<String>) -> Secret {
        let is_published = self.redis == RedisPort::Published;
        let redis = if is_published { self.connection.redis_address() } else { None };
        // A token has no character that a URL must encode.
        let redis_url = |((scheme, host), token)| format!("{scheme}://default:{token}@{host}:{PORT_REDIS}");
        let host = if self.template.redis_keys {
            redis.map(|(_, host)| host)
        } else {
            None
        };
        let password = host.and(token.as_ref());
        let entries = [
            ("tenant", Some(self.stored.name.clone())),
            ("endpoint", Some(self.connection.endpoint.clone())),
            ("tlsEndpoint", self.connection.tls_endpoint.clone()),
            ("externalEndpoint", self.connection.external_endpoint.clone()),
            ("ca.crt", self.connection.ca_bundle.clone()),
            ("redisUrl", redis.zip(token.as_ref()).map(redis_url)),
            ("host", host.map(|host| host.trim_matches(['[', ']']).to_owned())),
            ("port", host.map(|_| PORT_REDIS.to_string())),
            ("username", password.map(|_| "default".to_owned())),
            ("password", password.cloned()),
            ("token", token),
        ];
        let entry = |(key, value): (&str, Option<String>)| Some((key.to_owned(), ByteString(value?.into_bytes())));
        let label = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let labels = [label(LABEL_MANAGED_BY, MANAGER), label(LABEL_CLUSTER, &self.names.cluster.1)];
        Secret {
            metadata: ObjectMeta {
                name: Some(name.to_owned()),
                namespace: Some(self.names.namespace.clone()),
                labels: Some(self.template.labels.clone().into_iter().chain(labels).collect()),
                // An empty map would change the applied hash of every existing Secret.
                annotations: Some(self.template.annotations.clone()).filter(|annotations| !annotations.is_empty()),
                owner_references: Some(vec![self.owner.clone()]),
                ..ObjectMeta::default()
            },
            type_: Some("Opaque".to_owned()),
            data: Some(entries.into_iter().filter_map(entry).collect()),
            ..Secret::default()
        }
    }
}

/// The values that a client needs to reach a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    /// Uses https only if the cluster requires TLS.
    pub endpoint: String,
    pub tls_endpoint: Option<String>,
    pub external_endpoint: Option<String>,
    /// Absent without TLS, and if the certificate's Secret has no CA.
    pub ca_bundle: Option<String>,
}

impl Connection {
    /// Derives the values from `status.tls` and `service.externalUrl` of the KvCluster.
    pub fn of(names: &TenantNames, cluster: &KvCluster) -> Self {
        let tls = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
        let tls = tls.filter(|tls| tls.mode != TlsMode::Off);
        let tls_endpoint = tls.and_then(|tls| Some(tenant_endpoint(tls.endpoint.as_ref()?, &names.tenant)));
        let is_required = tls.is_some_and(|tls| tls.mode == TlsMode::Required);
        let external_url = cluster.spec.service.external_url.as_ref();
        Connection {
            endpoint: match &tls_endpoint {
                Some(endpoint) if is_required => endpoint.clone(),
                _ => names.endpoint.clone(),
            },
            tls_endpoint,
            external_endpoint: external_url.map(|url| tenant_endpoint(url.trim_end_matches('/'), &names.tenant)),
            ca_bundle: tls.and_then(|tls| tls.ca_bundle.clone()),
        }
    }

    /// Returns the scheme and the host of the Redis port: the host of `endpoint`, with TLS if that has it.
    fn redis_address(&self) -> Option<(&str, &str)> {
        let (scheme, address) = self.endpoint.split_once("://")?;
        let (host, _) = address.rsplit_once(':')?;
        let scheme = if scheme == "https" { "rediss" } else { "redis" };
        Some((scheme, host))
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::access::GrantClaims;

    use super::*;
    use crate::tenant::fixtures;

    /// The key of RFC 8037, appendix A.
    const KEY: &str =
        "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g\n-----END PRIVATE KEY-----\n";

    fn names() -> TenantNames {
        TenantNames::of(&fixtures::tenant("name: acme", "tenantName: shop"), None)
    }

    fn stored() -> TenantReport {
        let mut stored =
            fixtures::stored_with_grants("{name: ops, secretName: ops, admin: true}, {name: web, serviceAccount: web, admin: true}");
        stored.name = "shop".to_owned();
        stored.id = 7;
        stored.credential_issued_at = 1_790_000_000;
        stored
    }

    fn builder<'a>(names: &'a TenantNames, stored: &'a TenantReport, cluster: &KvCluster) -> SecretBuilder<'a> {
        SecretBuilder {
            names,
            owner: OwnerReference {
                api_version: "kvfleet.dev/v1alpha1".to_owned(),
                kind: "Tenant".to_owned(),
                name: "acme".to_owned(),
                uid: "u1".to_owned(),
                controller: Some(true),
                block_owner_deletion: Some(true),
            },
            connection: Connection::of(names, cluster),
            cluster_id: "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11",
            stored,
            shard: 0,
            signer: Arc::new(Signer::from_pem(KEY).unwrap()),
            redis: RedisPort::of(cluster),
            template: SecretTemplate::default(),
        }
    }

    fn entry(secret: &Secret, key: &str) -> Option<String> {
        Some(String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).unwrap())
    }

    #[test]
    fn secret_has_credentials_and_no_private_key() {
        let secret = builder(&names(), &stored(), &fixtures::cluster("")).own();
        insta::assert_yaml_snapshot!(secret);
    }

    #[test]
    fn grant_token_names_its_grant_and_has_no_scope() {
        let names = names();
        let stored = stored();
        let builder = builder(&names, &stored, &fixtures::cluster(""));
        let token = entry(&builder.grant("ops", "keys").unwrap(), "token").unwrap();
        let claims: GrantClaims = builder.signer.key_set().verify(&token).unwrap();
        assert_eq!((claims.grant.as_str(), claims.rev, claims.claims.scope.as_str()), ("ops", 815, ""));
        assert_eq!((builder.grant("web", "keys"), builder.grant("removed", "keys")), (None, None));
    }

    #[test]
    fn revoked_own_token_is_left_out() {
        let names = names();
        let mut stored = stored();
        stored.access.own_token = false;
        let secret = builder(&names, &stored, &fixtures::cluster("")).own();
        assert_eq!(Vec::from_iter(secret.data.unwrap().into_keys()), ["endpoint", "tenant"]);
    }

    #[test]
    fn every_secret_follows_the_tls_mode() {
        let names = names();
        let stored = stored();
        let [http, https] = ["http", "https"].map(|scheme| format!("{scheme}://prod.apps.svc:8080/api/v1/tenants/shop"));
        let http = Some(http.as_str());
        let https = Some(https.as_str());
        for (mode, bundle, expected) in [
            (TlsMode::Off, Some("pem"), [http, None, None]),
            (TlsMode::Optional, Some("pem"), [http, https, Some("pem")]),
            (TlsMode::Required, Some("pem"), [https, https, Some("pem")]),
            (TlsMode::Required, None, [https, https, None]),
        ] {
            let mut cluster = fixtures::cluster("");
            let tls = serde_json::json!({ "mode": mode, "caBundle": bundle, "endpoint": "https://prod.apps.svc:8080" });
            cluster.status.get_or_insert_default().tls = serde_json::from_value(tls).unwrap();
            let builder = builder(&names, &stored, &cluster);
            for secret in [builder.own(), builder.own_without_token(), builder.grant("ops", "keys").unwrap()] {
                let actual = ["endpoint", "tlsEndpoint", "ca.crt"].map(|key| entry(&secret, key));
                assert_eq!(actual.each_ref().map(Option::as_deref), expected, "{mode:?}");
            }
        }
    }

    #[test]
    fn redis_url_has_the_token_of_its_secret_and_follows_the_tls_mode() {
        let names = names();
        let stored = stored();
        for (mode, scheme, host) in [
            (TlsMode::Off, "redis", "prod.apps.svc"),
            (TlsMode::Optional, "redis", "prod.apps.svc"),
            (TlsMode::Required, "rediss", "kv.example.org"),
        ] {
            let mut cluster = fixtures::cluster("redis: {enabled: true}");
            let tls = serde_json::json!({ "mode": mode, "endpoint": "https://kv.example.org:8080" });
            cluster.status.get_or_insert_default().tls = serde_json::from_value(tls).unwrap();
            let builder = builder(&names, &stored, &cluster);
            for secret in [builder.own(), builder.own_without_token(), builder.grant("ops", "keys").unwrap()] {
                let expected = entry(&secret, "token").map(|token| format!("{scheme}://default:{token}@{host}:6379"));
                assert_eq!(entry(&secret, "redisUrl"), expected, "{mode:?}");
            }
        }
    }
}
