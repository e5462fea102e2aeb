//! Runs `kubectl` with the kubeconfig in `KVFLEET_E2E_KUBECONFIG`, never with the user's current context.

use std::{
    io::Write,
    process::{Command, Output, Stdio},
};

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Returns the kubeconfig path of the test cluster. Without the variable, tests fail instead of being skipped.
pub fn kubeconfig() -> Result<String> {
    std::env::var("KVFLEET_E2E_KUBECONFIG")
        .context("KVFLEET_E2E_KUBECONFIG is not set: run `make e2e`, or name the kubeconfig of a test cluster")
}

/// Builds a `kubectl` command without starting it.
pub fn command(arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new("kubectl");
    command.arg("--kubeconfig").arg(kubeconfig()?).args(arguments);
    Ok(command)
}

/// Runs `kubectl` and returns its standard output. On failure, the error holds the arguments and standard error.
pub fn run(arguments: &[&str]) -> Result<String> {
    run_with_input(arguments, "")
}

/// Like [`run`], with `input` on standard input.
pub fn run_with_input(arguments: &[&str], input: &str) -> Result<String> {
    let output = try_run(arguments, input)?;
    if !output.status.success() {
        bail!(
            "kubectl {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs `kubectl` and returns its output, whatever the exit status.
pub fn try_run(arguments: &[&str], input: &str) -> Result<Output> {
    let mut child = command(arguments)?
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("kubectl cannot be started")?;
    let mut stdin = child.stdin.take().context("kubectl has no standard input")?;
    // The write fails if kubectl exits early. Its standard error is then the more useful message.
    let _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    child.wait_with_output().context("kubectl cannot be awaited")
}

/// Runs `kubectl … -o json` and parses the output.
pub fn json(arguments: &[&str]) -> Result<Value> {
    let mut all = arguments.to_vec();
    all.extend(["-o", "json"]);
    serde_json::from_str(&run(&all)?).with_context(|| format!("kubectl {} printed no JSON", all.join(" ")))
}
