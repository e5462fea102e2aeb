//! What the operator has made is deleted or changed by hand, and comes back as it was.

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{ACCOUNT, BUDGET, CLAIM, CLUSTER, CONFIG_MAP, Json, Kind, POD, POLICY, SECRET, SERVICE, SET},
    run::Run,
    world::site::Site,
};

/// "spoilt", in Base64.
const SPOILT: &str = "c3BvaWx0";
const DELETED: Value = Value::Null;

/// The first object of the kind whose name begins so, and a merge patch.
type Edit = (Kind, &'static str, Value);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pods {
    Stay,
    /// Kubernetes acts on the edit before the operator can.
    MayGo,
}

async fn suffer(fleet: &Fleet, number: u64, pods: Pods, edits: Vec<Edit>) -> Result<()> {
    let run = Run::serving(fleet, number).await?;
    if pods == Pods::MayGo {
        // A StatefulSet that is scaled up by hand creates claims, which would be retained.
        run.edit_cluster(json!({ "storage": { "retention": { "whenScaled": "Delete" } } }))
            .await?;
    }
    let point = run.fixed_point(converged).await?;
    let starts = run.site.borrow().starts;
    for (kind, prefix, change) in edits {
        let name = run
            .site
            .borrow()
            .all(kind)
            .map(Json::name)
            .find(|name| name.starts_with(prefix))
            .context(prefix)?
            .to_owned();
        let steps = async {
            if pods == Pods::MayGo {
                run.give_up(POD);
            }
            match change.is_null() {
                true => run.delete(kind, &name).await?,
                false => run.edit(kind, &name, &change).await?,
            }
            let is_sound = |site: &Site| site.all(SECRET).all(|secret| !secret["data"].to_string().contains(SPOILT));
            run.until_so("no Secret is spoilt", &is_sound).await?;
            if pods == Pods::MayGo {
                run.fixed_point(converged).await?;
            }
            run.until_at(converged, &point).await?;
            ensure!(pods == Pods::MayGo || run.site.borrow().starts == starts, "a member was restarted");
            Ok(())
        };
        steps.await.with_context(|| format!("{} {name}: {change}", kind.name))?;
    }
    Ok(())
}

#[tokio::test]
async fn what_is_deleted_or_changed_by_hand_is_put_back() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let deleted = [SERVICE, CONFIG_MAP, ACCOUNT, BUDGET, POLICY].map(|kind| (kind, "prod", DELETED));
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
        (BUDGET, "prod", json!({ "spec": { "maxUnavailable": 3 } })),
        (POLICY, "prod", json!({ "spec": { "ingress": [{}] } })),
        (SERVICE, "prod", json!({ "spec": { "selector": { "by": "hand" } } })),
        (
            BUDGET,
            "prod",
            json!({ "spec": { "selector": { "matchLabels": { "by": "hand" } } } }),
        ),
        (
            POLICY,
            "prod",
            json!({ "spec": { "podSelector": { "matchLabels": { "by": "hand" } } } }),
        ),
        (
            SERVICE,
            "prod",
            json!({ "metadata": { "labels": null }, "spec": { "selector": null, "ports": [{ "name": "data", "port": 80 }] } }),
        ),
        (BUDGET, "prod", json!({ "spec": { "maxUnavailable": null, "minAvailable": 1 } })),
        (
            CLAIM,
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
        (SET, "prod", json!({ "spec": { "updateStrategy": { "type": "RollingUpdate" } } })),
        (SET, "prod", json!({ "metadata": { "annotations": null } })),
    ];
    let secrets = vec![
        (SECRET, "acme", DELETED),
        (SECRET, "acme", json!({ "data": { "token": SPOILT } })),
        (SECRET, "prod-operator-tls", DELETED),
        (SECRET, "prod-peer-tls", json!({ "data": { "tls.key": SPOILT } })),
    ];
    let scaled = [0, 2, 5].map(|replicas| (SET, "prod", json!({ "spec": { "replicas": replicas } })));
    let outcomes = join_all([
        suffer(&fleet, 0, Pods::Stay, [deleted.to_vec(), changed].concat()),
        suffer(&fleet, 1, Pods::Stay, secrets),
        suffer(&fleet, 2, Pods::MayGo, scaled.to_vec()),
        suffer(&fleet, 3, Pods::MayGo, vec![(POD, "prod", DELETED), (SET, "prod", DELETED)]),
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
async fn an_edit_that_is_reverted_leaves_an_event() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::new(&fleet, 0).await?;
    run.create_cluster().await?;
    run.until(&converged).await?;
    // The operator's own changes are no edits. A larger size makes it delete the StatefulSet.
    run.edit_cluster(json!({ "storage": { "size": "2Gi" }, "service": { "type": "NodePort" }, "replication": { "maxBatch": 7 } }))
        .await?;
    run.fixed_point(converged).await?;
    let events = run.events("EditReverted").await?;
    ensure!(events.is_empty(), "{events:#?}");
    let config_map = run.site.borrow().all(CONFIG_MAP).next().unwrap().name().to_owned();
    let edited = |field: &str| format!("was edited, and the edit has been reverted ({field})");
    for (kind, name, change, words) in [
        (
            SET,
            "prod-s0",
            json!({ "spec": { "minReadySeconds": 5 } }),
            edited(".spec.minReadySeconds"),
        ),
        (
            BUDGET,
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
        (POLICY, "prod", json!({ "spec": { "ingress": [{}] } }), edited(".spec.ingress")),
        (SERVICE, "prod-peers", DELETED, "was deleted".to_owned()),
        (CONFIG_MAP, &config_map, DELETED, "was deleted".to_owned()),
        (
            SECRET,
            "prod-peer-tls",
            json!({ "data": { "tls.key": SPOILT } }),
            "was deleted or edited".to_owned(),
        ),
        (SET, "prod-s0", json!({ "spec": { "replicas": 4 } }), edited(".spec.replicas")),
    ] {
        match change.is_null() {
            true => run.delete(kind, name).await?,
            false => run.edit(kind, name, &change).await?,
        }
        run.until_event("EditReverted", &format!("{} {name} {words}", kind.name)).await?;
    }
    Ok(())
}

/// The operator may not write to an object without its labels, so it says what to put back.
#[tokio::test]
async fn a_pod_or_claim_without_its_labels_is_named() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    for (kind, name, words) in [
        (
            POD,
            "prod-s0-1",
            "kubectl label --overwrite pod prod-s0-1 app.kubernetes.io/instance=prod",
        ),
        (
            CLAIM,
            "data-prod-s0-1",
            "kubectl label --overwrite pvc data-prod-s0-1 app.kubernetes.io/instance=prod",
        ),
    ] {
        let labels = run.get(kind, name)?["metadata"]["labels"].clone();
        run.edit(kind, name, &json!({ "metadata": { "labels": null } })).await?;
        let is_told = |site: &Site| {
            site.all(CLUSTER)
                .any(|cluster| cluster["status"]["conditions"].to_string().contains(words))
        };
        run.until_so(words, &is_told).await?;
        run.edit(kind, name, &json!({ "metadata": { "labels": labels } })).await?;
        run.until(&converged).await?;
    }
    ensure!(run.site.borrow().starts == 3, "a member was restarted");
    Ok(())
}
