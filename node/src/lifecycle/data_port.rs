//! Serves the data port and the Redis port on top of a running group.

use std::{path::Path, sync::Arc};

use axum::http::HeaderValue;
use kvfleet_identity::ClusterId;
use kvfleet_node_core::{
    admin::AdminContext,
    app::{Accounts, App},
    auth::Authenticator,
    changefeed::Feeds,
    http::{self, Server},
    ingress::{
        DataPort, PortTls,
        relay::{self, Relay},
    },
    net::data_tls::DataTls,
    runtime::descriptors::FdBudget,
};

use super::{error::LifecycleError, process::Process};
use crate::redis::{self, RedisServer};

/// Loads the files that control access to the data port. The tenant runtime keeps reloading them.
pub(super) fn load_access(
    process: &Process,
    cluster: ClusterId,
    token_keys: &Path,
    tls_dir: &Path,
) -> Result<(Authenticator, Arc<DataTls>), LifecycleError> {
    let _entered = process.tenant_runtime.enter();
    let auth = Authenticator::open(token_keys, tls_dir, cluster)?;
    let settings = auth.clone();
    let tls = DataTls::open(tls_dir, move || settings.tls_mode());
    Ok((
        auth,
        tls.map_err(|error| LifecycleError::Failed(format!("cannot set up TLS: {error}")))?,
    ))
}

type Opened = (Server, Option<RedisServer>, Arc<Relay>, Arc<PortTls>);

/// Starts serving. The listener, its connections and all requests run on the tenant runtime.
pub(super) fn open(process: &Process, member: &AdminContext, feeds: Feeds) -> Result<Opened, LifecycleError> {
    let _entered = process.tenant_runtime.enter();
    let listener = process.ports.data.listen()?;
    let limiter = Arc::clone(&process.ports.data.limiter);
    let AdminContext {
        group,
        views,
        tls,
        auth,
        data_tls,
        ..
    } = member.clone();

    let keys = auth.clone();
    group.set_token_verifier(Box::new(move |token| keys.verify_join_token(token)));

    let shard = process.config.shard;
    let peer = process.config.addresses.peer.as_ref();
    let addresses = peer.and_then(|peer| relay::derive_addresses(&peer.advertise, shard, process.ports.data.local.port()));
    let tls = addresses.is_some().then_some(tls);
    let relay = Relay::new(shard, addresses.zip(tls.clone()), FdBudget::current().relay);

    let app = App::new(group, views, feeds).with_access(auth.clone());
    let port = Arc::new(DataPort {
        accounts: Accounts::new(app.clone()),
        app,
        auth,
        relay: Arc::clone(&relay),
        metrics: process.requests.clone(),
        name: HeaderValue::from_bytes(process.config.name.as_bytes()).ok(),
        spans: process.spans.clone(),
    });

    let tls = PortTls::new(tls, data_tls);
    let redis = process.ports.redis.as_ref().map(|socket| {
        let tls = (member.tls.clone(), &*tls);
        let server = redis::serve(socket.listen()?, Arc::clone(&limiter), Arc::clone(&port), tls, &process.config);
        server.map_err(|error| LifecycleError::Failed(format!("cannot serve the Redis port: {error}")))
    });
    let redis = redis.transpose()?;

    let handler = port.handler();
    Ok((
        http::serve_with_tls(listener, limiter, Some(Arc::clone(&tls)), handler),
        redis,
        relay,
        tls,
    ))
}
