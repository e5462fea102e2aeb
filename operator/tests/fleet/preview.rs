//! Tests `kvfleet-operator plan -f` by running the binary.

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::{
    harness::{Fleet, operator::command},
    objects::{CLUSTER, JsonExt},
    run::TestRun,
    simulator::state::PROD,
};

/// Runs `plan`. Returns whether it succeeded, and its stdout and stderr.
pub async fn plan(run: &TestRun<'_>, spec: &str) -> Result<(bool, String)> {
    let mut command = command(&run.fleet.plane.file("kubeconfig"));
    let manifest = run.fleet.plane.file("edit.yaml");
    std::fs::write(
        &manifest,
        format!(
            "{{apiVersion: {}, kind: KvCluster, metadata: {{name: {PROD}}}, spec: {spec}}}",
            CLUSTER.version
        ),
    )?;
    command.args(["plan", "-n", &run.namespace, "-f"]).arg(manifest);
    let output = spawn_blocking(move || command.output()).await??;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

#[tokio::test]
async fn plan_prints_steps_without_applying_them() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create(CLUSTER, PROD, json!({ "replicas": 5, "storage": { "size": "1Gi" } }))
        .await?;
    run.fixed_point(crate::convergence::converged).await?;
    for (spec, succeeds, fragment) in [
        ("{replicas: 5, storage: {size: 1Gi}}", true, "no step"),
        ("{replicas: 5, storage: {size: 2Gi}}", true, "expanding the volume claims"),
        (
            "{replicas: 5, storage: {size: 1Gi}, image: {tag: 1.0.1}}",
            true,
            "transferring leadership",
        ),
        ("{replicas: 5, storage: {size: 1Gi}, redis: {scripts: false}}", true, "no step"),
        ("{replicas: 5, storage: {size: 1Gi}, redis: {enabled: true}}", true, "restarting"),
        // An omitted field reverts to its default.
        ("{storage: {size: 1Gi}}", true, "writing the StatefulSet: 3 pods"),
        ("{replicas: 2, storage: {size: 1Gi}}", false, "spec.replicas"),
        ("{replicas: 5, storage: {size: 1Gi, sise: 2Gi}}", false, "spec.storage.sise"),
    ] {
        let (succeeded, output) = plan(&run, spec).await?;
        ensure!(succeeded == succeeds && output.contains(fragment), "{spec}: {output}");
    }
    ensure!(run.get(CLUSTER, PROD)?.generation() == 1, "the KvCluster was changed");
    Ok(())
}
