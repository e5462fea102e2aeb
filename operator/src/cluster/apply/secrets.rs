//! Manages a cluster's Secrets: `<cluster>-ca`, `-jwt`, `-peer-tls` and `-operator-tls`.
//!
//! Unlike other objects, they are generated once and then kept. The last two are renewed before they expire, and repaired if they are
//! invalid. With `whenDeleted: Retain`, the PVCs co-own the CA and the token signing key, which therefore outlive the KvCluster and are
//! deleted with the last volume. The signing key of a running cluster is never replaced, and another cluster's Secret is never used: both
//! cases are reported as errors.

use std::{collections::BTreeMap, time::Duration};

use k8s_openapi::{
    ByteString,
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, Resource, ResourceExt, runtime::events::EventType};
use kvfleet_api::token::JwkSet;
use kvfleet_crds::{
    cluster::WhenDeleted,
    names::{LABEL_CLUSTER_ID, LABEL_MANAGED_BY, MANAGER, NAMESPACE_BINDING_CLUSTERS, with_label},
};
use kvfleet_identity::{Authority, Certificate, Pair, Role, Signer};

use crate::{
    cluster::{
        execute::{
            fence, manual_edits,
            trust::{TrustState, loaded_by_pods, track_rotation},
        },
        objects::inherited,
        observe::{Claim, Observed, claims},
        plan::trust::{self, Action, Leaf, TrustInput},
        validate::Validated,
    },
    error::{Error, chain},
    runtime::{
        adoption::{adopt, controller},
        apply::apply,
        context::Context,
        role_binding::{apply_binding, role_binding},
    },
};

const REMEDY: &str = "restore it from a backup; or, to generate a new one and keep the data, delete the KvCluster while storage.retention.whenDeleted is \
     Retain, then this Secret, and apply the KvCluster again: existing tokens become invalid, and every Tenant gets a new one";

/// Ten years: in practice only a rotation replaces the CA.
const CA_VALIDITY: Duration = Duration::from_secs(86_400 * 3_650);
/// Leaf certificates are renewed after a third of this, so that an operator outage of several weeks breaks no cluster.
const LEAF_VALIDITY: Duration = Duration::from_secs(86_400 * 90);
/// Bounds the rotation loop. Without pods to wait for, this covers the rest of one rotation and all of the next.
const MAX_ROTATION_STEPS: usize = 8;

/// Whether members already use the Secrets, which decides if a missing one may be generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// No pod has been started with these Secrets.
    New,
    /// Members are running with these Secrets.
    Running,
}

struct SecretManager<'a> {
    context: &'a Context,
    validated: &'a Validated,
    observed: &'a Observed,
    origin: Origin,
}

/// Creates missing Secrets, renews certificates that are due, and repairs invalid content that can be regenerated.
pub async fn ensure(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    origin: Origin,
    trust_state: &mut TrustState,
) -> Result<(), Error> {
    // With `watchNamespaces`, the chart creates the RoleBindings.
    if context.config.watch_namespaces.is_empty() {
        apply_role_binding(context, validated).await?;
    }
    context.secrets.watch(&validated.namespace);
    let manager = SecretManager {
        context,
        validated,
        observed,
        origin,
    };
    // Set the owners of both long-lived Secrets before checking either: whatever is wrong with one, the user's next step may be to delete
    // the KvCluster.
    let authority = manager
        .read_and_own(&validated.names.authority_secret(), &["tls.crt", "tls.key"])
        .await;
    let signing_key = manager
        .read_and_own(&validated.names.jwt_secret(), &["signing-key.pem", "jwks.json"])
        .await;
    // Runs before the CA check, so that an invalid CA cannot skip it.
    Box::pin(manager.repair_fences()).await?;
    let authority = manager.ensure_authority(authority?).await?;
    Box::pin(manager.ensure_certificates(authority, trust_state)).await?;
    // Runs last, so that a lost signing key does not stop certificate renewal.
    manager.ensure_signing_key(signing_key?).await
}

/// The inputs that the Secrets take from the PVCs, for change detection: owner UIDs and fence files.
pub type ClaimInputs = (Vec<String>, fence::FenceFiles);

pub fn claim_inputs(validated: &Validated, observed: &Observed) -> ClaimInputs {
    let claims = observed.all_claims();
    let owners = claim_owners(validated, &claims).into_iter().map(|owner| owner.uid);
    (owners.collect(), fence::files(validated, &claims))
}

impl SecretManager<'_> {
    /// Restores a fence that was removed from the members' Secret or corrupted.
    async fn repair_fences(&self) -> Result<(), Error> {
        let claims = self.observed.all_claims();
        let recorded = fence::files(self.validated, &claims);
        if recorded.is_empty() {
            return Ok(());
        }
        let stored = read(self.context, self.validated, &self.validated.names.peer_tls_secret()).await?;
        if stored.is_some_and(|stored| recorded.iter().any(|(key, file)| stored.data.get(key) != Some(file))) {
            let files = fence::uncached_files(self.context, self.validated, &claims).await?;
            fence::publish(self.context, self.validated, &files).await?;
        }
        Ok(())
    }

    /// Reads a Secret without validating it, and updates its owner references.
    async fn read_and_own(&self, name: &str, keys: &[&str]) -> Result<Option<StoredSecret>, Error> {
        let Some(stored) = read(self.context, self.validated, name).await? else {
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

    async fn ensure_authority(&self, stored: Option<StoredSecret>) -> Result<Authority, Error> {
        let name = self.validated.names.authority_secret();
        let Some(stored) = stored else {
            // Publish the event before the write: a duplicate is better than a lost event.
            if self.origin == Origin::Running {
                let note = format!("the Secret {name} is missing: the members are moved to a new certificate authority, without a restart");
                self.context
                    .event(
                        self.observed.cluster.as_ref(),
                        EventType::Warning,
                        "AuthorityLost",
                        "RotateTrust",
                        note,
                    )
                    .await;
            } else {
                self.report_regenerated(&name, "the members start with it").await;
            }
            return self.new_authority().await;
        };
        let authority = Authority::load(stored.pair()).map_err(|error| self.invalid_authority(&chain(&error)))?;
        let hosts = self.member_hosts();
        authority.test_handshakes(&self.validated.cluster_id, &hosts).map_err(|error| {
            let names = format!("{} and the URIs kvfleet://{}/…", hosts.join(", "), self.validated.cluster_id);
            self.invalid_authority(&format!("{}; any name constraints must allow {names}", chain(&error)))
        })?;
        Ok(authority)
    }

    fn member_hosts(&self) -> Vec<String> {
        vec![self.validated.names.peer_wildcard(&self.validated.namespace)]
    }

    /// Rejects a rotation to a certificate that is not a valid CA. A CA that members already trust stays until it is due for replacement.
    fn check_new_authority(&self, input: &TrustInput) -> Result<(), Error> {
        let (authority, trusted) = (&input.authority, Certificate::all_in(&input.peer.bundle).collect::<Vec<_>>());
        if trusted.is_empty() || trusted.contains(authority) {
            Ok(())
        } else if !authority.may_sign() {
            Err(self.invalid_authority("the certificate is not a CA: it needs CA:TRUE and the key usage keyCertSign"))
        } else if authority.expires <= input.now {
            Err(self.invalid_authority("the certificate has expired"))
        } else {
            Ok(())
        }
    }

    async fn report_repair(&self, name: &str) {
        if self.origin == Origin::Running {
            let note = format!("Secret {name} was deleted or edited, and has been written again");
            manual_edits::report_reverted(self.context, self.observed, note).await;
        }
    }

    async fn new_authority(&self) -> Result<Authority, Error> {
        let authority = Authority::create(&self.validated.cluster_id, Some(CA_VALIDITY))?;
        let Pair { certificate, key } = authority.pair().clone();
        let content = [("tls.crt", certificate), ("tls.key", key)];
        self.write(self.validated.names.authority_secret(), content, self.data_owners())
            .await?;
        Ok(authority)
    }

    fn invalid_authority(&self, cause: &str) -> Error {
        Error::SecretLost {
            name: self.validated.names.authority_secret(),
            problem: format!("holds no usable tls.crt and tls.key ({cause})"),
            remedy: "correct it, put the previous one back, or delete it: the members are then moved to a new authority without a restart",
        }
    }

    /// Executes the steps of [`trust::next`] until one has to wait for the members.
    async fn ensure_certificates(&self, mut authority: Authority, trust_state: &mut TrustState) -> Result<(), Error> {
        let names = &self.validated.names;
        let certificate_of = |authority: &Authority| {
            Certificate::all_in(&authority.pair().certificate)
                .next()
                .ok_or_else(|| self.invalid_authority("no certificate"))
        };
        let mut input = TrustInput {
            authority: certificate_of(&authority)?,
            peer: self.read_leaf(&names.peer_tls_secret(), Role::Member).await?,
            operator: self.read_leaf(&names.operator_tls_secret(), Role::Operator).await?,
            pods: loaded_by_pods(self.observed),
            requested: self
                .observed
                .cluster
                .spec
                .maintenance
                .trust_rotated_at
                .as_ref()
                .map(|at| at.0.as_second()),
            now: self.observed.now.as_second(),
        };
        self.check_new_authority(&input)?;
        for _ in 0..MAX_ROTATION_STEPS {
            match trust::next(&input) {
                Action::Replace => {
                    authority = self.new_authority().await?;
                    input.authority = certificate_of(&authority)?;
                }
                Action::Write { bundle, reissue } => {
                    let leaves = [
                        (&mut input.peer, names.peer_tls_secret(), self.member_hosts()),
                        (&mut input.operator, names.operator_tls_secret(), Vec::new()),
                    ];
                    for ((leaf, name, hosts), reissue) in leaves.into_iter().zip(reissue) {
                        let is_damaged = !Certificate::all_in(&leaf.bundle).any(|trusted| leaf.is_signed_by(&trusted));
                        if reissue {
                            leaf.pair = authority.issue(&leaf.identity, &hosts, Some(LEAF_VALIDITY))?;
                            if !leaf.is_signed_by(&input.authority) {
                                return Err(self.invalid_authority("the certificates that it signs cannot be verified"));
                            }
                        }
                        if reissue || leaf.bundle != bundle {
                            leaf.bundle.clone_from(&bundle);
                            self.write_leaf(name.clone(), leaf).await?;
                        }
                        if is_damaged {
                            self.report_repair(&name).await;
                        }
                    }
                }
                action @ (Action::Settled | Action::Wait(_)) => {
                    track_rotation(self.context, self.observed, &input, &action, trust_state).await;
                    return Ok(());
                }
            }
        }
        Err(Error::Pending("the certificates are being rotated".to_owned()))
    }

    async fn ensure_signing_key(&self, stored: Option<StoredSecret>) -> Result<(), Error> {
        let name = self.validated.names.jwt_secret();
        let Some(stored) = stored else {
            self.check_may_create(&name)?;
            let key = Signer::generate()?;
            let keys = Signer::from_pem(&key)?.published();
            self.write_signing_key(key, &keys).await?;
            let effect = "existing tokens are invalid, and every Tenant gets a new one";
            self.report_regenerated(&name, effect).await;
            return Ok(());
        };
        let Some(key) = stored.text("signing-key.pem") else {
            return Err(secret_lost(&name, "lacks signing-key.pem".to_owned()));
        };
        let own = Signer::from_pem(&key)
            .map_err(|error| secret_lost(&name, format!("cannot be used ({})", chain(&error))))?
            .published();
        let published = stored.text("jwks.json").and_then(|text| serde_json::from_str::<JwkSet>(&text).ok());
        match published {
            // The set may hold additional keys from a rotation.
            Some(published) if own.keys.iter().all(|key| published.keys.contains(key)) => Ok(()),
            Some(published) if !published.keys.is_empty() => Err(secret_lost(
                &name,
                "holds a signing-key.pem that none of the keys in its jwks.json belongs to, so one of the two is not this cluster's"
                    .to_owned(),
            )),
            // There is no other record of the members' verification keys, so derive the set from the signing key.
            _ => {
                self.write_signing_key(key, &own).await?;
                self.report_repair(&name).await;
                Ok(())
            }
        }
    }

    async fn write_signing_key(&self, key: String, keys: &JwkSet) -> Result<(), Error> {
        let keys = serde_json::to_string(keys).expect("a struct of strings always serializes to JSON");
        let content = [("signing-key.pem", key), ("jwks.json", keys)];
        let name = self.validated.names.jwt_secret();
        self.write(name, content, self.data_owners()).await
    }

    async fn read_leaf(&self, name: &str, role: Role) -> Result<Leaf, Error> {
        let stored = read(self.context, self.validated, name).await?.unwrap_or_default();
        Ok(Leaf {
            identity: role.identity(&self.validated.cluster_id),
            bundle: stored.text("ca.crt").unwrap_or_default(),
            pair: stored.pair(),
        })
    }

    async fn write_leaf(&self, name: String, leaf: &Leaf) -> Result<(), Error> {
        let Pair { certificate, key } = leaf.pair.clone();
        let content = [("ca.crt", leaf.bundle.clone()), ("tls.crt", certificate), ("tls.key", key)];
        let mut data = bytes(content);
        if name == self.validated.names.peer_tls_secret() {
            // Write the fences together with the certificates: a pod mounts the Secret as soon as it exists.
            data.extend(fence::uncached_files(self.context, self.validated, &self.observed.all_claims()).await?);
        }
        self.write_data(name, data, vec![self.validated.owner.clone()]).await?;
        self.context.admins.invalidate(&self.observed.key());
        Ok(())
    }

    fn check_may_create(&self, name: &str) -> Result<(), Error> {
        match self.origin {
            Origin::New => Ok(()),
            Origin::Running => Err(secret_lost(name, "is lost while members run with it".to_owned())),
        }
    }

    /// Publishes a warning if a Secret was regenerated for existing data.
    async fn report_regenerated(&self, name: &str, effect: &str) {
        if !self.observed.all_claims().iter().any(claims::is_formed) {
            return;
        }
        let note = format!("the Secret {name} of the existing data is missing, so a new one was generated: {effect}");
        let cluster = self.observed.cluster.as_ref();
        self.context
            .event(cluster, EventType::Warning, "KeysMadeAnew", "Reconcile", note)
            .await;
    }

    fn data_owners(&self) -> Vec<OwnerReference> {
        let mut owners = vec![self.validated.owner.clone()];
        owners.extend(claim_owners(self.validated, &self.observed.all_claims()));
        owners
    }

    async fn write<const N: usize>(&self, name: String, content: [(&str, String); N], owners: Vec<OwnerReference>) -> Result<(), Error> {
        self.write_data(name, bytes(content), owners).await
    }

    async fn write_data(&self, name: String, data: BTreeMap<String, ByteString>, owners: Vec<OwnerReference>) -> Result<(), Error> {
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

fn bytes<const N: usize>(content: [(&str, String); N]) -> BTreeMap<String, ByteString> {
    content.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes()))).into()
}

fn secret_lost(name: &str, problem: String) -> Error {
    Error::SecretLost {
        name: name.to_owned(),
        problem,
        remedy: REMEDY,
    }
}

/// Returns this cluster's PVCs as additional owners, because the garbage collector keeps an object until its last owner is deleted. Empty
/// with `whenDeleted: Delete`.
fn claim_owners(validated: &Validated, claims: &[Claim]) -> Vec<OwnerReference> {
    if validated.when_deleted == WhenDeleted::Delete {
        return Vec::new();
    }
    let owner = |claim: &Claim| {
        let is_ours = claim.labels().get(LABEL_CLUSTER_ID) == Some(&validated.cluster_id)
            && claims::shard_of(&validated.names, &claim.name_any()).is_some();
        Some(OwnerReference {
            api_version: "v1".to_owned(),
            kind: "PersistentVolumeClaim".to_owned(),
            name: claim.name_any(),
            uid: claim.uid().filter(|_| is_ours)?,
            ..OwnerReference::default()
        })
    };
    let mut owners: Vec<OwnerReference> = claims.iter().filter_map(owner).collect();
    owners.sort_by(|one, other| one.name.cmp(&other.name));
    owners
}

/// The content of a Secret that passed `check_usable`.
#[derive(Default)]
struct StoredSecret {
    data: BTreeMap<String, ByteString>,
    owners: Vec<OwnerReference>,
}

impl StoredSecret {
    fn pair(&self) -> Pair {
        let [certificate, key] = ["tls.crt", "tls.key"].map(|key| self.text(key).unwrap_or_default());
        Pair { certificate, key }
    }

    fn text(&self, key: &str) -> Option<String> {
        String::from_utf8(self.data.get(key)?.0.clone())
            .ok()
            .filter(|text| !text.is_empty())
    }
}

/// Reads a Secret, and adopts it if it has no controller.
async fn read(context: &Context, validated: &Validated, name: &str) -> Result<Option<StoredSecret>, Error> {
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
            remedy: "restore this cluster's Secret from a backup, or delete this one if the other cluster's data is permanently lost",
        }),
    }
}

/// Grants the operator access to Secrets in this namespace. The RoleBinding is deleted with the last KvCluster.
async fn apply_role_binding(context: &Context, validated: &Validated) -> Result<(), Error> {
    let owners = binding_owners(context, validated);
    let binding = role_binding(NAMESPACE_BINDING_CLUSTERS, &validated.namespace, Some(owners), &context.config);
    apply_binding(context, binding).await
}

/// Always includes this KvCluster: the cache may have regressed to before its creation, and a binding without an owner would never be
/// deleted. Another KvCluster that is missing from the cache adds itself when it is denied access.
fn binding_owners(context: &Context, validated: &Validated) -> Vec<OwnerReference> {
    let clusters = context.caches.clusters(&validated.namespace);
    let own = OwnerReference {
        controller: None,
        block_owner_deletion: None,
        ..validated.owner.clone()
    };
    let mut owners: Vec<_> = clusters.iter().filter_map(|cluster| cluster.owner_ref(&())).chain([own]).collect();
    owners.sort_by(|one, other| one.uid.cmp(&other.uid));
    owners.dedup_by(|one, other| one.uid == other.uid);
    owners
}

#[cfg(test)]
mod tests;
