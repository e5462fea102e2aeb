//! Checks that the chart and this crate use the same names. The chart grants RBAC permissions by name, so a mismatch means a missing
//! permission.

use std::{fs, path::Path};

use kvfleet_crds::{GROUP, VERSION, names};

fn template(path: &str) -> String {
    let templates = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .join("charts/kvfleet/templates");
    fs::read_to_string(templates.join(path)).unwrap()
}

#[test]
fn secret_rbac_uses_the_operators_names() {
    let rbac = template("rbac/secrets.yaml");
    let policies = template("admission/bindings.yaml");
    for binding in [names::NAMESPACE_BINDING_CLUSTERS, names::NAMESPACE_BINDING_TENANTS] {
        assert!(policies.contains(&format!("'{binding}'")), "{binding}");
        assert!(policies.contains(&format!("\"{binding}\"")), "{binding}");
        assert!(rbac.contains(&format!("resourceNames: [{binding}]")), "{binding}");
    }
    assert!(rbac.contains(&format!("resourceNames: [{}]", names::NAMESPACE_ROLE)));
    assert!(policies.contains(&format!("roleRef.name == '{}'", names::NAMESPACE_ROLE)));
}

#[test]
fn only_the_namespace_role_grants_access_to_secrets() {
    for path in ["rbac/operator.yaml", "rbac/lease.yaml", "hooks/lift-finalizers.yaml"] {
        let text = template(path);
        assert!(!text.contains("secrets"), "{path}");
        assert!(!text.contains("\"*\"") && !text.contains("'*'"), "{path} grants by wildcard");
    }
}

#[test]
fn policies_name_the_resources_by_their_group_and_version() {
    let policies = [template("admission/bindings.yaml"), template("admission/deletion-protection.yaml")].concat();
    assert_eq!(policies.matches(&format!("apiVersion: {GROUP}/{VERSION}")).count(), 2);
    assert!(policies.contains(&format!("apiGroups: [{GROUP}]")));
}
