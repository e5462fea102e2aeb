//! Implements `kvfleet-operator plan -f`, which prints the steps that a manifest would cause.
//!
//! The API server validates and defaults the manifest in a dry run. The real plan then runs on a simulated copy of each shard. The preview
//! uses the user's credentials, writes nothing and does not contact the admin ports, so it knows members and tenants only from status.

mod load;
mod report;

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{KvCluster, cluster::Pin};
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    observe::classes::{ClassProblem, VolumeClasses},
    placement::{PlannedMove, ShardTenants, plan_moves},
    shard::{MAX_SHARDS, kept_count},
};
use crate::{
    config::{Config, split_image},
    error::Error,
    tenant::preview::{eviction_warnings, override_warnings},
};

#[derive(Debug, thiserror::Error)]
pub enum PreviewError {
    #[error("the manifest is not valid YAML")]
    Yaml(#[source] Box<serde_saphyr::Error>),
    #[error("the manifest is not valid YAML: {0}")]
    Tab(String),
    #[error("the manifest has no KvCluster with a metadata.name: pass the file that you would apply")]
    NoCluster,
    #[error(transparent)]
    Operator(#[from] Error),
}

/// The steps that a manifest would cause in one shard. `kubectl kv plan` prints these fields as JSON.
#[derive(Debug, Serialize)]
pub struct ShardPlan {
    pub namespace: String,
    pub cluster: String,
    pub shard: u32,
    /// The moves away from this shard, as far as the Tenants' status shows them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<PlannedMove>,
    pub steps: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The KvCluster as the API server would store it, with the number of shards that would remain.
    #[serde(skip)]
    pub edited: Arc<KvCluster>,
}

/// Returns the result of [`plan_shards`] as text.
pub async fn preview(client: &Client, config: &Config, namespace: &str, manifest: &str) -> Result<String, PreviewError> {
    Ok(render(&plan_shards(client, config, namespace, manifest).await?))
}

/// Plans each shard of each KvCluster in the manifest. `namespace` is the default for those that set none.
///
/// # Errors
/// Also fails if the API server or the operator would reject the manifest.
pub async fn plan_shards(client: &Client, config: &Config, namespace: &str, manifest: &str) -> Result<Vec<ShardPlan>, PreviewError> {
    let mut plans = Vec::new();
    for document in documents(manifest)? {
        let text = |pointer| document.pointer(pointer).and_then(Value::as_str);
        if text("/kind") != Some("KvCluster") {
            continue;
        }
        let Some(name) = text("/metadata/name") else { continue };
        let namespace = text("/metadata/namespace").unwrap_or(namespace);
        let (live, mut edited) = Box::pin(dry_run(&Api::namespaced(client.clone(), namespace), name, &document)).await?;
        super::validate::check_window(&edited.spec, Timestamp::now())?;
        let config = &with_repository(config, live.as_ref());
        let running = edited
            .status
            .as_ref()
            .and_then(|status| status.shards.last())
            .map_or(0, |last| last.index.saturating_add(1));
        if let Some((status, live)) = edited.status.as_mut().zip(live.as_ref()) {
            // The operator records this in its next reconcile.
            status.most_shards = status.most_shards.max(Some(live.spec.shards.unsigned_abs()));
        }
        let requested = edited.spec.shards.unsigned_abs();
        let desired = edited
            .status
            .as_ref()
            .map_or(requested, |status| kept_count(&edited, status, running));
        edited.spec.shards = desired.cast_signed();
        let edited = Arc::new(edited);
        let changes_tenancy = live.as_ref().is_some_and(|live| live.spec.tenancy != edited.spec.tenancy);
        let objects = if running > desired || changes_tenancy || !edited.spec.tenancy.placement.is_empty() {
            Box::pin(load::load_tenants(client, &edited)).await?
        } else {
            Vec::new()
        };
        let tenants = load::by_shard(&edited, &objects);
        let moves = plan_moves(&edited.spec, &tenants);
        for shard in 0..desired.max(running).min(MAX_SHARDS) {
            let mut sim = Box::pin(load::load_shard(client, config, live.as_ref().unwrap_or(&edited), shard)).await?;
            sim.cluster = edited.clone();
            let claims: Vec<_> = sim.claims.values().cloned().map(Arc::new).collect();
            let checked = Box::pin(VolumeClasses::of_spec(&edited.spec.storage).check(client, &claims)).await;
            // The user may lack a permission that the operator has.
            sim.class_problem = checked.err().filter(|problem| !matches!(problem, ClassProblem::Forbidden(_)));
            let mut steps = report::describe_steps(sim, config)?;
            steps.extend(report::removal(&edited, shard));
            if (requested..desired).contains(&shard) {
                steps.push(format!(
                    "stops here: the volumes hold {running} shards: set shards to {running} before you lower it"
                ));
            }
            let pins = edited.spec.tenancy.placement.iter().filter(|pin| pin.shard == shard);
            let mut warnings: Vec<_> = pins.filter_map(|pin| unknown_tenant_warning(pin, &tenants)).collect();
            warnings.extend(eviction_warnings(&edited, &objects, shard));
            if changes_tenancy && shard == 0 {
                warnings.extend(override_warnings(&edited, &objects));
            }
            plans.push(ShardPlan {
                namespace: namespace.to_owned(),
                cluster: name.to_owned(),
                shard,
                moves: moves.iter().filter(|planned| planned.from == shard).cloned().collect(),
                steps,
                warnings,
                edited: edited.clone(),
            });
        }
    }
    if plans.is_empty() {
        Err(PreviewError::NoCluster)
    } else {
        Ok(plans)
    }
}

fn unknown_tenant_warning(Pin { tenant, .. }: &Pin, shards: &[ShardTenants]) -> Option<String> {
    let is_known = shards.iter().flat_map(|shard| &shard.tenants).any(|known| known.name == *tenant);
    (!is_known).then(|| format!("tenancy.placement pins the unknown tenant {tenant}: check the name, unless you will create it"))
}

/// Formats each plan as a heading, its numbered steps and its warnings.
pub fn render(plans: &[ShardPlan]) -> String {
    let mut lines = Vec::new();
    for plan in plans {
        lines.push(format!("KvCluster {}/{}, shard {}:", plan.namespace, plan.cluster, plan.shard));
        if plan.steps.is_empty() && plan.moves.is_empty() {
            lines.push("  no step: pods, volumes and members stay as they are".to_owned());
        }
        let steps = plan.moves.iter().map(ToString::to_string).chain(plan.steps.iter().cloned());
        lines.extend((1..).zip(steps).map(|(number, step)| format!("  {number}. {step}")));
        lines.extend(plan.warnings.iter().map(|warning| format!("  warning: {warning}")));
    }
    lines.join("\n")
}

fn documents(manifest: &str) -> Result<Vec<Value>, PreviewError> {
    serde_saphyr::from_multiple(manifest).map_err(|error| {
        let tab = error
            .location()
            .and_then(|at| kvfleet_units::yaml::explain_tab(manifest, at.line()));
        tab.map_or_else(|| PreviewError::Yaml(Box::new(error)), PreviewError::Tab)
    })
}

/// Returns the live KvCluster and the result of a simulated `kubectl apply`. If another tool created the object, the manifest replaces the
/// whole spec.
async fn dry_run(api: &Api<KvCluster>, name: &str, document: &Value) -> Result<(Option<KvCluster>, KvCluster), Error> {
    let live = api
        .get_opt(name)
        .await
        .map_err(Error::kubernetes(format!("read KvCluster {name}")))?;
    let patch = live.as_ref().map_or_else(
        || Patch::Apply(document.clone()),
        |live| {
            let applied = live
                .annotations()
                .get(kvfleet_crds::names::LAST_APPLIED)
                .and_then(|text| serde_json::from_str(text).ok());
            let before: Value = applied.unwrap_or_else(|| json!(live));
            let mut patch = json!({"spec": document.get("spec")});
            remove_dropped(&mut patch, &json!({"spec": before.get("spec")}));
            Patch::Merge(patch)
        },
    );
    let edited = api
        .patch(name, &PatchParams::apply("kvfleet-plan").dry_run().validation_strict(), &patch)
        .await;
    if let (Err(kube::Error::Api(status)), Patch::Apply(sent) | Patch::Merge(sent)) = (&edited, &patch)
        && status.message.contains("placement[].shard must be below shards")
    {
        check_pins(sent, &json!(live))?;
    }
    Ok((
        live,
        edited.map_err(Error::kubernetes(format!("check KvCluster {name} in a dry run")))?,
    ))
}

/// Names the tenants whose pins the API server has refused, which its own message omits.
fn check_pins(patch: &Value, live: &Value) -> Result<(), Error> {
    let field = |pointer: &str| patch.pointer(pointer).or(live.pointer(pointer)).cloned().unwrap_or_default();
    let shards = field("/spec/shards").as_u64().unwrap_or(1);
    let pins: Vec<Pin> = serde_json::from_value(field("/spec/tenancy/placement")).unwrap_or_default();
    let refused = pins.iter().filter(|pin| u64::from(pin.shard) >= shards);
    let refused: Vec<_> = refused
        .map(|pin| format!("{} is pinned to shard {}", pin.tenant, pin.shard))
        .collect();
    if refused.is_empty() {
        return Ok(());
    }
    Err(Error::InvalidSpec {
        field: "tenancy.placement",
        problem: format!(
            "shards is {shards}, but {}: raise shards, or remove each pin in the manifest or with `kubectl kv move TENANT --unpin`",
            refused.join(", ")
        ),
    })
}

/// Makes a merge patch remove the fields that only `before` has.
fn remove_dropped(patch: &mut Value, before: &Value) {
    if let (Value::Object(patch), Value::Object(before)) = (patch, before) {
        for (name, before) in before {
            remove_dropped(patch.entry(name).or_insert(Value::Null), before);
        }
    }
}

/// Infers the operator's default repository, if it is unknown, from the running image of a cluster that sets no repository.
fn with_repository(config: &Config, live: Option<&KvCluster>) -> Config {
    let mut config = config.clone();
    let live = live.filter(|live| live.spec.image.repository.is_none() && config.node_image_repository == Config::UNKNOWN);
    if let Some(image) = live.and_then(|live| live.status.as_ref()?.shards.first()?.image.as_deref()) {
        split_image(image).0.clone_into(&mut config.node_image_repository);
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_are_parsed_as_kubectl_does() {
        let parsed = documents("a: [yes, Off, True, 'yes']\nsize: 1.5Gi\n---\nb: 3\n").unwrap();
        assert_eq!(parsed, [json!({"a": [true, false, true, "yes"], "size": "1.5Gi"}), json!({"b": 3})]);
    }
}
