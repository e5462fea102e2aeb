//! Installs and upgrades Helm releases on the test cluster: `kvfleet`, and those that hold a test's objects.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{
    kubectl,
    namespace::{Namespace, TIMEOUT},
    operator::{self, NAMESPACE},
    wait,
};

/// Reinstalls this checkout's chart on drop, as `make install` does, even if the test fails.
#[derive(Debug)]
pub struct RestoreGuard;

impl Drop for RestoreGuard {
    fn drop(&mut self) {
        if let Err(error) = script("dev/cluster/install", &["--force-conflicts"]) {
            eprintln!("cannot restore the release: {error:#}");
        }
    }
}

/// Installs or upgrades to this checkout's chart and images, with extra `helm` arguments. Waits until the previous operator has exited.
pub fn install(arguments: &[&str]) -> Result<()> {
    // Other tests scale the Deployment, which makes kubectl a manager of its fields.
    script("dev/cluster/install", &[&["--force-conflicts"], arguments].concat())?;
    await_rollout()
}

/// Runs `helm` in the release's namespace and returns its standard output.
pub fn helm(arguments: &[&str]) -> Result<String> {
    run("helm", &[&["--namespace", NAMESPACE], arguments].concat())
}

/// Installs or upgrades a release that holds only this manifest. An error has Helm's message.
pub fn install_manifest(namespace: &Namespace, manifest: &str, flags: &[&str]) -> Result<()> {
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/chart");
    let mut helm = Command::new("helm");
    helm.args(["upgrade", "--install", "store", chart]).args(flags);
    helm.args(["--kubeconfig", &kubectl::kubeconfig()?, "--namespace", &namespace.name]);
    helm.args(["--set-literal", &format!("manifest={manifest}")]);
    let output = helm.output().context("helm cannot be started")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Runs a target of the checkout's Makefile.
pub fn make(target: &str) -> Result<()> {
    run("make", &["--directory", concat!(env!("CARGO_MANIFEST_DIR"), "/.."), target]).map(drop)
}

/// Runs a script, given by its path in the checkout.
pub fn script(path: &str, arguments: &[&str]) -> Result<String> {
    run(&format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")), arguments)
}

/// Waits until the pods of the previous revision are deleted. `helm --wait` returns while one of them may still be the active operator.
pub fn await_rollout() -> Result<()> {
    operator::kubectl(&["rollout", "status", "deployment/kvfleet", "--timeout=120s"])?;
    wait::until_true("the previous operator has exited", TIMEOUT, || {
        let pods = kubectl::json(&["--namespace", NAMESPACE, "get", "pods", operator::PODS])?;
        let mut pods = pods.get("items").and_then(Value::as_array).into_iter().flatten();
        Ok(pods.all(|pod| pod.pointer("/metadata/deletionTimestamp").is_none()))
    })
    .map(drop)
}

fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(arguments)
        .env("KUBECONFIG", kubectl::kubeconfig()?)
        .output();
    let output = output.with_context(|| format!("{program} cannot be started"))?;
    let [out, error] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{program} {}: {out}{error}", arguments.join(" "));
    Ok(out.into_owned())
}
