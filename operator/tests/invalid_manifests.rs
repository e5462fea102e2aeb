//! The API server refuses every manifest of `e2e/fixtures/invalid` with the message on its first line, and takes every example.
//!
//! Against the API server of `KVFLEET_TEST_KUBECONFIG`, without a running operator: what is refused here is refused by the schema alone.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

#[path = "support/place.rs"]
mod place;

use std::{fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use kube::{
    api::{GetParams, Patch, PatchParams, PostParams},
    core::{DynamicObject, Request},
};
use kvfleet_crds::KvCluster;
use place::Place;
use serde::Deserialize;
use serde_json::{Value, json};

/// The manifests of a folder of the checkout: their paths and texts.
fn manifests(folder: &str) -> Result<Vec<(String, String)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "yaml") {
            found.push((path.display().to_string(), fs::read_to_string(&path)?));
        }
    }
    Ok(found)
}

fn documents(text: &str) -> Result<Vec<Value>> {
    serde_yaml::Deserializer::from_str(text)
        .map(|document| Ok(Value::deserialize(document)?))
        .collect()
}

/// Creates the object, or replaces the one of its name, with the strict validation of fields that `kubectl apply` asks for.
async fn submit(Place { client, namespace, .. }: &Place, document: &Value) -> kube::Result<DynamicObject> {
    let text = |pointer: &str| document.pointer(pointer).and_then(Value::as_str).unwrap();
    let plural = format!("{}s", text("/kind").to_lowercase());
    let path = format!("/apis/{}/namespaces/{namespace}/{plural}", text("/apiVersion"));
    let body = serde_json::to_vec(document).unwrap();
    let mut request = Request::new(&path).create(&PostParams::default(), body).unwrap();
    *request.uri_mut() = format!("{path}?fieldValidation=Strict").parse().unwrap();
    match client.request(request).await {
        Err(kube::Error::Api(status)) if status.code == 409 => {
            let name = text("/metadata/name");
            let stored: DynamicObject = client
                .request(Request::new(&path).get(name, &GetParams::default()).unwrap())
                .await?;
            let mut changed = document.clone();
            *changed.pointer_mut("/metadata").unwrap() = json!({ "name": name, "resourceVersion": stored.metadata.resource_version });
            let body = serde_json::to_vec(&changed).unwrap();
            let mut request = Request::new(&path).replace(name, &PostParams::default(), body).unwrap();
            *request.uri_mut() = format!("{path}/{name}?fieldValidation=Strict").parse().unwrap();
            client.request(request).await
        }
        answer => answer,
    }
}

async fn refused(place: &Place, text: &str) -> Result<()> {
    let expected = text
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("# expect: "))
        .context("the first line is not `# expect: TEXT`")?;
    let mut documents = documents(text)?;
    let bad = documents.pop().context("no document")?;
    for good in documents {
        let taken = submit(place, &good).await;
        taken.context("a document before the last was refused")?;
    }
    match submit(place, &bad).await {
        Ok(_) => bail!("accepted"),
        Err(kube::Error::Api(status)) => {
            ensure!(status.message.contains(expected), "expected `{expected}`, got `{}`", status.message);
            Ok(())
        }
        Err(other) => Err(other.into()),
    }
}

#[tokio::test]
async fn every_invalid_manifest_is_refused_with_its_message() -> Result<()> {
    let place = Place::new("invalid-manifests").await?;
    let manifests = manifests("e2e/fixtures/invalid")?;
    let (files, mut failures) = (manifests.len(), Vec::new());
    for (path, text) in manifests {
        if let Err(failure) = refused(&place, &text).await {
            failures.push(format!("{path}: {failure:#}"));
        }
    }
    ensure!(files > 50, "only {files} manifests were found");
    ensure!(failures.is_empty(), "{} of {files}:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

#[tokio::test]
async fn every_example_is_taken() -> Result<()> {
    let place = Place::new("invalid-manifests").await?;
    let mut taken = 0;
    for (path, text) in manifests("examples")? {
        for document in documents(&text)? {
            submit(&place, &document).await.context(path.clone())?;
            taken += 1;
        }
    }
    ensure!(taken >= 6, "only {taken} documents were found");
    Ok(())
}

#[tokio::test]
async fn the_scale_subresource_is_held_to_the_same_rules() -> Result<()> {
    let place = Place::new("invalid-manifests").await?;
    place.create_cluster(json!({})).await?;
    let clusters = place.api::<KvCluster>();
    assert_eq!(clusters.get_scale("prod").await?.spec.and_then(|spec| spec.replicas), Some(3));
    let to = |replicas: i32| Patch::Merge(json!({ "spec": { "replicas": replicas } }));
    let scaled = clusters.patch_scale("prod", &PatchParams::default(), &to(5)).await?;
    assert_eq!(scaled.spec.and_then(|spec| spec.replicas), Some(5));
    match clusters.patch_scale("prod", &PatchParams::default(), &to(4)).await {
        Err(kube::Error::Api(status)) => {
            ensure!(status.message.contains("replicas must be 1, 3, 5 or 7"), "{}", status.message);
            Ok(())
        }
        other => bail!("expected a refusal, got {other:?}"),
    }
}

#[tokio::test]
async fn unusual_values_that_can_run_are_accepted() -> Result<()> {
    let place = Place::new("invalid-manifests").await?;
    let digest = format!("sha256:{}", "0".repeat(64));
    for mut spec in [
        json!({ "image": { "repository": "Registry.example.org:5000/a__b/kv-node.x" } }),
        json!({ "image": { "repository": "localhost:5000/kvnode", "tag": "20261225" } }),
        json!({ "image": { "repository": "kvnode:1.0", "digest": digest } }),
        json!({ "resources": { "requests": { "cpu": 2, "memory": "0.5Gi" }, "limits": { "cpu": "2000m", "memory": 1_073_741_824 } } }),
        json!({ "resources": { "limits": { "memory": "0", "example.org/device": 1, "hugepages-2Mi": "2Mi" } } }),
    ] {
        spec["storage"] = json!({ "size": "1Gi" });
        let cluster = json!({ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "metadata": { "name": "prod" }, "spec": spec });
        submit(&place, &cluster).await.with_context(|| spec.to_string())?;
    }
    Ok(())
}
