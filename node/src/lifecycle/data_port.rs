//! Serves the data port on top of a running group.

use std::{path::Path, sync::Arc};

use axum::http::HeaderValue;
use kvfleet_identity::ClusterId;

use super::{error::LifecycleError, process::Process};
use crate::{
    app::App,
    auth::Authenticator,
    changefeed::Feeds,
    http::{
        self, DataPort, Server,
        relay::{self, Relay},
    },
    net::tls::TlsDirectory,
    raft::Group,
    runtime::descriptors::FdBudget,
    state::Views,
};

/// Starts serving. The listener, its connections and all requests run on the tenant runtime.
pub(super) fn open(
    process: &Process,
    cluster: ClusterId,
    token_keys: &Path,
    tls: TlsDirectory,
    group: Group,
    views: Views,
    feeds: Feeds,
) -> Result<(Server, Arc<Relay>), LifecycleError> {
    let _entered = process.tenant_runtime.enter();
    let (listener, limiter) = (process.ports.data.listen()?, Arc::clone(&process.ports.data.limiter));
    let auth = Authenticator::open(token_keys, tls.directory(), cluster)?;
    let keys = auth.clone();
    group.set_token_verifier(Box::new(move |token| keys.verify_join_token(token)));
    let (shard, peer) = (process.config.shard, process.config.addresses.peer.as_ref());
    let addresses = peer.and_then(|peer| relay::derive_addresses(&peer.advertise, shard, process.ports.data.local.port()));
    let tls = addresses.is_some().then_some(tls);
    let relay = Relay::new(shard, addresses.zip(tls.clone()), FdBudget::current().relay);
    let port = Arc::new(DataPort {
        app: App::new(group, views, feeds),
        auth,
        relay: Arc::clone(&relay),
        metrics: process.requests.clone(),
        name: HeaderValue::try_from(&process.config.name).ok(),
        spans: process.spans.clone(),
    });
    let handler = move |request| Arc::clone(&port).handle(request);
    Ok((http::serve_with_members(listener, limiter, tls, handler), relay))
}
