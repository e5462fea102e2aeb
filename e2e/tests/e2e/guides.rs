//! The `sh` blocks of the README and the tutorial work as pasted, and so does the ServiceAccount example. They use the local ports 8080
//! and 18080.

use std::{fs, process::Command};

use anyhow::{Context, Result, ensure};
use kvfleet_e2e::{kubectl, namespace::Namespace, probe};

/// Reads a file of the repository. curl's image is replaced with the probe's, because the test cluster may have no registry.
fn read(path: &str) -> Result<String> {
    let text = fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")))?;
    Ok(text.replace("curlimages/curl", probe::IMAGE))
}

/// Returns the status codes that end lines as ` [200]`.
fn status_codes(output: &str) -> Vec<u16> {
    let codes = output
        .lines()
        .filter_map(|line| line.strip_suffix(']')?.rsplit_once(" [")?.1.parse().ok());
    codes.collect()
}

/// Runs all `sh` blocks of a page in one shell, with `namespace` as the default, and returns the output. A failing command is an error.
fn run_sh_blocks(page: &str, namespace: &Namespace) -> Result<String> {
    let text = read(page)?;
    let blocks: Vec<&str> = text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    ensure!(!blocks.is_empty(), "{page} has no sh block");
    let folder = tempfile::tempdir()?;
    let kubeconfig = folder.path().join("kubeconfig");
    fs::copy(kubectl::kubeconfig()?, &kubeconfig)?;
    // A port-forward that outlived a failed block would keep the output open.
    let script = format!(
        "trap 'kill $(jobs -p) 2> /dev/null || true' EXIT\nkubectl config set-context --current --namespace {} > /dev/null\n{}",
        namespace.name,
        blocks.concat()
    );
    let mut bash = Command::new("bash");
    bash.args(["-e", "-c", &script]).env("KUBECONFIG", &kubeconfig);
    let output = bash.output().context("bash cannot be started")?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    ensure!(output.status.success(), "a command of {page} failed:\n{stdout}\n{stderr}");
    Ok(stdout)
}

#[test]
fn the_readme_works_as_pasted() -> Result<()> {
    let stdout = run_sh_blocks("README.md", &Namespace::new("readme")?)?;
    assert!(stdout.ends_with("hello"), "{stdout}");
    Ok(())
}

#[test]
fn the_service_account_example_writes_only_inside_its_prefix() -> Result<()> {
    let namespace = Namespace::new("example")?;
    let manifest = read("examples/service-account/app.yaml")?;
    namespace.apply(&manifest.replace("kvfleet/default/", &format!("kvfleet/{}/", namespace.name)))?;
    namespace.kubectl(&["wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/web", "--timeout=5m"])?;
    let log = namespace.kubectl(&["logs", "web"])?;
    assert_eq!(status_codes(&log), [201, 403], "{log}");
    Ok(())
}

#[test]
fn the_tutorial_works_as_pasted_and_deletes_only_its_own_claims() -> Result<()> {
    let namespace = Namespace::new("tutorial")?;
    namespace.apply(
        "apiVersion: v1\nkind: PersistentVolumeClaim\n\
         metadata: {name: of-helm, labels: {app.kubernetes.io/instance: prod, app.kubernetes.io/managed-by: Helm}}\n\
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}",
    )?;
    let stdout = run_sh_blocks("docs/tutorial.md", &namespace)?;
    let expected = [201, 200, 200, 201, 200, 204, 200, 201, 204, 412, 413, 201, 200, 201, 403];
    assert_eq!(status_codes(&stdout), expected, "{stdout}");
    assert!(
        stdout.contains("{\"name\":\"Ada\"} [200]") && stdout.contains("\n2 [200]"),
        "{stdout}"
    );
    let claims = namespace.kubectl(&["get", "pvc", "-o", "name"])?;
    assert_eq!(claims.trim(), "persistentvolumeclaim/of-helm");
    Ok(())
}
