//! Lifecycle workflows of a cluster, and the baseline: the fixed point that an operator without faults reaches after each of them.

use std::{collections::BTreeMap, sync::LazyLock};

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::try_join_all;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::{
    convergence::converged,
    fixed_point::FixedPoint,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, KINDS, POD, PVC, SECRET, TENANT},
    run::TestRun,
    signing_key,
    simulator::{
        certificates::{certificate, file},
        state::{PROD, SimState},
    },
    tls::own_ca_is_served,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workflow {
    Formation,
    TenantCreation,
    Settings,
    ScaleOut,
    ScaleIn,
    Rollout,
    Replacement,
    VolumeExpansion,
    CaRotation,
    SigningKeyRotation,
    TokenRotation,
    Readoption,
    Hibernation,
    WakeUp,
    Rebuild,
    AddShard,
    TenantDeletion,
    ClusterDeletion,
    TlsRequired,
    DataCaRotation,
    TlsOff,
}

/// Sequences of workflows. Several short ones are used instead of one long one, so that they can run concurrently.
pub const SCENARIOS: [&[Workflow]; 5] = {
    use Workflow::*;
    [
        &[Formation, TenantCreation, ScaleOut, ScaleIn, Readoption, TenantDeletion],
        &[Formation, TenantCreation, Rollout, Replacement, VolumeExpansion, SigningKeyRotation],
        &[Formation, TenantCreation, TokenRotation, Hibernation, WakeUp, Rebuild],
        &[Formation, TenantCreation, Settings, AddShard, CaRotation, ClusterDeletion],
        &[Formation, TenantCreation, TlsRequired, DataCaRotation, TlsOff],
    ]
};

/// Runs the scenario `number % SCENARIOS.len()`, and checks that each workflow reaches the fixed point of the baseline run.
pub async fn run_scenario(fleet: &Fleet, number: usize) -> Result<()> {
    let run = TestRun::new(fleet, number as u64).await?;
    let scenario = number % SCENARIOS.len();
    for workflow in SCENARIOS[scenario] {
        workflow.run_and_compare(&run, scenario).await?;
    }
    Ok(())
}

impl Workflow {
    pub async fn run_and_compare(self, run: &TestRun<'_>, scenario: usize) -> Result<()> {
        let steps = async {
            self.trigger(run).await?;
            self.compare(run, scenario).await
        };
        steps.await.with_context(|| format!("{self:?}"))
    }

    /// Waits until the workflow has reached the fixed point of the baseline run.
    pub async fn compare(self, run: &TestRun<'_>, scenario: usize) -> Result<()> {
        let mut baseline = BASELINE.subscribe();
        run.wait_until(&self.target()).await?;
        let recorded = baseline
            .wait_for(|points| points.contains_key(&(scenario, self)))
            .await
            .map(|points| points[&(scenario, self)].clone());
        let point = recorded?.map_err(|error| anyhow!("the baseline run failed: {error}"))?;
        run.wait_for_fixed_point(self.target(), &point).await
    }

    pub async fn trigger(self, run: &TestRun<'_>) -> Result<()> {
        match self {
            Workflow::Formation => run.create_cluster().await,
            Workflow::TenantCreation => {
                run.create_tenant("acme", "Delete").await?;
                run.create_tenant("retained", "Retain").await?;
                run.create_tenant("erased", "Delete").await
            }
            Workflow::Settings => {
                let spec = json!({ "quota": { "keys": 7 }, "credentials": { "secretName": "renamed" } });
                run.edit_tenant(spec).await?;
                run.edit_cluster(json!({ "logging": { "level": "debug" } })).await
            }
            Workflow::ScaleOut => run.edit_cluster(json!({ "replicas": 5 })).await,
            Workflow::ScaleIn => {
                run.edit_cluster(json!({ "replicas": 3, "storage": { "retention": { "whenScaled": "Delete" } } }))
                    .await
            }
            Workflow::Rollout => {
                run.edit_cluster(json!({ "image": { "tag": "1.0.1" }, "replication": { "maxBatch": 2048 } }))
                    .await
            }
            Workflow::Replacement => {
                run.delete(PVC, "data-prod-s0-1").await?;
                run.delete(POD, "prod-s0-1").await
            }
            Workflow::VolumeExpansion => run.edit_cluster(json!({ "storage": { "size": "2Gi" } })).await,
            Workflow::CaRotation => {
                run.edit_cluster(json!({ "maintenance": { "trustRotatedAt": format!("{:.0}", Timestamp::now()) } }))
                    .await
            }
            Workflow::SigningKeyRotation => signing_key::request(run, "1s").await,
            Workflow::TokenRotation => {
                let rotate = async |every: Value| run.edit_tenant(json!({ "credentials": { "rotateEvery": every } })).await;
                rotate(json!("10s")).await?;
                // The overlap is fixed when the token is written to the Secret. Without `rotateEvery` it would be one day.
                let is_delivered = |tenant: &Value| tenant.number("/status/credentials/generation") > 1;
                run.wait_for("there is a new token", &|state| state.get(TENANT, "acme").is_some_and(is_delivered))
                    .await?;
                rotate(Value::Null).await
            }
            Workflow::Readoption => {
                run.delete_cluster().await?;
                run.wait_for("the pods are gone", &|state| state.all(POD).count() == 0).await?;
                run.create_cluster().await
            }
            Workflow::Hibernation => {
                run.allow_deletion(POD);
                run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await
            }
            Workflow::WakeUp => run.edit_cluster(json!({ "maintenance": { "hibernated": false } })).await,
            Workflow::Rebuild => lose_quorum_and_rebuild(run).await,
            Workflow::AddShard => {
                run.edit_cluster(json!({ "shards": 2 })).await?;
                run.wait_until(&converged).await?;
                run.create_tenant("late", "Retain").await
            }
            Workflow::TlsRequired => run.edit_cluster(json!({ "tls": { "mode": "Required", "caOverlap": "1s" } })).await,
            Workflow::DataCaRotation => run.delete(SECRET, "prod-data-ca").await,
            Workflow::TlsOff => run.edit_cluster(json!({ "tls": { "mode": "Off" } })).await,
            Workflow::TenantDeletion => {
                run.delete(TENANT, "retained").await?;
                run.delete(TENANT, "erased").await
            }
            Workflow::ClusterDeletion => {
                run.delete_cluster().await?;
                // While members still run, the operator may validly erase the data of a Tenant with `Delete`, which leads to a different
                // fixed point.
                run.wait_for("the pods are gone", &|state| state.all(POD).count() == 0).await?;
                for tenant in ["acme", "retained", "erased", "late"] {
                    run.delete(TENANT, tenant).await?;
                }
                Ok(())
            }
        }
    }

    pub fn target(self) -> fn(&SimState) -> Result<()> {
        match self {
            Workflow::CaRotation => ca_rotated,
            Workflow::SigningKeyRotation => signing_key::rotated,
            Workflow::TokenRotation => token_rotated,
            Workflow::TlsRequired | Workflow::DataCaRotation => own_ca_is_served,
            Workflow::Hibernation => hibernated,
            Workflow::ClusterDeletion => only_data_remains,
            _ => converged,
        }
    }
}

pub fn rebuild_request(cluster: &Value) -> Value {
    json!({ "rebuild": { "shard": 0, "survivors": ["prod-s0-2"], "acknowledgeDataLoss": cluster["status"]["clusterId"] } })
}

pub async fn lose_quorum_and_rebuild(run: &TestRun<'_>) -> Result<()> {
    run.state.send_modify(|state| {
        for process in state.processes.values().filter(|process| process.name != "prod-s0-2") {
            state.volumes.insert(process.volume.clone(), fastrand::u64(1..));
        }
        state.advance();
    });
    let request = rebuild_request(&run.get(CLUSTER, PROD)?);
    let rebuild_message = |state: &SimState| state.cluster().text("/status/shards/0/rebuild/message").to_owned();
    // A rebuild is rejected while the operator cannot reach the members, for example with a stale pod list. Remove the request and retry,
    // as a user would.
    for _ in 0..5 {
        run.wait_for("the quorum loss is reported", &|state| state.cluster().has_reason("QuorumLost"))
            .await?;
        run.edit_cluster(request.clone()).await?;
        // `Accepted` is provisional: the request is still rejected if the members become unreachable before a survivor is chosen.
        let is_final = |state: &SimState| !matches!(state.cluster().text("/status/shards/0/rebuild/phase"), "" | "Accepted");
        run.wait_for("the rebuild phase is final", &is_final).await?;
        if !rebuild_message(&run.state.borrow()).contains("Available had reason MembersUnreachable") {
            return Ok(());
        }
        run.edit_cluster(json!({ "rebuild": null })).await?;
        run.wait_for("the rejection is cleared", &|state| rebuild_message(state).is_empty())
            .await?;
    }
    bail!("the rebuild was rejected on every attempt")
}

fn ca_rotated(state: &SimState) -> Result<()> {
    let ca = &state.get(SECRET, "prod-ca").context("there is no CA Secret")?["data"];
    let requested_at: Timestamp = state.cluster().text("/spec/maintenance/trustRotatedAt").parse()?;
    ensure!(
        certificate(ca).is_some_and(|cert| cert.issued >= requested_at.as_second()),
        "the CA has not been rotated"
    );
    for process in state.processes.values() {
        ensure!(
            process.certificates["ca.crt"] == ca["tls.crt"],
            "{} trusts a different CA",
            process.name
        );
    }
    converged(state)
}

fn token_rotated(state: &SimState) -> Result<()> {
    let secret = state.get(SECRET, "acme-kv-credentials").context("there is no token")?;
    let token = file(&secret["data"], "token");
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap_or_default())?)?;
    ensure!(
        claims["gen"] == state.stored_tenant("acme").number("/config/credentialGeneration"),
        "the token in the Secret does not match the members' credential generation"
    );
    let previous = state.stored_tenant("acme").at("/config/previousCredentialIssuedAt");
    ensure!(previous.is_null(), "the previous token is still valid");
    converged(state)
}

pub fn hibernated(state: &SimState) -> Result<()> {
    ensure!(
        state.all(POD).count() == 0 && state.cluster().has_reason("Hibernated"),
        "the cluster is not hibernated"
    );
    ensure!(
        state.all(TENANT).all(|tenant| tenant.has_reason("ClusterHibernated")),
        "a Tenant does not report ClusterHibernated"
    );
    Ok(())
}

/// Checks that only the PVCs remain, with the two CAs and the signing key that belong to their data.
fn only_data_remains(state: &SimState) -> Result<()> {
    for kind in KINDS.into_iter().filter(|kind| *kind != PVC) {
        ensure!(
            state.all(kind).count() == if kind == SECRET { 3 } else { 0 },
            "a {} is left",
            kind.name
        );
    }
    Ok(())
}

type BaselinePoints = watch::Sender<BTreeMap<(usize, Workflow), Result<FixedPoint, String>>>;

/// Fixed points of the baseline run. All tests share one run, which the first test that needs it starts.
static BASELINE: LazyLock<BaselinePoints> = LazyLock::new(BaselinePoints::default);

/// Runs `test`, and concurrently the baseline run unless another test has started it.
pub fn with_baseline(test: impl Future<Output = Result<()>>) -> Result<()> {
    static ONCE: std::sync::Once = std::sync::Once::new();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let record = || {
        let result = std::panic::catch_unwind(|| runtime().block_on(record_baseline()))
            .unwrap_or_else(|_| Err(anyhow!("the baseline run panicked")));
        let Err(error) = result else { return };
        for step in (0..SCENARIOS.len()).flat_map(|scenario| SCENARIOS[scenario].iter().map(move |workflow| (scenario, *workflow))) {
            BASELINE.send_modify(|points| _ = points.entry(step).or_insert_with(|| Err(format!("{error:#}"))));
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| ONCE.call_once(record));
        runtime().block_on(test)
    })
}

async fn record_baseline() -> Result<()> {
    let fleet = Fleet::start().await?;
    try_join_all((0..SCENARIOS.len()).map(|scenario| record_scenario(&fleet, scenario)))
        .await
        .map(drop)
}

async fn record_scenario(fleet: &Fleet, scenario: usize) -> Result<()> {
    let run = TestRun::new(fleet, scenario as u64).await?;
    for workflow in SCENARIOS[scenario] {
        workflow.trigger(&run).await?;
        let point = run.fixed_point(workflow.target()).await?;
        BASELINE.send_modify(|points| _ = points.insert((scenario, *workflow), Ok(point)));
    }
    Ok(())
}
