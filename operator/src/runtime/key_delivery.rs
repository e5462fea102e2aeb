//! Delivers an issuer's new key to a member that has received a token with it (docs/internals/adr/0004).
//!
//! Each member of a cluster with ServiceAccount or OIDC grants has one long poll. The members' Secret remains the durable copy of the keys.

use std::{collections::HashMap, net::SocketAddr, sync::Arc, time::Duration};

use kvfleet_api::{Code, access::IssuerKeySet};
use kvfleet_client::admin::{self, AdminClient};
use kvfleet_crds::{KvCluster, cluster::KUBERNETES_ISSUER};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::sleep,
};

use super::{admin_clients::member_port, context::Context, issuers::Source, key::Key};

/// Bounds the open connections. Other members get new keys only through their Secret.
const MAX_MEMBERS: usize = 256;
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two polls, which bounds the requests that a flood of bad tokens causes.
const POLL_PAUSE: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Delay for a member of a release without the route.
const UNSUPPORTED_DELAY: Duration = Duration::from_secs(60);

/// Keeps one task for each member. Never returns.
pub async fn run(context: Arc<Context>) {
    let mut tasks = JoinSet::new();
    let mut running = HashMap::<_, AbortHandle>::new();
    loop {
        let mut previous = std::mem::take(&mut running);
        for member in members(&context) {
            let start = || tasks.spawn(serve(context.clone(), member.0.clone(), member.1));
            let task = previous.remove(&member).unwrap_or_else(start);
            // Two pods may briefly report the same address.
            if let Some(duplicate) = running.insert(member, task) {
                duplicate.abort();
            }
        }
        previous.values().for_each(AbortHandle::abort);
        while tasks.try_join_next().is_some() {}
        sleep(SYNC_INTERVAL).await;
    }
}

/// Prefers clusters with OIDC issuers, which change their keys far more often than Kubernetes.
fn members(context: &Context) -> Vec<(Key, SocketAddr)> {
    let caches = &context.caches;
    let mut clusters: Vec<Key> = context.externally_granted.lock().iter().cloned().collect();
    clusters.sort_by_cached_key(|key| caches.cluster(key).is_none_or(|cluster| cluster.spec.auth.issuers.is_empty()));
    let of_cluster = |key: Key| {
        caches
            .pods(&key)
            .into_iter()
            .filter_map(move |pod| Some((key.clone(), member_port(&pod)?.1)))
    };
    clusters.into_iter().flat_map(of_cluster).take(MAX_MEMBERS).collect()
}

async fn serve(context: Arc<Context>, key: Key, address: SocketAddr) {
    loop {
        let mut delay = RETRY_DELAY;
        if let Some(cluster) = context.caches.cluster(&key)
            && let Ok(admin) = context.admins.get(&cluster).await
        {
            match deliver(&context, &key, &admin, address).await {
                Ok(()) => delay = POLL_PAUSE,
                Err(error) if error.code() == Some(Code::RouteNotFound) => delay = UNSUPPORTED_DELAY,
                // The reconcile reports a member that does not respond.
                Err(error) => tracing::debug!(%address, %error, "cannot deliver issuer keys"),
            }
        }
        sleep(delay).await;
    }
}

async fn deliver(context: &Context, key: &Key, admin: &AdminClient, address: SocketAddr) -> Result<(), admin::Error> {
    let outdated = admin.outdated_issuers(address).await?;
    let Some(cluster) = context.caches.cluster(key) else {
        return Ok(());
    };
    let push = |(name, source)| async move {
        let Some(keys) = context.issuers.refresh(&source).await else {
            return Ok(());
        };
        admin
            .put_issuer_keys(address, &IssuerKeySet::new(name, &keys.url, keys.jwks.clone()))
            .await
    };
    let wanted = sources(&cluster).into_iter().filter(|(name, _)| outdated.contains(name));
    futures::future::join_all(wanted.map(push)).await.into_iter().collect()
}

/// Returns the issuers whose keys are fetched, by name.
fn sources(cluster: &KvCluster) -> Vec<(String, Source)> {
    let oidc = cluster
        .spec
        .auth
        .issuers
        .iter()
        .filter_map(|issuer| Some((issuer.name.clone(), Source::of(issuer)?)));
    oidc.chain([(KUBERNETES_ISSUER.to_owned(), Source::Kubernetes)]).collect()
}
