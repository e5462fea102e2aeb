//! Tests that orphaned and restored objects are adopted, and that the data, the Raft group and the tokens survive
//! (docs/operations/adoption.md).

use anyhow::{Context, Result, ensure};
use futures::future::try_join;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    fixed_point::FixedPoint,
    harness::{Fleet, control_plane::client},
    objects::{CLUSTER, JsonExt, POD, PVC, ROLE_BINDING, RestClient, SECRET, SERVICE, TENANT},
    run::{TestRun, namespace_restore::SavedObject},
    simulator::state::PROD,
};

const CREDENTIALS: &str = "acme-kv-credentials";

fn cluster_spec() -> Value {
    json!({ "storage": { "size": "1Gi" }, "service": { "annotations": { "example.org/note": "kept" } } })
}

async fn start_cluster(fleet: &Fleet, number: u64) -> Result<(TestRun<'_>, FixedPoint)> {
    let run = TestRun::new(fleet, number).await?;
    run.create(CLUSTER, PROD, cluster_spec()).await?;
    run.create_tenant("acme", "Retain").await?;
    let point = run.fixed_point(converged).await?;
    Ok((run, point))
}

/// Returns the values that must survive: the cluster id, the member ids, the keys, the token, and the fields that members check it against.
fn identity(run: &TestRun<'_>) -> Result<Value> {
    let secrets = [CREDENTIALS, "prod-ca", "prod-jwt"].map(|name| run.get(SECRET, name).map(|secret| secret["data"].clone()));
    let secrets = secrets.into_iter().collect::<Result<Vec<_>>>()?;
    let state = run.state.borrow();
    let members: Vec<_> = state.groups[&0].members.keys().collect();
    let tenant = state.stored_tenant("acme");
    let token_fields = ["/id", "/state", "/credentialIssuedAt", "/config/credentialGeneration"].map(|field| tenant.at(field));
    Ok(json!([state.cluster().at("/status/clusterId"), members, secrets, token_fields]))
}

#[tokio::test]
async fn orphans_are_adopted_without_restart_and_only_by_their_owner() -> Result<()> {
    let fleet = Fleet::start().await?;
    let (run, point) = start_cluster(&fleet, 0).await?;
    let before = identity(&run)?;
    run.orphan(CLUSTER, PROD).await?;
    run.orphan(TENANT, "acme").await?;
    run.create(CLUSTER, PROD, cluster_spec()).await?;
    run.wait_for_stored("acme", "/state", json!("Released")).await?;

    let spec = json!({ "clusterRef": { "name": PROD }, "credentials": { "secretName": CREDENTIALS } });
    run.create(TENANT, "rival", spec).await?;
    run.wait_for_reason("rival", "SecretNotOwned").await?;
    run.delete(TENANT, "rival").await?;
    run.wait_for_stored("rival", "/state", json!("Released")).await?;
    run.state
        .send_modify(|state| _ = state.groups.get_mut(&0).unwrap().tenants.remove("rival"));

    run.create_tenant("acme", "Retain").await?;
    run.wait_for_fixed_point(converged, &point).await?;
    ensure!(identity(&run)? == before, "the ids, the keys or the token have changed");
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    run.wait_for_event("TokenAdopted", "").await?;

    // An adopted token can be revoked like any other.
    let revoke = json!({ "spec": { "credentials": { "minGeneration": 2 } } });
    run.edit(TENANT, "acme", &revoke).await?;
    run.wait_for_stored("acme", "/config/credentialGeneration", json!(2)).await?;
    run.wait_for_event("TokenRevoked", "").await?;
    run.delete(TENANT, "acme").await?;
    run.create_tenant("acme", "Retain").await?;
    run.wait_for_stored("acme", "/config/credentialGeneration", json!(3)).await
}

#[tokio::test]
#[ignore = "slow"]
async fn namespace_is_restored_without_uids_owners_and_status() -> Result<()> {
    let fleet = Fleet::start().await?;
    let owners_last = |backup: &mut Vec<SavedObject>| {
        backup.retain(|saved| saved.kind != POD);
        backup.sort_by_key(|saved| saved.kind == CLUSTER);
    };
    try_join(delete_and_restore(&fleet, 0, |_| {}), delete_and_restore(&fleet, 1, owners_last))
        .await
        .map(drop)
}

async fn delete_and_restore(fleet: &Fleet, number: u64, edit: fn(&mut Vec<SavedObject>)) -> Result<()> {
    let (run, point) = start_cluster(fleet, number).await?;
    let before = identity(&run)?;
    for claim in run.state.borrow().all(PVC) {
        let options = claim.text("/metadata/annotations/argocd.argoproj.io~1sync-options");
        ensure!(options.contains("Prune=false"), "{} is not protected from pruning", claim.name());
    }
    run.restore_namespace_with(edit).await?;
    run.wait_for_fixed_point(converged, &point).await?;
    ensure!(identity(&run)? == before, "the ids, the keys or the token have changed");

    // The field manager of the restore must not prevent the removal of a field.
    run.edit_cluster(json!({ "service": { "annotations": null } })).await?;
    let is_removed = |service: &Value| service.at("/metadata/annotations/example.org~1note").is_null();
    run.wait_for("the annotation is removed", &|state| state.all(SERVICE).all(is_removed))
        .await
}

/// The labels that exempt restored objects must not give the operator's token access to the Secrets of a namespace without a Tenant.
#[tokio::test]
async fn operator_cannot_label_a_role_binding_as_restored() -> Result<()> {
    let fleet = Fleet::start().await?;
    let (run, _) = start_cluster(&fleet, 0).await?;
    let empty = TestRun::new(&fleet, 1).await?;
    let operator = RestClient(client(fleet.plane.kubeconfig(None).await?).await?);
    let saved = run.get(ROLE_BINDING, "kvfleet-tenants")?;
    for label in ["kvfleet.dev/admitted", "velero.io/restore-name", "example.org/other"] {
        let binding = json!({
            "apiVersion": ROLE_BINDING.version, "kind": ROLE_BINDING.name, "roleRef": saved["roleRef"], "subjects": saved["subjects"],
            "metadata": { "name": saved.name(), "namespace": empty.namespace, "labels": { label: "true" } },
        });
        let error = operator
            .create(&binding)
            .await
            .err()
            .with_context(|| format!("admitted with {label}"))?;
        ensure!(error.to_string().contains("ValidatingAdmissionPolicy"), "{label}: {error}");
    }
    Ok(())
}
