//! `spec.tenancy.naming`: how a Tenant gets its name in URLs, in the log and in backups.
//!
//! With `Namespaced`, a name has one of three forms. The last run of several hyphens tells them apart, so two forms never collide:
//!
//! | form | last run | example |
//! |---|---|---|
//! | plain, only in the cluster's namespace | none | `cache` |
//! | qualified | `--` | `shop--cache` |
//! | hashed, if the name has `--` or the qualified form is too long | `---` | `shop--a--b---` and 32 hexadecimal digits |

use kube::ResourceExt;
use ring::digest::{SHA256, digest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Tenant;

/// The length of a DNS label.
const MAX_NAME_LENGTH: usize = 63;
/// Bytes of the hash of the namespace. They must resist a search for a collision, because they keep other teams out.
const NAMESPACE_HASH_BYTES: usize = 10;
/// Bytes of the hash of the name. They only separate the Tenants of one namespace.
const NAME_HASH_BYTES: usize = 6;
const READABLE_LENGTH: usize = MAX_NAME_LENGTH - "---".len() - 2 * (NAMESPACE_HASH_BYTES + NAME_HASH_BYTES);

/// The scheme of tenant names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Naming {
    /// All namespaces share one set of names.
    #[default]
    Global,
    /// Each namespace has its own names.
    Namespaced,
}

impl Naming {
    /// Returns the Tenant's name in URLs, in the log and in backups.
    pub fn tenant_name(self, tenant: &Tenant) -> String {
        let explicit = tenant.spec.tenant_name.as_ref();
        let name = explicit.cloned().unwrap_or_else(|| tenant.name_any());
        let namespace = tenant.namespace().unwrap_or_default();
        let is_local = tenant.spec.cluster_ref.namespace.as_ref().is_none_or(|other| *other == namespace);

        // `kvbackup manifests` writes the complete name to `tenantName`.
        let is_complete = explicit.is_some() && is_name_of(&namespace, &name);
        if self == Naming::Global || is_complete || (is_local && !name.contains("--")) {
            return name;
        }

        let qualified = format!("{namespace}--{name}");
        if qualified.len() <= MAX_NAME_LENGTH && !name.contains("--") {
            return qualified;
        }
        let readable: String = qualified.chars().take(READABLE_LENGTH).collect();
        let [of_namespace, of_name] = [hash(&namespace, NAMESPACE_HASH_BYTES), hash(&name, NAME_HASH_BYTES)];
        format!("{}---{of_namespace}{of_name}", readable.trim_end_matches('-'))
    }
}

/// Whether `name` is a qualified or hashed name of this namespace.
fn is_name_of(namespace: &str, name: &str) -> bool {
    match name.rsplit_once("--") {
        Some((head, hashes)) if head.ends_with('-') => hashes.starts_with(&hash(namespace, NAMESPACE_HASH_BYTES)),
        Some((head, _)) => head == namespace,
        None => false,
    }
}

fn hash(text: &str, bytes: usize) -> String {
    let digest = digest(&SHA256, text.as_bytes());
    digest.as_ref().iter().take(bytes).map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use serde_json::json;

    use super::*;

    /// Returns the name in a cluster of the namespace `kv`.
    fn namespaced(namespace: &str, name: &str, tenant_name: Option<&str>) -> String {
        let spec = json!({ "clusterRef": { "name": "prod", "namespace": "kv" }, "tenantName": tenant_name });
        let tenant = json!({ "metadata": { "namespace": namespace, "name": name }, "spec": spec });
        Naming::Namespaced.tenant_name(&serde_json::from_value(tenant).unwrap())
    }

    /// The members store these names, so they must never change.
    #[test]
    fn names_have_the_documented_forms() {
        assert_eq!(namespaced("kv", "cache", None), "cache");
        assert_eq!(namespaced("shop", "cache", None), "shop--cache");
        assert_eq!(namespaced("shop", "cache", Some("carts")), "shop--carts");
        assert_eq!(namespaced("shop", &"x".repeat(57), None).len(), 63);
        assert_eq!(namespaced("shop", "a--b", None), "shop--a--b---8d9001d32c6a703d959290827a2e5636");
    }

    #[test]
    fn no_tenant_gets_the_name_of_another_namespace() {
        let short = ["kv", "a", "b", "a-b", "a--b", "a---b", "b--a", "a--b--a", "kv--a"].map(str::to_owned);
        let long = [59, 60, 61, 62].map(|length| "a".repeat(length) + "b");
        let labels = [&short[..], &long[..]].concat();

        let mut owners = HashMap::new();
        for (namespace, name) in labels.iter().flat_map(|one| labels.iter().map(move |other| (one, other))) {
            let stored = namespaced(namespace, name, None);
            assert!(stored.len() <= 63 && stored.trim_matches('-') == stored, "{stored}");
            assert_eq!(owners.insert(stored, namespace), None, "{namespace}/{name}");
        }

        for (stored, owner) in &owners {
            for namespace in &labels {
                let is_claimed = namespaced(namespace, "thief", Some(stored)) == *stored;
                assert_eq!(is_claimed, namespace == *owner, "{namespace} requests {stored}");
            }
        }
    }
}
