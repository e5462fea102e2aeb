//! Orphaned and restored objects are adopted, and data, group and tokens stay (docs/operations/restore.md).

use anyhow::{Context, Result, ensure};
use futures::future::try_join;
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fixed_point::FixedPoint,
    fleet::{Fleet, Route},
    objects::{ACCOUNT, BINDING, BUDGET, CLAIM, CLUSTER, CONFIG_MAP, Json, KINDS, Kind, POD, POLICY, Rest, SECRET, SERVICE, SET, TENANT},
    rig::control_plane::client,
    run::Run,
    tenants::{stored, told},
    world::site::{PROD, Site},
};

const CREDENTIALS: &str = "acme-kv-credentials";

fn cluster_spec() -> Value {
    json!({ "storage": { "size": "1Gi" }, "service": { "annotations": { "example.org/note": "kept" } } })
}

async fn serving(fleet: &Fleet, number: u64) -> Result<(Run<'_>, FixedPoint)> {
    let run = Run::new(fleet, number).await?;
    run.create(CLUSTER, PROD, cluster_spec()).await?;
    run.create_tenant("acme", "Retain").await?;
    let point = run.fixed_point(converged).await?;
    Ok((run, point))
}

/// The values that must survive: the cluster id, the member ids, the keys, the token, and what members check it against.
fn identity(run: &Run<'_>) -> Result<Value> {
    let secrets = [CREDENTIALS, "prod-ca", "prod-jwt"].map(|name| run.get(SECRET, name).map(|secret| secret["data"].clone()));
    let secrets = secrets.into_iter().collect::<Result<Vec<_>>>()?;
    let site = run.site.borrow();
    let (members, tenant): (Vec<_>, _) = (site.groups[&0].members.keys().collect(), site.stored_tenant("acme"));
    let checked = ["/id", "/state", "/credentialIssuedAt", "/config/credentialGeneration"].map(|field| tenant.at(field));
    Ok(json!([site.cluster().at("/status/clusterId"), members, secrets, checked]))
}

async fn orphan(run: &Run<'_>, kind: Kind, name: &str) -> Result<()> {
    run.give_up(kind);
    let options = json!({ "propagationPolicy": "Orphan" });
    run.fleet
        .plane
        .rest
        .call("DELETE", &kind.path(&run.namespace, name), &options)
        .await?;
    run.until_so("it is gone", &|site| site.get(kind, name).is_none()).await
}

async fn until_event(run: &Run<'_>, reason: &str) -> Result<()> {
    let path = format!("/api/v1/namespaces/{}/events?fieldSelector=reason%3D{reason}", run.namespace);
    for _ in 0..600 {
        if run.fleet.plane.rest.call("GET", &path, &Value::Null).await?.items("/items").len() > 0 {
            return Ok(());
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    anyhow::bail!("there is no event {reason}")
}

#[tokio::test]
async fn orphans_are_adopted_without_a_restart_and_only_by_their_own() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let (run, point) = serving(&fleet, 0).await?;
    let before = identity(&run)?;
    orphan(&run, CLUSTER, PROD).await?;
    orphan(&run, TENANT, "acme").await?;
    run.create(CLUSTER, PROD, cluster_spec()).await?;
    stored(&run, "acme", "/state", json!("Released")).await?;

    let spec = json!({ "clusterRef": { "name": PROD }, "credentials": { "secretName": CREDENTIALS } });
    run.create(TENANT, "rival", spec).await?;
    told(&run, "rival", "SecretNotOwned").await?;
    run.delete(TENANT, "rival").await?;
    stored(&run, "rival", "/state", json!("Released")).await?;
    run.site
        .send_modify(|site| _ = site.groups.get_mut(&0).unwrap().tenants.remove("rival"));

    run.create_tenant("acme", "Retain").await?;
    run.until_at(converged, &point).await?;
    ensure!(identity(&run)? == before, "the ids, the keys or the token have changed");
    ensure!(run.site.borrow().starts == 3, "a member was restarted");
    until_event(&run, "TokenAdopted").await?;

    // An inherited token is revoked like any other.
    let revoke = json!({ "spec": { "credentials": { "minGeneration": 2 } } });
    run.edit(TENANT, "acme", &revoke).await?;
    stored(&run, "acme", "/config/credentialGeneration", json!(2)).await?;
    until_event(&run, "TokenRevoked").await?;
    run.delete(TENANT, "acme").await?;
    run.create_tenant("acme", "Retain").await?;
    stored(&run, "acme", "/config/credentialGeneration", json!(3)).await
}

#[tokio::test]
async fn a_namespace_is_restored_without_uids_owners_and_status() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let as_velero = [
        CLAIM, ACCOUNT, SECRET, CONFIG_MAP, POD, CLUSTER, POLICY, BUDGET, BINDING, SERVICE, SET, TENANT,
    ];
    let owners_last = [
        CLAIM, ACCOUNT, SECRET, CONFIG_MAP, POLICY, BUDGET, BINDING, SERVICE, SET, TENANT, CLUSTER,
    ];
    try_join(lose_and_restore(&fleet, 0, &as_velero), lose_and_restore(&fleet, 1, &owners_last))
        .await
        .map(drop)
}

async fn lose_and_restore(fleet: &Fleet, number: u64, order: &[Kind]) -> Result<()> {
    let (run, point) = serving(fleet, number).await?;
    let before = identity(&run)?;
    let backup = run.site.borrow().objects.clone();
    for claim in backup[&CLAIM].values() {
        let options = claim.text("/metadata/annotations/argocd.argoproj.io~1sync-options");
        ensure!(options.contains("Prune=false"), "{} is not protected from pruning", claim.name());
    }
    lose_everything(&run).await?;
    for object in order
        .iter()
        .flat_map(|kind| backup[kind].values().map(move |object| (*kind, object)))
    {
        restore(&run, object.0, object.1).await?;
    }
    run.until_at(converged, &point).await?;
    ensure!(identity(&run)? == before, "the ids, the keys or the token have changed");

    // The restore's field manager must not keep a field alive.
    run.edit_cluster(json!({ "service": { "annotations": null } })).await?;
    let is_removed = |service: &Value| service.at("/metadata/annotations/example.org~1note").is_null();
    run.until_so("the annotation is removed", &|site| site.all(SERVICE).all(is_removed))
        .await
}

async fn lose_everything(run: &Run<'_>) -> Result<()> {
    [POD, CLAIM, SECRET].into_iter().for_each(|kind| run.give_up(kind));
    run.delete(CLUSTER, PROD).await?;
    run.until_so("the pods are gone", &|site| site.all(POD).count() == 0).await?;
    run.delete(TENANT, "acme").await?;
    for ordinal in 0..3 {
        run.delete(CLAIM, &format!("data-prod-s0-{ordinal}")).await?;
    }
    let is_empty = |site: &Site| KINDS.into_iter().all(|kind| site.all(kind).count() == 0);
    run.until_so("the namespace is empty", &is_empty).await
}

/// Creates the object with the fields that a backup tool keeps. A claim gets the data of the one that was backed up.
async fn restore(run: &Run<'_>, kind: Kind, saved: &Value) -> Result<()> {
    let mut object = saved.clone();
    (object["apiVersion"], object["kind"]) = (json!(kind.version), json!(kind.name));
    object.as_object_mut().unwrap().remove("status");
    let metadata = object["metadata"].as_object_mut().unwrap();
    metadata.retain(|field, _| ["name", "namespace", "labels", "annotations"].contains(&field.as_str()));
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("nodeName");
        if spec.get("clusterIP").is_some_and(|address| address != "None") {
            spec.retain(|field, _| !field.starts_with("clusterIP"));
        }
    }
    match run.fleet.plane.rest.create(&object).await {
        Ok(created) if kind == CLAIM => run.site.send_modify(|site| {
            let member = site.volumes.remove(saved.uid()).unwrap();
            site.volumes.insert(created.uid().to_owned(), member);
        }),
        Ok(_) => {}
        // The operator has created it already.
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        Err(error) => return Err(error).with_context(|| format!("restore {} {}", kind.name, saved.name())),
    }
    Ok(())
}

/// The labels that let a restore through must not give the operator's token the Secrets of a namespace without a Tenant.
#[tokio::test]
async fn the_operator_cannot_pass_a_binding_off_as_restored() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let ((run, _), empty) = (serving(&fleet, 0).await?, Run::new(&fleet, 1).await?);
    let operator = Rest(client(fleet.plane.kubeconfig(None).await?).await?);
    let saved = run.get(BINDING, "kvfleet-tenants")?;
    for label in ["kvfleet.dev/admitted", "velero.io/restore-name", "example.org/other"] {
        let binding = json!({
            "apiVersion": BINDING.version, "kind": BINDING.name, "roleRef": saved["roleRef"], "subjects": saved["subjects"],
            "metadata": { "name": saved.name(), "namespace": empty.namespace, "labels": { label: "true" } },
        });
        let refusal = operator
            .create(&binding)
            .await
            .err()
            .with_context(|| format!("admitted with {label}"))?;
        ensure!(refusal.to_string().contains("ValidatingAdmissionPolicy"), "{label}: {refusal}");
    }
    Ok(())
}
