//! Finds peer addresses from the settings and from the members saved in the data directory. The addresses are not trusted: a peer must
//! present a certificate of the cluster, and the leader decides on membership.

use std::{path::Path, time::Duration};

use crate::{
    config::{Config, Mode},
    data_dir,
};

const DNS_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the peer addresses of the other members. The saved ones come first, because they are the most recent.
pub async fn peers(config: &Config, directory: &Path) -> Vec<String> {
    let path = directory.to_owned();
    let saved = tokio::task::spawn_blocking(move || data_dir::load_members(&path))
        .await
        .unwrap_or_default();
    let Mode::Cluster { standalone, discover, .. } = &config.mode else {
        return Vec::new();
    };
    let own_address = config.addresses.peer.as_ref().map(|peer| peer.advertise.as_str());
    let mut addresses: Vec<String> = Vec::new();
    let listed = standalone.members.iter().map(|member| member.peer.clone());
    let resolved = match discover {
        Some(name) => resolve(name).await,
        None => Vec::new(),
    };
    for address in saved.into_iter().map(|member| member.peer).chain(listed).chain(resolved) {
        if own_address != Some(address.as_str()) && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

/// Resolves a name to all of its `ip:port` addresses. A failure returns none, since a later attempt may succeed.
async fn resolve(name: &str) -> Vec<String> {
    match tokio::time::timeout(DNS_TIMEOUT, tokio::net::lookup_host(name)).await {
        Ok(Ok(addresses)) => addresses.map(|address| address.to_string()).collect(),
        Ok(Err(error)) => {
            tracing::warn!(name, %error, "the name of --discover cannot be resolved");
            Vec::new()
        }
        Err(_) => {
            tracing::warn!(name, "the name of --discover was not resolved within {DNS_TIMEOUT:?}");
            Vec::new()
        }
    }
}
