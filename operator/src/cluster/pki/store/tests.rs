use std::sync::Arc;

use super::*;
use crate::cluster::{
    fixtures::{config, observed},
    validate::validate,
};

const ID: &str = "7b0c0000-0000-4000-8000-000000000001";

fn claim(name: &str, id: &str) -> Claim {
    let text = format!("{{metadata: {{name: {name}, uid: uid-{name}, labels: {{kvfleet.dev/cluster-id: {id}}}}}}}");
    Arc::new(serde_yaml::from_str(&text).unwrap())
}

fn validated(retention: &str) -> Validated {
    let spec = format!("{{storage: {{size: 1Gi, retention: {{whenDeleted: {retention}}}}}}}");
    validate(&observed(&spec), &config()).unwrap()
}

#[test]
fn long_lived_secrets_are_owned_only_by_own_claims() {
    let claims = [
        claim("data-prod-s0-1", ID),
        claim("data-prod-s0-0", ID),
        claim("backup-0", ID),
        claim("data-prod-s0-2", "another"),
    ];
    let owners = claim_owners(&validated("Retain"), &claims);
    let actual: Vec<(&str, &str, Option<bool>)> = owners
        .iter()
        .map(|owner| (owner.kind.as_str(), owner.name.as_str(), owner.controller))
        .collect();
    assert_eq!(
        actual,
        [
            ("PersistentVolumeClaim", "data-prod-s0-0", None),
            ("PersistentVolumeClaim", "data-prod-s0-1", None)
        ]
    );
    assert_eq!(
        claim_owners(&validated("Delete"), &claims),
        [],
        "the data is deleted with the KvCluster"
    );
}

#[test]
fn only_secret_of_same_data_is_usable() {
    let validated = validated("Retain");
    let own = validated.owner.uid.clone();
    let secret = |labels: &str, owners: &[&str]| -> Secret {
        let owners = owners.join(", ");
        serde_yaml::from_str(&format!(
            "{{metadata: {{name: prod-jwt, labels: {{{labels}}}, ownerReferences: [{owners}]}}}}"
        ))
        .unwrap()
    };
    let ours = format!("app.kubernetes.io/managed-by: kvfleet-operator, kvfleet.dev/cluster-id: {ID}");
    let other = "app.kubernetes.io/managed-by: kvfleet-operator, kvfleet.dev/cluster-id: another";
    let owner = |uid: &str| format!("{{apiVersion: kvfleet.dev/v1alpha1, kind: KvCluster, name: prod, uid: {uid}, controller: true}}");
    let claim = "{apiVersion: v1, kind: PersistentVolumeClaim, name: data-prod-s0-0, uid: c}";
    let (live, gone) = (owner(&own), owner("gone"));
    for (secret, expected) in [
        (secret(&ours, &[&live]), "used"),
        (secret(&ours, &[claim]), "used"),
        // The garbage collector has not removed the stale owner yet.
        (secret(&ours, &[&gone, claim]), "used"),
        (secret(&ours, &[]), "used"),
        (secret(&ours, &[&gone]), "being collected"),
        (secret(other, &[claim]), "lost"),
        (secret("app.kubernetes.io/managed-by: kvfleet-operator", &[claim]), "lost"),
        (secret("", &[claim]), "not owned"),
        (
            secret(
                &ours,
                &["{apiVersion: v1, kind: ConfigMap, name: x, uid: x, controller: true}", claim],
            ),
            "not owned",
        ),
    ] {
        let actual = match check_usable(&secret, &validated) {
            Ok(()) => "used",
            Err(Error::BeingCollected { .. }) => "being collected",
            Err(Error::SecretLost { .. }) => "lost",
            Err(Error::NotOwned { .. }) => "not owned",
            Err(other) => panic!("{other}"),
        };
        assert_eq!(actual, expected, "{:?}", secret.metadata);
    }
}
