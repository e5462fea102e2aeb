//! Maintains the cluster's CA in `<cluster>-ca`, and writes `-peer-tls` and `-operator-tls`, whose certificates it issues.
//!
//! The certificates are renewed before they expire, and repaired if they are invalid.

use std::time::Duration;

use kube::runtime::events::EventType;
use kvfleet_crds::cluster::CertificateStatus;
use kvfleet_identity::{Authority, Certificate, Pair, Role};

use super::{
    access,
    client_certificates::ClientSecrets,
    store::{Files, Origin, SecretManager, StoredSecret, bytes},
};
use crate::{
    cluster::{
        execute::{
            fence,
            trust::{TrustState, loaded_by_pods, track_rotation},
        },
        plan::trust::{self, Action, LEAF_VALIDITY, Leaf, TrustInput},
    },
    error::{Error, chain},
};

/// Ten years: in practice only a rotation replaces the CA.
const CA_VALIDITY: Duration = Duration::from_secs(86_400 * 3_650);
/// Bounds the rotation loop. Without pods to wait for, this covers the rest of one rotation and all of the next.
const MAX_ROTATION_STEPS: usize = 8;

impl SecretManager<'_> {
    /// Restores a fence that was removed from the members' Secret or corrupted.
    pub async fn repair_fences(&self) -> Result<(), Error> {
        let claims = self.observed.all_claims();
        let recorded = fence::files(self.validated, &claims);
        if recorded.is_empty() {
            return Ok(());
        }
        let stored = self.read(&self.validated.names.peer_tls_secret()).await?;
        if stored.is_some_and(|stored| recorded.iter().any(|(key, file)| stored.data.get(key) != Some(file))) {
            let files = fence::uncached_files(self.context, self.validated, &claims).await?;
            fence::publish(self.context, self.validated, &files).await?;
        }
        Ok(())
    }

    pub async fn ensure_authority(&self, stored: Option<StoredSecret>) -> Result<Authority, Error> {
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
        let authority = &input.authority;
        let trusted = Certificate::all_in(&input.peer.bundle).collect::<Vec<_>>();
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

    /// Executes the steps of [`trust::next`] until one has to wait for the members, and stores `access` in the members' Secret. Returns
    /// the expiry of the CA and of its certificates.
    pub async fn ensure_certificates(
        &self,
        mut authority: Authority,
        peer: &StoredSecret,
        access: &Files,
        clients: &mut ClientSecrets,
        trust_state: &mut TrustState,
    ) -> Result<Vec<CertificateStatus>, Error> {
        let names = &self.validated.names;
        let operator = self.read(&names.operator_tls_secret()).await?.unwrap_or_default();
        let mut has_access = access::files_in(peer) == *access;
        let certificate_of = |authority: &Authority| {
            Certificate::all_in(&authority.pair().certificate)
                .next()
                .ok_or_else(|| self.invalid_authority("no certificate"))
        };

        let mut input = TrustInput {
            authority: certificate_of(&authority)?,
            peer: self.leaf(peer, Role::Member),
            operator: self.leaf(&operator, Role::Operator),
            pods: loaded_by_pods(self.observed),
            clients_have_loaded: true,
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

        // Each step updates `input`, so that the next one is planned from what was written.
        for _ in 0..MAX_ROTATION_STEPS {
            if Box::pin(self.update_clients(clients, &authority, &input)).await {
                trust_state.record_client_write();
            }
            input.clients_have_loaded = clients.is_empty() || trust_state.have_clients_loaded();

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
                            self.write_leaf(name.clone(), leaf, access).await?;
                            self.context.admins.invalidate(&self.observed.key());
                            has_access |= name == names.peer_tls_secret();
                        }
                        if is_damaged {
                            self.report_repair(&name).await;
                        }
                    }
                }
                action @ (Action::Settled | Action::Wait(_)) => {
                    // `access` is written together with a certificate. If none was due, it needs its own write.
                    if !has_access {
                        self.write_leaf(names.peer_tls_secret(), &input.peer, access).await?;
                    }
                    track_rotation(self.context, self.observed, &input, &action, trust_state).await;
                    return Ok(self.trust_expiries(&input, clients));
                }
            }
        }
        Err(Error::Pending("the certificates are being rotated".to_owned()))
    }

    pub fn leaf(&self, stored: &StoredSecret, role: Role) -> Leaf {
        Leaf {
            identity: role.identity(&self.validated.cluster_id),
            bundle: stored.text("ca.crt").unwrap_or_default(),
            pair: stored.pair(),
        }
    }

    async fn write_leaf(&self, name: String, leaf: &Leaf, access: &Files) -> Result<(), Error> {
        let Pair { certificate, key } = leaf.pair.clone();
        let content = [("ca.crt", leaf.bundle.clone()), ("tls.crt", certificate), ("tls.key", key)];
        let mut data = bytes(content);
        if name == self.validated.names.peer_tls_secret() {
            // Write the fences together with the certificates: a pod mounts the Secret as soon as it exists.
            data.extend(fence::uncached_files(self.context, self.validated, &self.observed.all_claims()).await?);
            data.extend(access.clone());
        }
        self.write_data(name, data, vec![self.validated.owner.clone()]).await
    }
}
