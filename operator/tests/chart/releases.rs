//! Tests that the chart values and example manifests of every release in `tests/compat/releases` work with this version.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject, PostParams},
};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, Tenant, conditions::ConditionType};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{ALL_VALUES, CHART, CRD_LOCK, dry_run, env::TestEnv, helm, kind, objects};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Returns all releases, or in a quick run the last one.
fn versions() -> Result<Vec<String>> {
    let list = fs::read_to_string(format!("{ROOT}/tests/compat/releases"))?;
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    let mut versions: Vec<String> = lines.filter_map(|line| line.split(' ').next()).map(str::to_owned).collect();
    ensure!(!versions.is_empty(), "tests/compat/releases lists no release");
    Ok(versions.split_off(kvfleet_harness::cases::by_size(versions.len() - 1, 0)))
}

/// Extracts the chart and the examples of a release from the git history.
pub fn source(version: &str) -> Result<TempDir> {
    let source = tempfile::tempdir()?;
    let mut script = Command::new(format!("{ROOT}/dev/source-before"));
    ensure!(
        script
            .arg(version)
            .arg(source.path())
            .args(["charts", "examples"])
            .status()?
            .success()
    );
    Ok(source)
}

#[tokio::test]
async fn released_values_render_the_same_from_file_and_reused() -> Result<()> {
    let _guard = CRD_LOCK.lock().await;
    for version in versions()? {
        let env = TestEnv::new("values").await?;
        let source = source(&version)?;
        let values = source.path().join("charts/kvfleet/values.yaml");
        let defaults = fs::read(format!("{CHART}/defaults/{version}.yaml"))?;
        ensure!(
            defaults == fs::read(&values)?,
            "the chart's defaults/{version}.yaml differs from the values of that release"
        );
        // `--reuse-values` replaces the chart's defaults with those of the installed release.
        let reuse_chart = source.path().join("reusing");
        ensure!(Command::new("cp").arg("-R").arg(CHART).arg(&reuse_chart).status()?.success());
        fs::copy(&values, reuse_chart.join("values.yaml"))?;
        let reuse_chart = reuse_chart.to_str().unwrap();
        let file = format!("--values={}", values.display());
        for overrides in [
            "--set=logLevel=info",
            ALL_VALUES,
            "--set=crds.keep=false,metrics.tenants=false,revisionHistoryLimit=0,dashboards.enabled=true,priorityClassName=",
            "--set=resources.limits=null,podSecurityContext=null,containerSecurityContext.capabilities=null",
            r"--set=nodeSelector.kubernetes\.io/os=null",
        ] {
            let from_file = helm(&env.namespace, &["template", "rendered", CHART, &file, overrides])?;
            let reused = helm(&env.namespace, &["template", "rendered", reuse_chart, overrides])?;
            let difference = from_file
                .lines()
                .zip(reused.lines())
                .find(|(from_file, reused)| from_file != reused);
            ensure!(from_file == reused, "{version} with {overrides}: {difference:?}");
        }
        for object in objects(&helm(&env.namespace, &["template", "rendered", reuse_chart])?)? {
            let description = format!("{} {} with the values of {version}", kind(&object), object.name_any());
            dry_run(&env, &object).await.context(description)?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn installed_release_upgrades_with_reused_values() -> Result<()> {
    let _guard = CRD_LOCK.lock().await;
    for version in versions()? {
        let env = TestEnv::new("reuse").await?;
        let source = source(&version)?;
        let helm = |arguments: &[&str]| helm(&env.namespace, arguments);
        let chart = format!("{}/charts/kvfleet", source.path().display());
        let overrides = format!(
            "--set=watchNamespaces={{{}}},crds.install=false,resources.limits=null",
            env.namespace
        );
        helm(&["install", "reused", &chart, &overrides, "--no-hooks"])?;
        // The second upgrade reuses the values that the first one stored.
        for _ in 0..2 {
            helm(&["upgrade", "reused", CHART, "--reuse-values", "--no-hooks"])?;
            let installed = objects(&helm(&["get", "manifest", "reused"])?)?;
            let container = &crate::operator_pod(&installed)["spec"]["containers"][0];
            ensure!(
                container["securityContext"]["readOnlyRootFilesystem"] == true,
                "{version}: {container}"
            );
            ensure!(container["resources"].get("limits").is_none(), "{version}: {container}");
        }
        helm(&["uninstall", "reused", "--no-hooks"])?;
    }
    Ok(())
}

#[tokio::test]
async fn released_examples_are_stored_intact_and_accepted() -> Result<()> {
    let _guard = CRD_LOCK.lock().await;
    for version in versions()? {
        let source = source(&version)?;
        let mut files: Vec<_> = fs::read_dir(source.path().join("examples"))?.collect::<Result<_, _>>()?;
        files.retain(|file| file.path().extension().is_some_and(|extension| extension == "yaml"));
        ensure!(files.len() >= 3, "{version} has {} examples", files.len());
        for file in files {
            let applied = Box::pin(apply(&file.path())).await;
            applied.with_context(|| format!("{} of {version}", file.file_name().display()))?;
        }
    }
    Ok(())
}

/// Applies an example and checks that it is accepted. No pods run here, so an accepted KvCluster waits for its members, and an accepted
/// Tenant waits for its cluster.
async fn apply(example: &Path) -> Result<()> {
    let env = TestEnv::new("examples").await?;
    let operator = env.start_operator();
    let objects = objects(&fs::read_to_string(example)?)?;
    // The backup and restore examples refer to an existing cluster.
    if objects.iter().all(|object| kind(object) != "KvCluster") {
        env.create_forming_cluster(json!({})).await?;
    }
    for object in objects {
        let name = object.name_any();
        let stored = create_strictly(&env, &object).await?;
        ensure!(
            contains_fields(&stored["spec"], &object.data["spec"]),
            "{name} is stored as {stored}"
        );
        let read = match kind(&object) {
            "KvCluster" => json!(
                env.wait_for_condition::<KvCluster>(&name, ConditionType::READY, "Forming", &[])
                    .await?
            ),
            "KvBackup" => json!(env.api::<KvBackup>().get(&name).await?),
            "KvRestore" => json!(env.api::<KvRestore>().get(&name).await?),
            _ => json!(
                env.wait_for_condition::<Tenant>(&name, ConditionType::READY, "ClusterUnavailable", &[])
                    .await?
            ),
        };
        // The operator's types omit defaults when they are serialized. A dry run makes the API server fill them in.
        let round_trip = json!({ "apiVersion": read["apiVersion"], "kind": read["kind"], "metadata": { "name": format!("{name}-read") }, "spec": read["spec"] });
        let parameters = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let api = Api::<DynamicObject>::namespaced_with(env.client.clone(), &env.namespace, &resource(&object));
        let round_trip = api.create(&parameters, &serde_json::from_value(round_trip)?).await?;
        ensure!(
            contains_fields(&round_trip.data["spec"], &object.data["spec"]),
            "{name} is read as {read}"
        );
    }
    operator.stop().await
}

fn resource(object: &DynamicObject) -> ApiResource {
    match kind(object) {
        "KvCluster" => ApiResource::erase::<KvCluster>(&()),
        "KvBackup" => ApiResource::erase::<KvBackup>(&()),
        "KvRestore" => ApiResource::erase::<KvRestore>(&()),
        _ => ApiResource::erase::<Tenant>(&()),
    }
}

async fn create_strictly(env: &TestEnv, object: &DynamicObject) -> Result<Value> {
    let api = Api::<DynamicObject>::namespaced_with(env.client.clone(), &env.namespace, &resource(object));
    let parameters = kube::api::PatchParams::apply("kvfleet-tests").validation_strict();
    Ok(api
        .patch(&object.name_any(), &parameters, &kube::api::Patch::Apply(object))
        .await?
        .data)
}

/// Returns whether every field of `written` has the same value in `stored`. A quantity may be a number or a string.
fn contains_fields(stored: &Value, written: &Value) -> bool {
    match (stored, written) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, field)| contains_fields(&stored[name], field)),
        (Value::Array(stored), Value::Array(items)) => {
            stored.len() == items.len() && stored.iter().zip(items).all(|(stored, item)| contains_fields(stored, item))
        }
        (Value::String(text), Value::Number(number)) => *text == number.to_string(),
        _ => stored == written,
    }
}
