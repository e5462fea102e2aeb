//! Derives the endpoints and the CA bundle of a tenant from `status.tls` of its KvCluster.

use kvfleet_crds::{KvCluster, cluster::TlsMode, names::tenant_endpoint};

use crate::tenant::names::TenantNames;

/// The values that a client needs to reach a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    /// Uses https only if the cluster requires TLS.
    pub endpoint: String,
    pub tls_endpoint: Option<String>,
    /// Absent without TLS, and if the certificate's Secret has no CA.
    pub ca_bundle: Option<String>,
}

impl Connection {
    pub fn of(names: &TenantNames, cluster: &KvCluster) -> Self {
        let tls = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
        let tls = tls.filter(|tls| tls.mode != TlsMode::Off);
        let tls_endpoint = tls.and_then(|tls| Some(tenant_endpoint(tls.endpoint.as_ref()?, &names.tenant)));
        let is_required = tls.is_some_and(|tls| tls.mode == TlsMode::Required);
        Connection {
            endpoint: tls_endpoint
                .clone()
                .filter(|_| is_required)
                .unwrap_or_else(|| names.endpoint.clone()),
            tls_endpoint,
            ca_bundle: tls.and_then(|tls| tls.ca_bundle.clone()),
        }
    }
}
