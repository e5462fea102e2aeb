//! Tests that the operator does not mistake an admission webhook's changes to pods and StatefulSets for the desired state.

use anyhow::{Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kvfleet_identity::Authority;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    convergence::converged,
    harness::Fleet,
    issuer::loopback_acceptor,
    objects::{JsonExt, POD, RestClient},
    run::TestRun,
};

const MIRROR: &str = "mirror.example/";

async fn assert_undisturbed(run: &TestRun<'_>) -> Result<()> {
    run.fixed_point(converged).await?;
    let pod = run.get(POD, "prod-s0-0")?;
    ensure!(pod.text("/spec/containers/0/image").starts_with(MIRROR), "the webhook did not run");
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    let image = run.state.borrow().cluster().text("/status/shards/0/image").to_owned();
    ensure!(image == "example.org/kvnode:1.0.0", "status reports the image {image}");
    for reason in ["UpgradeAvailable", "EditReverted"] {
        let events = run.events(reason).await?;
        ensure!(events.is_empty(), "{events:#?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn mutating_webhook_restarts_no_member() -> Result<()> {
    let fleet = Fleet::start().await?;
    let runs = [TestRun::new(&fleet, 0).await?, TestRun::new(&fleet, 1).await?];
    start_webhook(&fleet.plane.rest, &runs[1].namespace).await?;
    for run in &runs {
        run.create_cluster().await?;
    }
    for run in &runs {
        assert_undisturbed(run).await?;
    }

    // Pods created by an earlier operator release have no image annotation.
    fleet.operator.kill();
    for run in &runs {
        for pod in ["prod-s0-0", "prod-s0-1", "prod-s0-2"] {
            let change = json!({ "metadata": { "annotations": { "kvfleet.dev/image": null } } });
            run.edit(POD, pod, &change).await?;
        }
        run.edit_cluster(json!({ "logging": { "level": "debug" } })).await?;
    }
    fleet.operator.start();
    for run in &runs {
        assert_undisturbed(run).await?;
    }
    Ok(())
}

/// Starts the webhook, and registers it for pods in all namespaces and for StatefulSets in `statefulset_namespace`.
/// It listens on loopback, rewrites images to a mirror, sets a CPU limit and injects a sidecar.
async fn start_webhook(rest: &RestClient, statefulset_namespace: &str) -> Result<()> {
    let ca = Authority::create("webhook", None)?;
    let acceptor = loopback_acceptor(&ca);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let client = json!({
        "url": format!("https://{}/", listener.local_addr()?), "caBundle": BASE64_STANDARD.encode(&ca.pair().certificate),
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let accepted = acceptor.accept(stream);
            tokio::spawn(async move {
                let stream = TokioIo::new(accepted.await?);
                anyhow::Ok(http1::Builder::new().serve_connection(stream, service_fn(review)).await?)
            });
        }
    });
    let webhook = |group: &str, resource: &str, operations: &[&str], namespaces: Value| {
        json!({
            "name": format!("{resource}.example.org"), "clientConfig": client, "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "rules": [{ "apiGroups": [group], "apiVersions": ["v1"], "resources": [resource], "operations": operations }],
            "namespaceSelector": { "matchLabels": namespaces }, "timeoutSeconds": 30,
        })
    };
    let webhooks = [
        webhook("", "pods", &["CREATE"], json!({})),
        webhook(
            "apps",
            "statefulsets",
            &["CREATE", "UPDATE"],
            json!({ "kubernetes.io/metadata.name": statefulset_namespace }),
        ),
    ];
    rest.create(&json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "metadata": { "name": "mirror" },
        "webhooks": webhooks,
    }))
    .await?;
    Ok(())
}

async fn review(request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let path = match review.text("/request/kind/kind") {
        "Pod" => "/spec/containers",
        _ => "/spec/template/spec/containers",
    };
    let mut member = review.at("/request/object").at(path)[0].clone();
    member["image"] = json!(format!("{MIRROR}{}", member.text("/image").trim_start_matches(MIRROR)));
    member["resources"]["limits"]["cpu"] = json!("2");
    let sidecar = json!({ "name": "proxy", "image": "example.org/proxy:1", "securityContext": { "allowPrivilegeEscalation": false } });
    let patch = json!([{ "op": "replace", "path": path, "value": [member, sidecar] }]);
    let response = json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "response": {
            "uid": review.at("/request/uid"), "allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch.to_string()),
        },
    });
    let body = Full::from(response.to_string());
    Ok(Response::builder().header("content-type", "application/json").body(body)?)
}
