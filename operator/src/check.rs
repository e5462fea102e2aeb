//! Read-only checks of an installation. They run before an operator pod starts and in `helm test`.

use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client, api::ListParams};
use kvfleet_crds::{GROUP, KvCluster, Tenant, VERSION, definition};
use serde_json::Value;

use crate::{
    config::Config,
    error::{Error, chain},
    runtime::caches::scope::Scope,
};

/// Time for newly applied CRDs to be published, and for a newly started operator to acquire the Lease.
pub const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The operator also runs without the CRDs of the other kinds.
const REQUIRED_KINDS: [&str; 2] = ["KvCluster", "Tenant"];

/// Checks that the API server knows every field that this operator reads and writes. The API server prunes unknown fields, including the
/// status that keeps the operator from repeating a step. Newer CRDs pass.
///
/// # Errors
/// [`Error::Pending`] lists the missing fields.
pub async fn crds(client: &Client, timeout: Duration) -> Result<(), Error> {
    let expected = definition::all();
    retry_for(timeout, async || {
        let served = served_schemas(client).await?;
        let mut missing = Vec::new();
        for definition in &expected {
            let kind = definition.pointer("/spec/names/kind").and_then(Value::as_str).unwrap_or_default();
            let schema = served.pointer(&format!("/components/schemas/dev.kvfleet.{VERSION}.{kind}"));
            if schema.is_none() && !REQUIRED_KINDS.contains(&kind) {
                tracing::warn!(kind, "this kind is not reconciled until its CRD is installed");
                continue;
            }
            find_missing(definition::schema(definition), schema, kind, &mut missing);
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(Error::Pending(format!(
            "the CustomResourceDefinitions are missing or older than this operator: upgrade the release that installs them (crds.install), \
             or run `kubectl apply --server-side --force-conflicts -f crds/generated` of this version. Missing: {}",
            missing.join(", ")
        )))
    })
    .await
}

/// Checks that the CRDs are up to date, that the account can list KvClusters and Tenants in every scope, and that a replica renews the Lease.
pub async fn installation(client: &Client, config: &Config, timeout: Duration) -> Result<(), Error> {
    crds(client, timeout).await?;
    let limit_one = ListParams::default().limit(1);
    for scope in Scope::from_namespaces(&config.watch_namespaces) {
        let clusters: Api<KvCluster> = scope.api(client);
        let tenants: Api<Tenant> = scope.api(client);
        clusters
            .list_metadata(&limit_one)
            .await
            .map_err(Error::kubernetes("list KvClusters"))?;
        tenants.list_metadata(&limit_one).await.map_err(Error::kubernetes("list Tenants"))?;
    }
    let namespace = &config.namespace;
    let name = &config.lease_name;
    let leases: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let renew_time = async || {
        let lease = leases.get_opt(name).await.map_err(Error::kubernetes("read the Lease"))?;
        Ok::<_, Error>(lease.and_then(|lease| lease.spec?.renew_time))
    };
    // Wait for a change instead of checking the age, because the clocks of two nodes may differ.
    let before = renew_time().await?;
    retry_for(timeout.max(config.lease_duration), async || match renew_time().await? {
        now @ Some(_) if now != before => Ok(()),
        _ => Err(Error::Pending(format!(
            "no operator renews the Lease {namespace}/{name}: check the pods of the Deployment {name} and their logs"
        ))),
    })
    .await?;
    tracing::info!("the CRDs are up to date, KvClusters and Tenants can be read, and an operator is active");
    Ok(())
}

/// Reads the schemas from the OpenAPI document, which every account may read. Reading the CRDs would need a cluster-wide permission.
async fn served_schemas(client: &Client) -> Result<Value, Error> {
    let request = hyper::Request::get(format!("/openapi/v3/apis/{GROUP}/{VERSION}")).body(Vec::new());
    match client.request(request.expect("a constant path is a valid request")).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Value::Null),
        response => response.map_err(Error::kubernetes(
            "read the OpenAPI document (the chart's crds.check: false skips this)",
        )),
    }
}

/// Appends the paths of the outermost fields of `expected` that are not served.
fn find_missing(expected: &Value, served: Option<&Value>, path: &str, missing: &mut Vec<String>) {
    let Some(served) = served else {
        return missing.push(path.to_owned());
    };
    for (name, field) in expected.get("properties").and_then(Value::as_object).into_iter().flatten() {
        let found = served.get("properties").and_then(|fields| fields.get(name));
        find_missing(field, found, &format!("{path}.{name}"), missing);
    }
    if let Some(items) = expected.get("items") {
        find_missing(items, served.get("items"), &format!("{path}[]"), missing);
    }
}

async fn retry_for(timeout: Duration, attempt: impl AsyncFn() -> Result<(), Error>) -> Result<(), Error> {
    let start = Instant::now();
    loop {
        let timed_out = |_| {
            Err(Error::Pending(
                "the API server does not respond: check the network policies of this namespace".to_owned(),
            ))
        };
        match tokio::time::timeout(TIMEOUT, attempt()).await.unwrap_or_else(timed_out) {
            Err(error) if start.elapsed() < timeout => tracing::debug!(error = %chain(&error), "check failed, retrying"),
            result => return result,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_crd_fails_and_newer_crd_passes() {
        let [cluster, ..] = definition::all();
        let newer = definition::schema(&cluster);
        let mut older = newer.clone();
        let shard = older.pointer_mut("/properties/status/properties/shards/items/properties").unwrap();
        shard.as_object_mut().unwrap().remove("formation");
        let mut missing = Vec::new();
        find_missing(&older, Some(newer), "KvCluster", &mut missing);
        assert!(missing.is_empty());
        find_missing(newer, Some(&older), "KvCluster", &mut missing);
        assert_eq!(missing, ["KvCluster.status.shards[].formation"]);
    }
}
