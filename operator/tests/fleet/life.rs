//! A cluster's life as a list of workflows, and where an operator that is not disturbed comes to rest after each.

use std::{collections::BTreeMap, sync::LazyLock};

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::try_join_all;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::{
    expected::converged,
    fixed_point::FixedPoint,
    fleet::{Fleet, Route},
    objects::{CLAIM, CLUSTER, Json, KINDS, POD, SECRET, TENANT},
    run::Run,
    world::{
        certificates::{certificate, file},
        site::{PROD, Site},
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workflow {
    Formation,
    TenantsCome,
    Settings,
    ScaleOut,
    ScaleIn,
    Rollout,
    Replacement,
    Growth,
    Rotation,
    TokenRotation,
    Readoption,
    Hibernation,
    Waking,
    Rebuild,
    Shards,
    TenantsGo,
    Deletion,
}

/// Several short lives, which run side by side, in place of a long one.
pub const LIVES: [&[Workflow]; 4] = {
    use Workflow::*;
    [
        &[Formation, TenantsCome, ScaleOut, ScaleIn, Readoption, TenantsGo],
        &[Formation, TenantsCome, Rollout, Replacement, Growth],
        &[Formation, TenantsCome, TokenRotation, Hibernation, Waking, Rebuild],
        &[Formation, TenantsCome, Settings, Shards, Rotation, Deletion],
    ]
};

/// Goes through the life that belongs to this number, each workflow to the fixed point of the undisturbed run.
pub async fn live(fleet: &Fleet, number: usize) -> Result<()> {
    let (run, life) = (Run::new(fleet, number as u64).await?, number % LIVES.len());
    for workflow in LIVES[life] {
        workflow.go_through(&run, life).await?;
    }
    Ok(())
}

impl Workflow {
    pub async fn go_through(self, run: &Run<'_>, life: usize) -> Result<()> {
        let mut undisturbed = UNDISTURBED.subscribe();
        let steps = async {
            self.begin(run).await?;
            run.until(&self.goal()).await?;
            let known = undisturbed
                .wait_for(|points| points.contains_key(&(life, self)))
                .await
                .map(|points| points[&(life, self)].clone());
            let point = known?.map_err(|error| anyhow!("the undisturbed run failed: {error}"))?;
            run.until_at(self.goal(), &point).await
        };
        steps.await.with_context(|| format!("{self:?}"))
    }

    async fn begin(self, run: &Run<'_>) -> Result<()> {
        match self {
            Workflow::Formation => run.create_cluster().await,
            Workflow::TenantsCome => {
                run.create_tenant("acme", "Delete").await?;
                run.create_tenant("retained", "Retain").await?;
                run.create_tenant("erased", "Delete").await
            }
            Workflow::Settings => {
                let spec = json!({ "quota": { "keys": 7 }, "credentials": { "secretName": "renamed" } });
                run.edit(TENANT, "acme", &json!({ "spec": spec })).await?;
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
                run.delete(CLAIM, "data-prod-s0-1").await?;
                run.delete(POD, "prod-s0-1").await
            }
            Workflow::Growth => run.edit_cluster(json!({ "storage": { "size": "2Gi" } })).await,
            Workflow::Rotation => {
                run.edit_cluster(json!({ "maintenance": { "trustRotatedAt": format!("{:.0}", Timestamp::now()) } }))
                    .await
            }
            Workflow::TokenRotation => {
                let rotate = async |every: Value| {
                    run.edit(TENANT, "acme", &json!({ "spec": { "credentials": { "rotateEvery": every } } }))
                        .await
                };
                rotate(json!("10s")).await?;
                // The overlap is fixed when the Secret gets the token. Without a period it would be a day.
                let is_delivered = |tenant: &Value| tenant.number("/status/credentials/generation") > 1;
                run.until_so("there is a new token", &|site| site.get(TENANT, "acme").is_some_and(is_delivered))
                    .await?;
                rotate(Value::Null).await
            }
            Workflow::Readoption => {
                run.give_up(POD);
                run.delete(CLUSTER, PROD).await?;
                run.until_so("the pods are gone", &|site| site.all(POD).count() == 0).await?;
                run.create_cluster().await
            }
            Workflow::Hibernation => {
                run.give_up(POD);
                run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await
            }
            Workflow::Waking => run.edit_cluster(json!({ "maintenance": { "hibernated": false } })).await,
            Workflow::Rebuild => lose_quorum_and_rebuild(run).await,
            Workflow::Shards => {
                run.edit_cluster(json!({ "shards": 2 })).await?;
                run.until(&converged).await?;
                run.create_tenant("late", "Retain").await
            }
            Workflow::TenantsGo => {
                run.delete(TENANT, "retained").await?;
                run.delete(TENANT, "erased").await
            }
            Workflow::Deletion => {
                run.give_up(POD);
                run.delete(CLUSTER, PROD).await?;
                // While members still run, the data of a Tenant with `Delete` may rightly be destroyed, which is another fixed point.
                run.until_so("the pods are gone", &|site| site.all(POD).count() == 0).await?;
                for tenant in ["acme", "retained", "erased", "late"] {
                    run.delete(TENANT, tenant).await?;
                }
                Ok(())
            }
        }
    }

    fn goal(self) -> fn(&Site) -> Result<()> {
        match self {
            Workflow::Rotation => rotated,
            Workflow::TokenRotation => only_the_new_token_is_valid,
            Workflow::Hibernation => hibernated,
            Workflow::Deletion => only_data_is_left,
            _ => converged,
        }
    }
}

pub async fn lose_quorum_and_rebuild(run: &Run<'_>) -> Result<()> {
    run.site.send_modify(|site| {
        for process in site.processes.values().filter(|process| process.name != "prod-s0-2") {
            site.volumes.insert(process.volume.clone(), fastrand::u64(1..));
        }
        site.advance();
    });
    let id = &run.get(CLUSTER, PROD)?["status"]["clusterId"];
    let verdict = |site: &Site| site.cluster().text("/status/shards/0/rebuild/message").to_owned();
    // A request is refused while the operator cannot ask the members, as with a stale list of pods. A user removes it then, and asks again.
    for _ in 0..5 {
        run.until_so("the loss is named", &|site| has_reason(site.cluster(), "QuorumLost"))
            .await?;
        run.edit_cluster(json!({ "rebuild": { "shard": 0, "survivors": ["prod-s0-2"], "acknowledgeDataLoss": id } }))
            .await?;
        // `Accepted` is provisional: the request is still refused if the members become unreachable before a survivor is chosen.
        let is_final = |site: &Site| !matches!(site.cluster().text("/status/shards/0/rebuild/phase"), "" | "Accepted");
        run.until_so("the verdict is final", &is_final).await?;
        if !verdict(&run.site.borrow()).contains("Available said MembersUnreachable") {
            return Ok(());
        }
        run.edit_cluster(json!({ "rebuild": null })).await?;
        run.until_so("the refusal is gone", &|site| verdict(site).is_empty()).await?;
    }
    bail!("the rebuild is refused again and again")
}

fn has_reason(object: &Value, reason: &str) -> bool {
    object.items("/status/conditions").any(|condition| condition["reason"] == reason)
}

fn rotated(site: &Site) -> Result<()> {
    let authority = &site.get(SECRET, "prod-ca").context("there is no authority")?["data"];
    let asked: Timestamp = site.cluster().text("/spec/maintenance/trustRotatedAt").parse()?;
    ensure!(
        certificate(authority).is_some_and(|own| own.issued >= asked.as_second()),
        "the authority is the old one"
    );
    for process in site.processes.values() {
        ensure!(
            process.certificates["ca.crt"] == authority["tls.crt"],
            "{} trusts another authority",
            process.name
        );
    }
    converged(site)
}

fn only_the_new_token_is_valid(site: &Site) -> Result<()> {
    let secret = site.get(SECRET, "acme-kv-credentials").context("there is no token")?;
    let token = file(&secret["data"], "token");
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap_or_default())?)?;
    ensure!(
        claims["gen"] == site.stored_tenant("acme").number("/config/credentialGeneration"),
        "the Secret holds another token than the members want"
    );
    let previous = site.stored_tenant("acme").at("/config/previousCredentialIssuedAt");
    ensure!(previous.is_null(), "the token before is still valid");
    converged(site)
}

pub fn hibernated(site: &Site) -> Result<()> {
    ensure!(
        site.all(POD).count() == 0 && has_reason(site.cluster(), "Hibernated"),
        "it is not hibernated"
    );
    ensure!(
        site.all(TENANT).all(|tenant| has_reason(tenant, "ClusterHibernated")),
        "a Tenant does not say so"
    );
    Ok(())
}

/// The claims, and the authority and signing key that belong to their data.
fn only_data_is_left(site: &Site) -> Result<()> {
    for kind in KINDS.into_iter().filter(|kind| *kind != CLAIM) {
        ensure!(
            site.all(kind).count() == if kind == SECRET { 2 } else { 0 },
            "a {} is left",
            kind.name
        );
    }
    Ok(())
}

type Points = watch::Sender<BTreeMap<(usize, Workflow), Result<FixedPoint, String>>>;

/// One run for all tests, beside the first that needs it.
static UNDISTURBED: LazyLock<Points> = LazyLock::new(Points::default);

/// Runs a test that goes through workflows, and beside it the undisturbed run, unless another test has begun that.
pub fn beside_undisturbed(test: impl Future<Output = Result<()>>) -> Result<()> {
    static ONCE: std::sync::Once = std::sync::Once::new();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let record = || {
        let ended = std::panic::catch_unwind(|| runtime().block_on(record())).unwrap_or_else(|_| Err(anyhow!("it panicked")));
        let Err(error) = ended else { return };
        for step in (0..LIVES.len()).flat_map(|life| LIVES[life].iter().map(move |workflow| (life, *workflow))) {
            UNDISTURBED.send_modify(|points| _ = points.entry(step).or_insert_with(|| Err(format!("{error:#}"))));
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| ONCE.call_once(record));
        runtime().block_on(test)
    })
}

async fn record() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    try_join_all((0..LIVES.len()).map(|life| record_life(&fleet, life))).await.map(drop)
}

async fn record_life(fleet: &Fleet, life: usize) -> Result<()> {
    let run = Run::new(fleet, life as u64).await?;
    for workflow in LIVES[life] {
        workflow.begin(&run).await?;
        let point = run.fixed_point(workflow.goal()).await?;
        UNDISTURBED.send_modify(|points| _ = points.insert((life, *workflow), Ok(point)));
    }
    Ok(())
}
