//! Caches of kinds whose CRD or RBAC permission may be missing. The other controllers work without them.

use std::{fmt::Debug, time::Duration};

use futures::{FutureExt, future};
use kube::{Api, Resource, api::ListParams, core::NamespaceResourceScope};
use kvfleet_sync::backoff::doubled;
use serde::de::DeserializeOwned;

use super::{
    store::Storable,
    typed::{Presence, TypedCache, WatchTask},
    unreadable::open_tolerant,
    watch,
};
use crate::error::chain;

const MIN_RETRY: Duration = Duration::from_millis(500);
const MAX_RETRY: Duration = Duration::from_secs(30);

/// Like [`open_tolerant`], but the watch starts only when the kind can be listed. Until then, one warning is logged.
pub fn open_optional<K>(
    api: Api<K>,
    trim: fn(&mut K),
    watches: &mut Vec<WatchTask>,
    notify: impl Fn(&K, Presence) + Send + 'static,
) -> TypedCache<K>
where
    K: Storable<Scope = NamespaceResourceScope>,
{
    let mut delayed = Vec::new();
    let cache = open_tolerant(api.clone(), watch::config(), trim, &mut delayed, notify);
    watches.push(wait_until_served(api).then(|()| future::join_all(delayed)).map(drop).boxed());
    cache
}

async fn wait_until_served<K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned>(api: Api<K>) {
    let mut delay = MIN_RETRY;
    let mut is_logged = false;
    while let Err(error) = api.list_metadata(&ListParams::default().limit(1)).await {
        if !is_logged && matches!(&error, kube::Error::Api(status) if matches!(status.code, 403 | 404)) {
            is_logged = true;
            tracing::warn!(kind = %K::kind(&()), error = %chain(&error), "this kind is not reconciled until its CRD and the operator's RBAC are installed");
        }
        tokio::time::sleep(delay).await;
        delay = doubled(delay, 1, MAX_RETRY);
    }
}
