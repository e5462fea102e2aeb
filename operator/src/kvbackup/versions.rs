//! Reads the versions of the user's Secrets and ConfigMaps, which a kvbackup pod loads only at startup.

use std::{collections::BTreeSet, fmt::Debug};

use k8s_openapi::{
    NamespaceResourceScope,
    api::core::v1::{ConfigMap, Secret},
};
use kube::{Api, Resource, ResourceExt};
use kvfleet_crds::backup::Repository;
use serde::de::DeserializeOwned;

use super::bucket;
use crate::{error::Error, runtime::context::Context};

/// Returns the resource versions of the credentials, the proxy's Secret and the CA bundle. Missing objects are omitted.
pub async fn of_repository(context: &Context, namespace: &str, repository: &Repository) -> Result<Vec<String>, Error> {
    let Some(bucket) = bucket::of(repository) else {
        return Ok(Vec::new());
    };
    let mut secrets = BTreeSet::new();
    secrets.extend(
        bucket
            .credentials
            .into_iter()
            .filter_map(|variable| Some(variable.value_from?.secret_key_ref?.name)),
    );
    secrets.extend(repository.proxy.as_ref().and_then(|proxy| proxy.url_secret.clone()));
    let mut versions = Vec::new();
    for name in secrets {
        versions.extend(of::<Secret>(context, namespace, &name).await?);
    }
    if let Some(bundle) = bucket.ca_bundle {
        versions.extend(of::<ConfigMap>(context, namespace, &bundle.config_map).await?);
    }
    Ok(versions)
}

/// Returns the resource version of an object, if it exists.
pub async fn of<K>(context: &Context, namespace: &str, name: &str) -> Result<Option<String>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let object = Api::<K>::namespaced(context.client.clone(), namespace).get_metadata_opt(name).await;
    let object = object.map_err(Error::kubernetes(format!("read {} {namespace}/{name}", K::kind(&()))))?;
    Ok(object.and_then(|object| object.resource_version()))
}
