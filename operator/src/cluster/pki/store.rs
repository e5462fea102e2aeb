//! Reads and writes a cluster's own Secrets. Another cluster's Secret is never used.
//!
//! With `whenDeleted: Retain`, the PVCs co-own the CAs and the token keys, which therefore outlive the KvCluster and are deleted with the
//! last volume.

use std::collections::BTreeMap;

use k8s_openapi::{
    ByteString,
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, ResourceExt, runtime::events::EventType};
use kvfleet_crds::{
    cluster::WhenDeleted,
    names::{LABEL_CLUSTER_ID, LABEL_MANAGED_BY, MANAGER, with_label},
};
use kvfleet_identity::Pair;

use crate::{
    cluster::{
        execute::manual_edits,
        objects::inherited,
        observe::{Claim, Observed, claims},
        validate::Validated,
    },
    error::Error,
    runtime::{
        apply::{
            adoption::{adopt, controller},
            apply,
        },
        context::Context,
    },
};

/// The data of a Secret.
pub type Files = BTreeMap<String, ByteString>;

/// Whether members already use the Secrets, which decides if a missing one may be generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// No pod has been started with these Secrets.
    New,
    /// Members are running with these Secrets.
    Running,
}

/// The inputs of one check of a cluster's Secrets. Each sibling module adds the methods for its Secrets.
pub struct SecretManager<'a> {
    pub context: &'a Context,
    pub validated: &'a Validated,
    pub observed: &'a Observed,
    pub origin: Origin,
}

impl SecretManager<'_> {
    /// Reads a Secret, and adopts it if it has no controller.
    pub async fn read(&self, name: &str) -> Result<Option<StoredSecret>, Error> {
        let SecretManager { context, validated, .. } = self;
        let api: Api<Secret> = Api::namespaced(context.client.clone(), &validated.namespace);
        let secret = api
            .get_opt(name)
            .await
            .map_err(Error::kubernetes(format!("read Secret {}/{name}", validated.namespace)))?;
        let Some(secret) = secret else { return Ok(None) };
        check_usable(&secret, validated)?;
        if controller(&secret.metadata).is_none() {
            Box::pin(adopt::<Secret>(context, &secret.metadata, &validated.owner)).await?;
        }
        Ok(Some(StoredSecret {
            owners: secret.metadata.owner_references.unwrap_or_default(),
            data: secret.data.unwrap_or_default(),
        }))
    }

    /// Reads a Secret without validating it, and updates its owner references.
    pub async fn read_and_own(&self, name: &str, keys: &[&str]) -> Result<Option<StoredSecret>, Error> {
        let Some(stored) = self.read(name).await? else {
            return Ok(None);
        };
        let owners = self.data_owners();
        if stored.owners != owners {
            let mut data = stored.data.clone();
            data.retain(|key, _| keys.contains(&key.as_str()));
            self.write_data(name.to_owned(), data, owners).await?;
        }
        Ok(Some(stored))
    }

    pub async fn report_repair(&self, name: &str) {
        if self.origin == Origin::Running {
            let note = format!("Secret {name} was deleted or edited, and has been written again");
            manual_edits::report_reverted(self.context, self.observed, note).await;
        }
    }

    /// Publishes a warning if a Secret was regenerated for existing data.
    pub async fn report_regenerated(&self, name: &str, effect: &str) {
        if !self.observed.all_claims().iter().any(claims::is_formed) {
            return;
        }
        let note = format!("the Secret {name} of the existing data is missing, so a new one was generated: {effect}");
        let cluster = self.observed.cluster.as_ref();
        self.context
            .event(cluster, EventType::Warning, "KeysMadeAnew", "Reconcile", note)
            .await;
    }

    pub fn data_owners(&self) -> Vec<OwnerReference> {
        let mut owners = vec![self.validated.owner.clone()];
        owners.extend(claim_owners(self.validated, &self.observed.all_claims()));
        owners
    }

    pub async fn write<const N: usize>(
        &self,
        name: String,
        content: [(&str, String); N],
        owners: Vec<OwnerReference>,
    ) -> Result<(), Error> {
        self.write_data(name, bytes(content), owners).await
    }

    pub async fn write_data(&self, name: String, data: Files, owners: Vec<OwnerReference>) -> Result<(), Error> {
        let labels = with_label(self.validated.names.labels(), LABEL_CLUSTER_ID, &self.validated.cluster_id);
        let mut secret = Secret {
            metadata: ObjectMeta {
                name: Some(name),
                namespace: Some(self.validated.namespace.clone()),
                labels: Some(labels),
                owner_references: Some(owners),
                ..ObjectMeta::default()
            },
            data: Some(data),
            type_: Some("Opaque".to_owned()),
            ..Secret::default()
        };
        inherited::apply_to(&mut secret.metadata, &self.validated.spec.inherited_metadata);
        apply(self.context, secret).await
    }
}

pub fn bytes<const N: usize>(content: [(&str, String); N]) -> Files {
    content.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes()))).into()
}

/// Returns this cluster's PVCs as additional owners, because the garbage collector keeps an object until its last owner is deleted. Empty
/// with `whenDeleted: Delete`.
pub fn claim_owners(validated: &Validated, claims: &[Claim]) -> Vec<OwnerReference> {
    if validated.when_deleted == WhenDeleted::Delete {
        return Vec::new();
    }
    let owner = |claim: &Claim| {
        let is_ours = claim.labels().get(LABEL_CLUSTER_ID) == Some(&validated.cluster_id)
            && claims::shard_of(&validated.names, &claim.name_any()).is_some();
        if !is_ours {
            return None;
        }
        Some(OwnerReference {
            api_version: "v1".to_owned(),
            kind: "PersistentVolumeClaim".to_owned(),
            name: claim.name_any(),
            uid: claim.uid()?,
            ..OwnerReference::default()
        })
    };
    let mut owners: Vec<OwnerReference> = claims.iter().filter_map(owner).collect();
    owners.sort_by(|one, other| one.name.cmp(&other.name));
    owners
}

/// The content of a Secret that passed `check_usable`.
#[derive(Default)]
pub struct StoredSecret {
    pub data: Files,
    owners: Vec<OwnerReference>,
}

impl StoredSecret {
    pub fn pair(&self) -> Pair {
        let [certificate, key] = ["tls.crt", "tls.key"].map(|key| self.text(key).unwrap_or_default());
        Pair { certificate, key }
    }

    pub fn text(&self, key: &str) -> Option<String> {
        String::from_utf8(self.data.get(key)?.0.clone())
            .ok()
            .filter(|text| !text.is_empty())
    }
}

/// Checks that the Secret belongs to this KvCluster, or was left with the same data by an earlier one.
fn check_usable(secret: &Secret, validated: &Validated) -> Result<(), Error> {
    let owner = secret.owner_references().iter().find(|owner| owner.controller == Some(true));
    if owner.is_some_and(|owner| owner.uid == validated.owner.uid) {
        return Ok(());
    }
    let name = secret.name_any();
    let kind = || "Secret".to_owned();
    let owner_has_our_name = owner.is_some_and(|owner| owner.kind == validated.owner.kind && owner.name == validated.owner.name);
    if secret.labels().get(LABEL_MANAGED_BY).map(String::as_str) != Some(MANAGER) || (owner.is_some() && !owner_has_our_name) {
        return Err(Error::NotOwned { kind: kind(), name });
    }
    // Unless a PVC also owns it, the Secret is deleted together with the previous KvCluster.
    if owner_has_our_name && secret.owner_references().len() == 1 {
        return Err(Error::BeingCollected {
            kind: kind(),
            name,
            owner: validated.owner.kind.clone(),
        });
    }
    match secret.labels().get(LABEL_CLUSTER_ID) {
        Some(id) if *id == validated.cluster_id => Ok(()),
        id => Err(Error::SecretLost {
            problem: format!(
                "belongs to the data of cluster {}, not to that of {}",
                id.map_or("(no label)", String::as_str),
                validated.cluster_id
            ),
            name,
            remedy: "save a copy of it, because the other cluster's data needs it. Then put this cluster's Secret from a backup in its \
                     place, or remove it if this cluster is new",
        }),
    }
}

#[cfg(test)]
mod tests {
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
        let live = owner(&own);
        let gone = owner("gone");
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
}
