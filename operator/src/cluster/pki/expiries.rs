//! Builds the entries of `status.certificates`. Status keeps them, so a certificate also warns while its Secret cannot be checked.

use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::Time};
use kube::Api;
use kvfleet_crds::cluster::{CertificateStatus, CertificateUsage};
use kvfleet_identity::ServerCertificate;

use super::{client_certificates::ClientSecrets, store::SecretManager};
use crate::{
    cluster::plan::{tls::first_to_expire, trust::TrustInput},
    error::Error,
    expiry::{Expiry, Renewal},
};

impl SecretManager<'_> {
    /// Returns the entries of the cluster's CA and of the certificates that it has issued.
    pub(super) fn trust_expiries(&self, input: &TrustInput, clients: &ClientSecrets) -> Vec<CertificateStatus> {
        let names = &self.validated.names;
        let expiry = Expiry::of(&input.authority, Renewal::Standard);
        let mut entries = vec![entry(CertificateUsage::Authority, names.authority_secret(), expiry)];

        let own = [
            (names.peer_tls_secret(), &input.peer),
            (names.operator_tls_secret(), &input.operator),
        ];
        let clients = clients.leaves.iter().map(|(name, leaf)| (name.clone(), leaf));
        for (name, leaf) in own.into_iter().chain(clients) {
            let expiry = leaf.certificate().map(|certificate| Expiry::of(&certificate, Renewal::Standard));
            entries.extend(expiry.map(|expiry| entry(CertificateUsage::Internal, name, expiry)));
        }
        entries
    }

    pub(super) fn data_port_expiry(&self, certificate: &ServerCertificate, renewal: Renewal) -> CertificateStatus {
        let first = first_to_expire(certificate);
        let usage = if first == *certificate.leaf() {
            CertificateUsage::DataPort
        } else {
            CertificateUsage::DataPortAuthority
        };

        let secret = self.observed.cluster.spec.tls.secret_name.clone();
        let source = secret.unwrap_or_else(|| self.validated.names.data_authority_secret());
        entry(usage, source, Expiry::of(&first, renewal))
    }

    /// Returns the entries of the CAs that verify other servers: the OIDC issuers and the OTLP collector.
    pub(super) async fn bundle_expiries(&self) -> Result<Vec<CertificateStatus>, Error> {
        let spec = &self.observed.cluster.spec;
        let mut entries = Vec::new();
        for issuer in &spec.auth.issuers {
            let expiry = issuer.ca_bundle.as_deref().and_then(Expiry::of_bundle);
            entries.extend(expiry.map(|expiry| entry(CertificateUsage::Issuer, issuer.name.clone(), expiry)));
        }

        if let Some(name) = spec.otlp.as_ref().and_then(|otlp| otlp.ca_secret_name.as_ref()) {
            let namespace = &self.validated.namespace;
            let secret = Api::<Secret>::namespaced(self.context.client.clone(), namespace)
                .get_opt(name)
                .await;
            let secret = secret.map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
            let bundle = secret.and_then(|secret| secret.data?.remove("ca.crt"));
            let expiry = bundle.and_then(|bundle| Expiry::of_bundle(&String::from_utf8_lossy(&bundle.0)));
            entries.extend(expiry.map(|expiry| entry(CertificateUsage::Otlp, name.clone(), expiry)));
        }
        Ok(entries)
    }
}

fn entry(usage: CertificateUsage, source: String, expiry: Expiry) -> CertificateStatus {
    CertificateStatus {
        usage,
        source,
        warn_at: Time(expiry.warn_at),
        expires_at: Time(expiry.expires_at),
    }
}
