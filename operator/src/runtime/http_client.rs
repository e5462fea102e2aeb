//! The HTTP client settings for servers that the operator does not trust: OIDC issuers and kvbackup pods.

use std::{error::Error, io, iter::successors, sync::Arc};

use reqwest::{Client, ClientBuilder, redirect::Policy};
use rustls::{ClientConfig, RootCertStore};

/// Returns the builder of a client that trusts only `roots`, follows no redirect and keeps no idle connection.
pub fn builder(roots: RootCertStore) -> ClientBuilder {
    let tls = ClientConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
}

/// Returns the first cause of `error` that has the type `T`.
pub fn find_cause<T: Error + 'static>(error: &reqwest::Error) -> Option<&T> {
    let mut causes = successors(error.source(), |&cause| match cause.downcast_ref::<io::Error>() {
        // The `source` of an I/O error skips the error that it wraps.
        Some(wrapper) => wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => cause.source(),
    });
    causes.find_map(|cause| cause.downcast_ref())
}
