//! Provides the certificate that the data port should serve: from the Secret in `tls.secretName`, or issued by `<cluster>-data-ca`.
//!
//! `plan::tls` decides when members switch to it.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt, runtime::events::EventType};
use kvfleet_crds::names::ClusterNames;
use kvfleet_identity::{Authority, Certificate, Pair, ServerCertificate};
use kvfleet_units::encoding;

use super::store::{Origin, SecretManager};
use crate::{
    cluster::plan::trust::is_past_thirds,
    error::{Error, ErrorKind, chain},
    expiry::Renewal,
};

/// The CA is replaced after two thirds of this.
const CA_VALIDITY: Duration = Duration::from_secs(86_400 * 3_650);
/// The certificate is renewed after a third of this, so it outlasts the longest `caOverlap`.
const VALIDITY: Duration = Duration::from_secs(86_400 * 90);
/// The operator copies the key to a Secret that pods mount. The type keeps a KvCluster from exposing any other kind of Secret.
const SECRET_TYPE: &str = "kubernetes.io/tls";
/// cert-manager sets this annotation on the Secrets that it renews.
const ANNOTATION_CERT_MANAGER: &str = "cert-manager.io/certificate-name";

/// The certificate that members should serve.
pub struct Target {
    /// The error names the problem and its remedy.
    pub certificate: Result<ServerCertificate, String>,
    /// The resource version of the Secret in `tls.secretName`.
    pub version: Option<String>,
    pub renewal: Renewal,
}

impl SecretManager<'_> {
    /// `served` is kept if the operator issued it and it is still good.
    pub async fn target_certificate(&self, served: Option<&ServerCertificate>) -> Result<Target, Error> {
        let Some(name) = &self.observed.cluster.spec.tls.secret_name else {
            let certificate = match self.own_certificate(served).await {
                Err(error) if error.kind() != ErrorKind::Permanent => return Err(error),
                issued => issued.map_err(|error| chain(&error)),
            };
            return Ok(Target {
                certificate,
                version: None,
                renewal: Renewal::Standard,
            });
        };
        let namespace = &self.validated.namespace;
        let api: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace);
        let secret = api.get_opt(name).await;
        let secret = secret.map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
        let certificate = from_secret(secret.as_ref(), &self.client_hosts(), self.observed.now.as_second());
        let is_managed = secret
            .iter()
            .any(|secret| secret.annotations().contains_key(ANNOTATION_CERT_MANAGER));
        Ok(Target {
            renewal: if is_managed { Renewal::CertManager } else { Renewal::Standard },
            certificate: certificate.map_err(|problem| format!("tls.secretName: the Secret {name} cannot be used: {problem}")),
            version: secret.and_then(|secret| secret.metadata.resource_version),
        })
    }

    /// Returns the host of the client Service, followed by `tls.dnsNames`.
    pub fn client_hosts(&self) -> Vec<String> {
        let service = format!("{}.{}.svc", self.validated.names.client_service(), self.validated.namespace);
        [std::slice::from_ref(&service), &self.observed.cluster.spec.tls.dns_names].concat()
    }

    async fn own_certificate(&self, served: Option<&ServerCertificate>) -> Result<ServerCertificate, Error> {
        let authority = self.ensure_data_authority().await?;
        let now = self.observed.now.as_second();
        let trusted: Vec<Certificate> = Certificate::all_in(&authority.pair().certificate).take(1).collect();
        let spec = &self.observed.cluster.spec;
        let mut dns_names = spec.tls.dns_names.clone();
        dns_names.extend(spec.service.external_host().map(str::to_owned));
        let hosts = own_hosts(&self.validated.names, &self.validated.namespace, &dns_names);
        if let Some(served) = served.filter(|served| is_current(served, &trusted, &hosts, now)) {
            return Ok(served.clone());
        }
        let identity = format!("kvfleet://{}/data", self.validated.cluster_id);
        let Pair { certificate, key } = authority.issue(identity, &hosts, Some(VALIDITY))?;
        ServerCertificate::from_pem(&certificate, &key, trusted.first().map_or("", |own| &own.pem))
            .and_then(|issued| issued.check(now).map(|()| issued))
            .map_err(|error| self.invalid_data_authority(&error))
    }

    async fn ensure_data_authority(&self) -> Result<Authority, Error> {
        let name = self.validated.names.data_authority_secret();
        if let Some(stored) = self.read_and_own(&name, &["tls.crt", "tls.key"]).await? {
            let authority = Authority::load(stored.pair()).map_err(|error| self.invalid_data_authority(&error))?;
            let is_old = |own: Certificate| is_past_thirds(&own, 2, self.observed.now.as_second());
            if !Certificate::all_in(&authority.pair().certificate).take(1).any(is_old) {
                return Ok(authority);
            }
        }
        let authority = Authority::create(format!("{} data", self.validated.cluster_id), Some(CA_VALIDITY))?;
        let Pair { certificate, key } = authority.pair().clone();
        if self.origin == Origin::Running {
            let note = format!("a new certificate authority for the data port is written to the Secret {name}");
            let cluster = self.observed.cluster.as_ref();
            self.context
                .event(cluster, EventType::Normal, "DataAuthorityCreated", "ChangeTls", note)
                .await;
        }
        self.write(name, [("tls.crt", certificate), ("tls.key", key)], self.data_owners())
            .await?;
        Ok(authority)
    }

    fn invalid_data_authority(&self, cause: &dyn std::fmt::Display) -> Error {
        Error::SecretLost {
            name: self.validated.names.data_authority_secret(),
            problem: format!("holds no usable certificate authority ({cause})"),
            remedy: "put the previous one back, or delete it: clients are then moved to a new authority",
        }
    }
}

/// Returns every usual DNS name of both Services, followed by `dns_names`.
fn own_hosts(names: &ClusterNames, namespace: &str, dns_names: &[String]) -> Vec<String> {
    let forms = |service: String| {
        let qualified = ["", ".svc", ".svc.cluster.local"].map(|suffix| format!("{service}.{namespace}{suffix}"));
        std::iter::once(service).chain(qualified)
    };
    let mut hosts: Vec<String> = [names.client_service(), names.primary_service()]
        .into_iter()
        .flat_map(forms)
        .collect();
    for name in dns_names {
        if !hosts.contains(name) {
            hosts.push(name.clone());
        }
    }
    hosts
}

/// Whether `served` is from this CA, has exactly these names, and is not due for renewal.
fn is_current(served: &ServerCertificate, trusted: &[Certificate], hosts: &[String], now: i64) -> bool {
    served.authorities() == trusted && served.check(now).is_ok() && served.hosts() == hosts && !is_past_thirds(served.leaf(), 1, now)
}

/// Reads a user's certificate, which must cover one of `hosts`. The error names the problem and its remedy.
fn from_secret(secret: Option<&Secret>, hosts: &[String], now: i64) -> Result<ServerCertificate, String> {
    let secret = secret.ok_or("it does not exist: create it in the cluster's namespace, or check the Certificate that should")?;
    if secret.type_.as_deref() != Some(SECRET_TYPE) {
        return Err(format!(
            "its type must be {SECRET_TYPE}: create it with `kubectl create secret tls`"
        ));
    }
    let text = |key: &str| {
        let bytes = secret.data.as_ref().and_then(|data| data.get(key));
        encoding::decode(bytes.map_or(&[], |bytes| &bytes.0)).map_err(|error| format!("{key} {error}"))
    };
    let certificate = ServerCertificate::from_pem(&text("tls.crt")?, &text("tls.key")?, &text("ca.crt")?);
    let certificate = certificate.map_err(|error| error.to_string())?;
    certificate.check(now).map_err(|error| error.to_string())?;
    if !hosts.iter().any(|host| certificate.covers(host)) {
        let own: Vec<String> = certificate.hosts().into_iter().take(8).collect();
        return Err(format!(
            "the certificate's subject alternative names are [{}], and cover none of [{}]: add one to the certificate, or correct tls.dnsNames",
            own.join(", "),
            hosts.join(", ")
        ));
    }
    certificate
        .with_roots(webpki_root_certs::TLS_SERVER_ROOT_CERTS, now)
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{ByteString, jiff::Timestamp};

    use super::*;
    use crate::cluster::{pki::store::bytes, plan::tls::first_to_expire};

    fn secret(hosts: &[String]) -> Secret {
        let authority = Authority::create("test", Some(CA_VALIDITY)).unwrap();
        let Pair { certificate, key } = authority.issue("kvfleet://test/data", hosts, Some(VALIDITY)).unwrap();
        let trusted = authority.pair().certificate.clone();
        Secret {
            type_: Some(SECRET_TYPE.to_owned()),
            data: Some(bytes([("tls.crt", certificate), ("tls.key", key), ("ca.crt", trusted)])),
            ..Secret::default()
        }
    }

    #[test]
    fn unusable_secret_is_rejected_with_its_cause() {
        let hosts = ["prod.apps.svc", "kv.example.org"].map(str::to_owned);
        let now = Timestamp::now().as_second();
        let problem = |secret: Option<&Secret>, now| from_secret(secret, &hosts, now).err().unwrap_or_default();
        for host in ["prod.apps.svc", "*.apps.svc", "*.example.org"] {
            assert_eq!(problem(Some(&secret(&[host.to_owned()])), now), "", "{host}");
        }
        let good = secret(&hosts);
        let opaque = Secret {
            type_: Some("Opaque".to_owned()),
            ..good.clone()
        };
        assert!(problem(None, now).contains("does not exist"));
        assert!(problem(Some(&opaque), now).contains("type must be kubernetes.io/tls"));
        assert!(problem(Some(&good), now + 91 * 86_400).contains("has expired"));
        assert!(problem(Some(&secret(&["other".to_owned()])), now).contains("are [other], and cover none of [prod.apps.svc, "));
    }

    #[test]
    fn chain_expires_with_its_own_authority_and_not_with_an_unused_one() {
        let days = |days: u64| Some(Duration::from_hours(24 * days));
        let unused = Authority::create("unused", days(1)).unwrap();
        for (authority_days, expires_first) in [(10, true), (100, false)] {
            let authority = Authority::create("test", days(authority_days)).unwrap();
            let Pair { certificate, key } = authority.issue("kvfleet://test/data", &["a".to_owned()], days(90)).unwrap();
            let bundle = format!("{}{}", unused.pair().certificate, authority.pair().certificate);

            let first = first_to_expire(&ServerCertificate::from_pem(&certificate, &key, &bundle).unwrap());
            assert_eq!(
                first.pem,
                *if expires_first {
                    &authority.pair().certificate
                } else {
                    &certificate
                }
            );
        }
    }

    #[test]
    fn files_saved_as_utf16_with_crlf_are_read() {
        let hosts = ["prod.apps.svc".to_owned()];
        let now = Timestamp::now().as_second();
        let clean = secret(&hosts);
        let mut saved = clean.clone();
        for file in saved.data.as_mut().unwrap().values_mut() {
            let text = format!("\u{FEFF}{}", str::from_utf8(&file.0).unwrap().replace('\n', "\r\n"));
            *file = ByteString(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
        }
        assert!(from_secret(Some(&saved), &hosts, now).unwrap() == from_secret(Some(&clean), &hosts, now).unwrap());
    }

    #[test]
    fn own_certificate_is_reissued_for_its_age_names_or_authority() {
        let hosts = |extra: &[&str]| {
            let extra: Vec<String> = extra.iter().map(|name| (*name).to_owned()).collect();
            own_hosts(&ClusterNames::new("prod"), "apps", &extra)
        };
        let all = hosts(&["kv.example.org", "prod", "192.0.2.7"]);
        let now = Timestamp::now().as_second();
        let [served, other] = [(); 2].map(|()| from_secret(Some(&secret(&all)), &all, now).unwrap());
        for host in ["prod", "prod.apps", "prod.apps.svc", "prod-primary.apps.svc.cluster.local"] {
            assert!(served.covers(host), "{host}");
        }
        assert!(is_current(&served, served.authorities(), &all, now + 29 * 86_400));
        assert!(!is_current(&served, served.authorities(), &all, now + 31 * 86_400));
        assert!(!is_current(&served, served.authorities(), &hosts(&[]), now));
        assert!(!is_current(&served, other.authorities(), &all, now));
    }
}
