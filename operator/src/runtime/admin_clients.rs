//! Cache of one [`AdminClient`] per cluster, built from the Secret with the operator's certificate. Each client trusts only the members of
//! its cluster.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{Api, Client, ResourceExt};
use kvfleet_client::admin::{AdminClient, AdminTls};
use kvfleet_crds::{
    KvCluster,
    names::{ClusterNames, LABEL_CLUSTER_ID, PORT_ADMIN},
};

use super::{
    caches::secret_changes::SecretChanges,
    key::{Key, key},
    lease::{epoch::Epoch, guard::LeaseGuard},
    locked::Locked,
};
use crate::error::Error;

/// Time for which the operator's certificate is cached while its Secret is not watched.
const UNWATCHED_TTL: Duration = Duration::from_secs(10);
/// Time for which a failure to read or use the certificate is cached, so that all waiting reconciles together cost one request per second.
const ERROR_TTL: Duration = Duration::from_secs(1);

/// A member's pod name, its admin address, and whether the pod is ready.
pub type MemberPort = (String, SocketAddr, bool);

pub struct AdminClients {
    client: Client,
    guard: LeaseGuard,
    secrets: Arc<SecretChanges>,
    cached: Locked<HashMap<Key, CachedClient>>,
}

struct CachedClient {
    /// A KvCluster that is recreated under the same name has different certificates.
    cluster_uid: Option<String>,
    version: Option<String>,
    checked_at: Instant,
    /// The last client that was built successfully. It stays valid when a later read of the Secret fails.
    client: Option<AdminClient>,
    /// The error of the last attempt to build a client.
    last_error: Option<String>,
}

impl CachedClient {
    fn is_fresh(&self, secrets: &SecretChanges, cluster: &Key) -> bool {
        secrets.is_current(cluster, self.checked_at, UNWATCHED_TTL) && (self.last_error.is_none() || self.checked_at.elapsed() < ERROR_TTL)
    }

    fn result(&self) -> Result<AdminClient, Error> {
        let reason = || self.last_error.clone().unwrap_or_else(|| "there is no certificate yet".to_owned());
        self.client.clone().ok_or_else(|| Error::Pending(reason()))
    }
}

impl AdminClients {
    pub fn new(client: Client, guard: LeaseGuard, secrets: Arc<SecretChanges>) -> Self {
        AdminClients {
            client,
            guard,
            secrets,
            cached: Locked::default(),
        }
    }

    /// Drops the cached client of a cluster, after a new certificate was issued or the old one was rejected.
    pub fn invalidate(&self, cluster: &Key) {
        self.cached.lock().remove(cluster);
    }

    /// Drops the clients of deleted clusters.
    pub fn retain(&self, exists: impl Fn(&Key) -> bool) {
        self.cached.lock().retain(|cluster, _| exists(cluster));
    }

    /// Returns the error of the last attempt to read or use the operator's certificate for a cluster.
    pub fn last_error(&self, cluster: &Key) -> Option<String> {
        self.cached.lock().get(cluster).and_then(|cached| cached.last_error.clone())
    }

    /// Returns the client for a cluster's members. If the certificate cannot be read or used, returns the last good client.
    ///
    /// # Errors
    /// [`Error::Pending`] with the reason while there is no usable certificate.
    pub async fn get(&self, cluster: &KvCluster) -> Result<AdminClient, Error> {
        let key = key(cluster);
        let cluster = cluster.uid();
        if let Some(cached) = self.cached.lock().get(&key)
            && cached.cluster_uid == cluster
            && cached.is_fresh(&self.secrets, &key)
        {
            return cached.result();
        }
        let start = Instant::now();
        let read = self.read_secret(&key).await;
        let mut clients = self.cached.lock();
        let cached = clients.entry(key.clone()).or_insert_with(|| CachedClient {
            cluster_uid: cluster.clone(),
            version: None,
            checked_at: Instant::now(),
            client: None,
            last_error: None,
        });
        if cached.cluster_uid != cluster {
            cached.client = None;
            cached.version = None;
            cached.cluster_uid = cluster;
        }
        // Use the start time, so that a change during the read is noticed. After a failure use the current time, so that a read that timed
        // out is not retried immediately.
        cached.checked_at = if read.is_ok() { start } else { Instant::now() };
        let built = read.and_then(|secret| {
            let is_unchanged = cached.version == secret.resource_version();
            let fenced = |client: AdminClient| client.with_fence(Epoch::new(self.guard.clone()));
            let client = match &cached.client {
                Some(client) if is_unchanged => client.clone(),
                _ => client_from_secret(&secret).map(fenced)?,
            };
            Ok((client, secret.resource_version()))
        });
        match built {
            Ok((client, version)) => {
                cached.client = Some(client);
                cached.version = version;
                cached.last_error = None;
            }
            Err(error) => {
                let error = crate::error::chain(&error);
                if cached.last_error.as_ref() != Some(&error) {
                    let (namespace, cluster) = key;
                    tracing::info!(namespace, cluster, error, "the operator's certificate cannot be used");
                }
                cached.last_error = Some(error);
            }
        }
        cached.result()
    }

    async fn read_secret(&self, (namespace, cluster): &Key) -> Result<Secret, Error> {
        let name = ClusterNames::new(cluster).operator_tls_secret();
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        secrets
            .get_opt(&name)
            .await
            .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?
            .ok_or_else(|| Error::Pending(format!("the Secret {name} does not exist yet")))
    }
}

fn client_from_secret(secret: &Secret) -> Result<AdminClient, Error> {
    let name = secret.name_any();
    let entry = |key: &str| {
        secret
            .data
            .as_ref()
            .and_then(|data| data.get(key))
            .map(|bytes| bytes.0.clone())
            .ok_or_else(|| Error::Pending(format!("the Secret {name} has no {key} yet")))
    };
    let cluster_id = secret
        .labels()
        .get(LABEL_CLUSTER_ID)
        .ok_or_else(|| Error::Pending(format!("the Secret {name} has no label {LABEL_CLUSTER_ID} yet")))?;
    let material = AdminTls {
        ca_pem: entry("ca.crt")?,
        cert_pem: entry("tls.crt")?,
        key_pem: entry("tls.key")?,
    };
    AdminClient::new(&material, cluster_id).map_err(Error::member(format!("use the certificate of Secret {name}")))
}

/// Returns `None` if the pod has no IP address or has terminated.
pub fn member_port(pod: &Pod) -> Option<MemberPort> {
    let status = pod.status.as_ref()?;
    if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) {
        return None;
    }
    let address: IpAddr = status.pod_ip.as_deref()?.parse().ok()?;
    Some((pod.name_any(), SocketAddr::new(address, PORT_ADMIN), is_ready(pod)))
}

pub fn is_ready(pod: &Pod) -> bool {
    pod.status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten())
        .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use hyper::{Response, server::conn::http1, service::service_fn};
    use hyper_util::rt::TokioIo;
    use kvfleet_api::admin::EPOCH_HEADER;
    use kvfleet_client::admin;
    use kvfleet_identity::{Authority, Role, TlsMaterial};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::runtime::lease::guard::ClockReading;

    const CLUSTER: &str = "0b0e7c1e-5a3f-4c57-9d56-1f0a6c1d2e3f";

    /// The connection number and the epoch of each call.
    type Calls = Arc<Locked<Vec<(u32, u64)>>>;

    /// Starts a member that responds to every request with an empty list, and returns a fenced client for it.
    async fn fake_member(guard: &LeaseGuard) -> (AdminClient, SocketAddr, Calls) {
        let authority = Authority::create(CLUSTER, None).unwrap();
        let [member_tls, operator] = [Role::Member, Role::Operator].map(|role| {
            let pair = authority.issue(role.identity(CLUSTER), &[], None).unwrap();
            AdminTls {
                ca_pem: authority.pair().certificate.clone().into(),
                cert_pem: pair.certificate.into(),
                key_pem: pair.key.into(),
            }
        });
        let material = TlsMaterial::from_pem(&member_tls.ca_pem, &member_tls.cert_pem, &member_tls.key_pem).unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(material.server(CLUSTER, &[Role::Operator]).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let calls = Calls::default();
        let recorded = calls.clone();
        tokio::spawn(async move {
            for number in 0..=u32::MAX {
                let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
                let recorded = recorded.clone();
                let service = service_fn(move |request| {
                    recorded
                        .lock()
                        .push((number, request.headers()[EPOCH_HEADER].to_str().unwrap().parse().unwrap()));
                    std::future::ready(Response::builder().body("[]".to_owned()))
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        let client = AdminClient::new(&operator, CLUSTER).unwrap();
        (client.with_fence(Epoch::new(guard.clone())), address, calls)
    }

    #[tokio::test]
    async fn calls_reuse_the_connection_and_are_fenced() {
        let guard = LeaseGuard::new(Duration::from_secs(60), ClockReading::now());
        let (client, address, calls) = fake_member(&guard).await;
        client.tenants(address).await.unwrap();
        client.transfer_leadership(address).await.unwrap();
        guard.end();
        assert!(matches!(client.transfer_leadership(address).await, Err(admin::Error::Fenced)));
        client.tenants(address).await.unwrap();
        assert_eq!(*calls.lock(), [(0, guard.epoch()); 3]);
    }
}
