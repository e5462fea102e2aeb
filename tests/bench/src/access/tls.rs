//! Compares TLS 1.3 with plain HTTP/1.1 on open connections. The load generator's share of the encryption runs on the same CPUs.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use kvfleet_harness::{
    group::{GroupConfig, TlsMode},
    wait,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};

use super::measure::{CONNECTIONS, compare_rates, load_of};
use crate::{
    cluster::Cluster,
    load::{self, Callers},
    request::Operation,
};

pub(super) fn run(cluster: &Cluster, group: &GroupConfig, rounds: usize) -> Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&group.data_ca()?)?)?;
    let builder =
        ClientConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider())).with_safe_default_protocol_versions()?;
    let encrypted = Callers {
        tls: Some(Arc::new(builder.with_root_certificates(roots).with_no_client_auth())),
        ..Callers::default()
    };
    group.set_tls_mode(TlsMode::Optional)?;
    let probe = load_of(cluster, Operation::Any, 1, Duration::from_millis(100));
    wait::blocking(Duration::from_secs(30), || load::run_checked(&probe, &encrypted).ok())?;
    for operation in [Operation::Any, Operation::Gets, Operation::Puts] {
        let run = |callers: &Callers, duration| load::run_checked(&load_of(cluster, operation, CONNECTIONS, duration), callers);
        let label = format!("TLS relative to plain, {operation:?}");
        compare_rates(
            &label,
            rounds,
            |duration| run(&Callers::default(), duration),
            |duration| run(&encrypted, duration),
        )?;
    }
    group.set_tls_mode(TlsMode::Off)
}
