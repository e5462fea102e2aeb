//! Tests that the operator restores its objects after they are manually deleted or edited.

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    lost_status::wait_for_reconciles,
    objects::{CLUSTER, CONFIG_MAP, JsonExt, NETWORK_POLICY, ObjectKind, PDB, POD, PVC, SECRET, SERVICE, SERVICE_ACCOUNT, STS},
    run::TestRun,
    simulator::state::SimState,
};

/// Invalid Secret data, in Base64.
const GARBAGE: &str = "c3BvaWx0";
const DELETED: Value = Value::Null;

/// A kind, a name prefix and a merge patch. The patch is applied to the first matching object.
type Edit = (ObjectKind, &'static str, Value);

#[derive(Clone, Copy, PartialEq, Eq)]
enum PodImpact {
    Unaffected,
    /// Kubernetes acts on the edit before the operator can revert it.
    MayRestart,
}

async fn assert_reverted(fleet: &Fleet, number: u64, pods: PodImpact, edits: Vec<Edit>) -> Result<()> {
    let run = TestRun::with_tenant(fleet, number).await?;
    if pods == PodImpact::MayRestart {
        // Scaling a StatefulSet up manually creates PVCs, which would otherwise be retained.
        run.edit_cluster(json!({ "storage": { "retention": { "whenScaled": "Delete" } } }))
            .await?;
    }
    let point = run.fixed_point(converged).await?;
    let starts = run.state.borrow().starts;
    for (kind, prefix, change) in edits {
        let name = run
            .state
            .borrow()
            .all(kind)
            .map(JsonExt::name)
            .find(|name| name.starts_with(prefix))
            .context(prefix)?
            .to_owned();
        let steps = async {
            if pods == PodImpact::MayRestart {
                run.allow_deletion(POD);
            }
            if change.is_null() {
                run.delete(kind, &name).await?
            } else {
                run.edit(kind, &name, &change).await?
            }
            let is_repaired = |state: &SimState| state.all(SECRET).all(|secret| !secret["data"].to_string().contains(GARBAGE));
            run.wait_for("no Secret is corrupt", &is_repaired).await?;
            if pods == PodImpact::MayRestart {
                run.fixed_point(converged).await?;
            }
            run.wait_for_fixed_point(converged, &point).await?;
            ensure!(
                pods == PodImpact::MayRestart || run.state.borrow().starts == starts,
                "a member was restarted"
            );
            Ok(())
        };
        steps.await.with_context(|| format!("{} {name}: {change}", kind.name))?;
    }
    Ok(())
}

#[tokio::test]
async fn manual_edits_and_deletions_are_reverted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let deleted = [SERVICE, CONFIG_MAP, SERVICE_ACCOUNT, PDB, NETWORK_POLICY].map(|kind| (kind, "prod", DELETED));
    let changed = vec![
        (
            SERVICE,
            "prod-primary",
            json!({ "spec": { "selector": { "kvfleet.dev/role": "other" } } }),
        ),
        (
            SERVICE,
            "prod-peers",
            json!({ "metadata": { "labels": null, "annotations": null } }),
        ),
        (PDB, "prod", json!({ "spec": { "maxUnavailable": 3 } })),
        (NETWORK_POLICY, "prod", json!({ "spec": { "ingress": [{}] } })),
        (SERVICE, "prod", json!({ "spec": { "selector": { "by": "hand" } } })),
        (PDB, "prod", json!({ "spec": { "selector": { "matchLabels": { "by": "hand" } } } })),
        (
            NETWORK_POLICY,
            "prod",
            json!({ "spec": { "podSelector": { "matchLabels": { "by": "hand" } } } }),
        ),
        (
            SERVICE,
            "prod",
            json!({ "metadata": { "labels": null }, "spec": { "selector": null, "ports": [{ "name": "data", "port": 80 }] } }),
        ),
        (PDB, "prod", json!({ "spec": { "maxUnavailable": null, "minAvailable": 1 } })),
        (
            PVC,
            "data",
            json!({ "metadata": { "annotations": { "kvfleet.dev/formed": null } } }),
        ),
        (
            POD,
            "prod-s0-0",
            json!({ "metadata": { "labels": { "kvfleet.dev/role": "primary" } } }),
        ),
        (
            POD,
            "prod-s0-1",
            json!({ "metadata": { "labels": { "kvfleet.dev/role": "primary" } } }),
        ),
        (STS, "prod", json!({ "spec": { "updateStrategy": { "type": "RollingUpdate" } } })),
        (STS, "prod", json!({ "metadata": { "annotations": null } })),
    ];
    let secrets = vec![
        (SECRET, "acme", DELETED),
        (SECRET, "acme", json!({ "data": { "token": GARBAGE } })),
        (SECRET, "prod-operator-tls", DELETED),
        (SECRET, "prod-peer-tls", json!({ "data": { "tls.key": GARBAGE } })),
    ];
    let scaled = [0, 2, 5].map(|replicas| (STS, "prod", json!({ "spec": { "replicas": replicas } })));
    let outcomes = join_all([
        assert_reverted(&fleet, 0, PodImpact::Unaffected, [deleted.to_vec(), changed].concat()),
        assert_reverted(&fleet, 1, PodImpact::Unaffected, secrets),
        assert_reverted(&fleet, 2, PodImpact::MayRestart, scaled.to_vec()),
        assert_reverted(
            &fleet,
            3,
            PodImpact::MayRestart,
            vec![(POD, "prod", DELETED), (STS, "prod", DELETED)],
        ),
    ]);
    let failures: Vec<_> = outcomes
        .await
        .into_iter()
        .filter_map(Result::err)
        .map(|error| format!("{error:#}"))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn scale_up_that_the_cache_lacks_is_recorded_before_it_is_reverted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    // The first restart lists the StatefulSet, and the second gets that list without a watch.
    for frozen in [None, Some("statefulsets")] {
        fleet.proxy.frozen.send_replace(frozen);
        fleet.operator.restart();
        wait_for_reconciles(&run).await?;
    }
    run.edit(STS, "prod-s0", &json!({ "spec": { "replicas": 5 } })).await?;
    run.wait_for("there are five claims", &|state| state.all(PVC).count() == 5).await?;
    // The label makes the operator write the StatefulSet.
    let storage = json!({ "retention": { "whenScaled": "Delete" } });
    run.edit_cluster(json!({ "inheritedMetadata": { "labels": { "team": "blue" } }, "storage": storage }))
        .await?;
    run.wait_for("the edit is reverted", &|state| {
        state.all(STS).all(|set| set["spec"]["replicas"] == 3)
    })
    .await?;
    let cluster = run.rest.call("GET", &CLUSTER.path(&run.namespace, "prod"), &Value::Null).await?;
    ensure!(cluster.number("/status/shards/0/mostPods") == 5, "the scale-up was not recorded");
    fleet.proxy.frozen.send_replace(None);
    run.wait_until(&converged).await
}

#[tokio::test]
#[ignore = "slow"]
async fn reverted_edit_emits_an_event() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    // The operator's own changes must not count as manual edits. A larger size makes it delete the StatefulSet.
    run.edit_cluster(json!({ "tls": { "mode": "Optional" } })).await?;
    run.edit_cluster(json!({ "storage": { "size": "2Gi" }, "service": { "type": "NodePort" }, "replication": { "maxBatch": 7 } }))
        .await?;
    run.fixed_point(converged).await?;
    let events = run.events("EditReverted").await?;
    ensure!(events.is_empty(), "{events:#?}");
    let config_map = run.state.borrow().all(CONFIG_MAP).next().unwrap().name().to_owned();
    let edited = |field: &str| format!("was edited, and the edit has been reverted ({field})");
    for (kind, name, change, fragment) in [
        (
            STS,
            "prod-s0",
            json!({ "spec": { "minReadySeconds": 5 } }),
            edited(".spec.minReadySeconds"),
        ),
        (
            PDB,
            "prod-s0",
            json!({ "spec": { "maxUnavailable": 3 } }),
            edited(".spec.maxUnavailable"),
        ),
        (
            SERVICE,
            "prod",
            json!({ "spec": { "selector": { "by": "hand" } } }),
            edited(".spec.selector.by"),
        ),
        (
            NETWORK_POLICY,
            "prod",
            json!({ "spec": { "ingress": [{}] } }),
            edited(".spec.ingress"),
        ),
        (SERVICE, "prod-peers", DELETED, "was deleted".to_owned()),
        (CONFIG_MAP, &config_map, DELETED, "was deleted".to_owned()),
        (
            SECRET,
            "prod-peer-tls",
            json!({ "data": { "tls.key": GARBAGE } }),
            "was deleted or edited".to_owned(),
        ),
        (STS, "prod-s0", json!({ "spec": { "replicas": 4 } }), edited(".spec.replicas")),
    ] {
        if change.is_null() {
            run.delete(kind, name).await?
        } else {
            run.edit(kind, name, &change).await?
        }
        run.wait_for_event("EditReverted", &format!("{} {name} {fragment}", kind.name))
            .await?;
    }
    Ok(())
}

/// The operator may not write to an object without its labels, so status gives the command that restores them.
#[tokio::test]
#[ignore = "slow"]
async fn pod_or_claim_without_labels_is_reported() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    for (kind, name, fragment) in [
        (
            POD,
            "prod-s0-1",
            "kubectl label --overwrite pod prod-s0-1 app.kubernetes.io/instance=prod",
        ),
        (
            PVC,
            "data-prod-s0-1",
            "kubectl label --overwrite pvc data-prod-s0-1 app.kubernetes.io/instance=prod",
        ),
    ] {
        let labels = run.get(kind, name)?["metadata"]["labels"].clone();
        run.edit(kind, name, &json!({ "metadata": { "labels": null } })).await?;
        let is_reported = |state: &SimState| {
            state
                .all(CLUSTER)
                .any(|cluster| cluster["status"]["conditions"].to_string().contains(fragment))
        };
        run.wait_for(fragment, &is_reported).await?;
        run.edit(kind, name, &json!({ "metadata": { "labels": labels } })).await?;
        run.wait_until(&converged).await?;
    }
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    Ok(())
}
