//! Restores the namespace after the steps of every workflow. The user then follows the status and docs/operations/adoption.md.

use std::{cell::Cell, convert::Infallible, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::admin::Rebuild;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    harness::Fleet,
    objects::{CLUSTER, JsonExt, PVC, SECRET, TENANT},
    params::{seeded_rng, steps_per_fault},
    run::TestRun,
    simulator::{
        access::check_clients,
        state::{PROD, SimState},
    },
    workflows::{SCENARIOS, Workflow, rebuild_request, with_baseline},
};

/// Interval at which the user checks whether to act.
pub const USER_INTERVAL: Duration = Duration::from_millis(100);

#[test]
#[ignore = "slow"]
fn restore_after_any_step_leads_to_the_same_fixed_point() -> Result<()> {
    with_baseline(async {
        let fleet = Fleet::start().await?;
        let mut rng = seeded_rng();
        let results = join_all((0..SCENARIOS.len()).map(|scenario| run_scenario(&fleet, scenario, rng.fork()))).await;
        let failures: Vec<_> = results
            .into_iter()
            .filter_map(Result::err)
            .map(|error| format!("{error:#}"))
            .collect();
        ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
        Ok(())
    })
}

async fn run_scenario(fleet: &Fleet, scenario: usize, mut rng: fastrand::Rng) -> Result<()> {
    let run = TestRun::new(fleet, scenario as u64).await?;
    let tenant_id = || run.state.borrow().stored_tenant("acme")["id"].as_u64();
    for &workflow in SCENARIOS[scenario] {
        if SCENARIOS[..scenario].iter().any(|earlier| earlier.contains(&workflow)) {
            workflow.run_and_compare(&run, scenario).await?;
            continue;
        }
        let id_before = tenant_id();
        let check = async || match workflow {
            // Tenants adopt their Secrets only when the members run, so the next workflow compares the objects.
            Workflow::Hibernation => run.wait_until(&workflow.target()).await,
            _ => workflow.compare(&run, scenario).await,
        };
        // The end of `steps` cancels `resume`, which must not be left between two edits.
        let is_user_busy = Cell::new(false);
        let steps = async {
            workflow.trigger(&run).await?;
            loop {
                check().await?;
                if run.gate.is_open() && !is_user_busy.get() {
                    return Ok(());
                }
                sleep(USER_INTERVAL).await;
            }
        };
        let result = tokio::select! {
            result = Box::pin(with_restores(&run, rng.fork(), steps)) => result,
            Err(error) = Box::pin(resume(&run, workflow, &is_user_busy)) => Err(error),
        };
        result.with_context(|| format!("{workflow:?}"))?;
        ensure!(
            id_before.is_none() || tenant_id() == id_before,
            "{workflow:?} has replaced the tenant"
        );
        run.state.send_modify(|state| {
            state.are_clients_down = false;
            check_clients(state);
        });
        check().await?;
        println!("{}: {workflow:?} has ended", run.namespace);
    }
    Ok(())
}

/// Runs `workflow`, and restores the namespace after one in [`steps_per_fault`] steps. It must end while the gate is open.
pub async fn with_restores(run: &TestRun<'_>, rng: fastrand::Rng, workflow: impl Future<Output = Result<()>>) -> Result<()> {
    run.gate.arm(rng, steps_per_fault());
    let result = tokio::select! {
        result = workflow => result,
        Err(error) = restore_after_steps(run) => Err(error),
    };
    run.gate.disarm();
    result
}

async fn restore_after_steps(run: &TestRun<'_>) -> Result<Infallible> {
    loop {
        let step = run.gate.closed().await;
        run.finish_write().await;
        // Without a KvCluster nothing adopts the objects, and without a claim there is no cluster to restore.
        if run.get(CLUSTER, PROD).is_err() || run.state.borrow().all(PVC).count() == 0 {
            run.gate.open();
            continue;
        }
        println!("{}: restoring after {step}", run.namespace);
        run.restore_namespace().await?;
    }
}

/// Takes the manual steps that a restore can leave in this workflow.
async fn resume(run: &TestRun<'_>, workflow: Workflow, is_busy: &Cell<bool>) -> Result<Infallible> {
    loop {
        is_busy.set(false);
        sleep(USER_INTERVAL).await;
        if run.state.borrow().is_restoring {
            continue;
        }
        is_busy.set(true);
        match workflow {
            Workflow::Formation | Workflow::AddShard => allow_formation(run).await?,
            Workflow::Settings => delete_unused_secret(run, "acme").await?,
            Workflow::TokenRotation => end_token_overlap(run).await?,
            Workflow::Rebuild => request_rebuild_again(run).await?,
            Workflow::TenantDeletion => {
                delete_tenant_again(run).await?;
                delete_unused_secret(run, "retained").await?;
                delete_unused_secret(run, "erased").await?;
            }
            _ => {}
        }
    }
}

/// Claims that were marked just before their group was formed look like claims that have lost their data.
async fn allow_formation(run: &TestRun<'_>) -> Result<()> {
    let find = |state: &SimState| {
        let is_marked = |claim: &&Value| claim.at("/metadata/annotations/kvfleet.dev~1formed").is_string();
        let is_empty = |claim: &&Value| !state.groups.contains_key(&claim.number("/metadata/labels/kvfleet.dev~1shard"));
        let claim = state.all(PVC).filter(is_marked).find(is_empty)?;
        state.cluster().has_reason("FormationLost").then(|| claim.name().to_owned())
    };
    let Some(claim) = find(&run.state.borrow()) else { return Ok(()) };
    run.edit(
        PVC,
        &claim,
        &json!({ "metadata": { "annotations": { "kvfleet.dev/formed": null } } }),
    )
    .await
}

async fn delete_unused_secret(run: &TestRun<'_>, tenant: &str) -> Result<()> {
    let name = format!("{tenant}-kv-credentials");
    let is_orphan = run
        .get(SECRET, &name)
        .is_ok_and(|secret| secret.at("/metadata/ownerReferences").is_null());
    let has_another = |tenant: Value| tenant.is_ready() && tenant["status"]["credentialsSecret"] != name;
    if is_orphan && run.get(TENANT, tenant).ok().is_none_or(has_another) && !run.state.borrow().is_restoring {
        run.delete(SECRET, &name).await?;
    }
    Ok(())
}

/// The overlap starts again, and lasts a day without `rotateEvery`.
async fn end_token_overlap(run: &TestRun<'_>) -> Result<()> {
    let credentials = run.get(TENANT, "acme")?["status"]["credentials"].take();
    let until = credentials.text("/previousValidUntil").parse::<Timestamp>();
    if until.is_ok_and(|until| until > Timestamp::now() + Duration::from_secs(3_600)) {
        run.edit_tenant(json!({ "credentials": { "minGeneration": credentials["generation"] } }))
            .await?;
        run.wait_for_stored("acme", "/config/previousCredentialIssuedAt", Value::Null)
            .await?;
        run.edit_tenant(json!({ "credentials": { "minGeneration": null } })).await?;
    }
    Ok(())
}

async fn request_rebuild_again(run: &TestRun<'_>) -> Result<()> {
    let cluster = run.get(CLUSTER, PROD)?;
    let shard = cluster.at("/status/shards/0");
    let is_rebuilt = run.state.borrow().groups[&0].term >= Rebuild::TERM_STEP;
    if is_rebuilt || shard["formation"] != "Pending" || !cluster.has_reason("FormationLost") || !run.gate.is_open() {
        return Ok(());
    }
    match (cluster["spec"]["rebuild"].is_object(), shard.text("/rebuild/phase")) {
        (true, "Ignored" | "Refused") => run.edit_cluster(json!({ "rebuild": null })).await,
        (false, "") => run.edit_cluster(rebuild_request(&cluster)).await,
        (_, phase) => {
            ensure!(cluster.generation() > 1, "the restored request is {phase}");
            Ok(())
        }
    }
}

/// A Tenant that was being deleted does not return, and its data is retained.
async fn delete_tenant_again(run: &TestRun<'_>) -> Result<()> {
    if run.get(TENANT, "erased").is_err() && run.state.borrow().stored_tenant("erased")["state"] == "Released" {
        run.create_tenant("erased", "Delete").await?;
        run.wait_for_reason("erased", "Ready").await?;
        run.delete(TENANT, "erased").await?;
    }
    Ok(())
}
