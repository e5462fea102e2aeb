//! `kvfleet-operator plan -f`, run as a user runs it.

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::{
    fleet::{Fleet, Route},
    objects::{CLUSTER, Json},
    rig::operator::command,
    run::Run,
    world::site::PROD,
};

/// Whether it succeeded, and all that it printed.
async fn plan(run: &Run<'_>, spec: &str) -> Result<(bool, String)> {
    let (mut command, manifest) = (command(&run.fleet.plane.file("kubeconfig")), run.fleet.plane.file("edit.yaml"));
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
async fn the_steps_of_an_edit_are_printed_and_not_taken() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::new(&fleet, 0).await?;
    run.create(CLUSTER, PROD, json!({ "replicas": 5, "storage": { "size": "1Gi" } }))
        .await?;
    run.fixed_point(crate::expected::converged).await?;
    for (spec, succeeds, words) in [
        ("{replicas: 5, storage: {size: 1Gi}}", true, "no step"),
        ("{replicas: 5, storage: {size: 2Gi}}", true, "expanding the volume claims"),
        (
            "{replicas: 5, storage: {size: 1Gi}, image: {tag: 1.0.1}}",
            true,
            "hands over its leadership",
        ),
        // A field that is left out goes back to its default.
        ("{storage: {size: 1Gi}}", true, "writing the StatefulSet: 3 pods"),
        ("{replicas: 2, storage: {size: 1Gi}}", false, "spec.replicas"),
        ("{replicas: 5, storage: {size: 1Gi, sise: 2Gi}}", false, "spec.storage.sise"),
    ] {
        let (succeeded, printed) = plan(&run, spec).await?;
        ensure!(succeeded == succeeds && printed.contains(words), "{spec}: {printed}");
    }
    ensure!(run.get(CLUSTER, PROD)?.generation() == 1, "the KvCluster was changed");
    Ok(())
}
