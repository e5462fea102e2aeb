//! Runs the `sh` blocks of the manual, as a reader who pastes them.

use std::{env, fs, process::Command};

use anyhow::{Context, Result, ensure};

use crate::{
    bucket::{self, Bucket},
    kubectl,
    namespace::Namespace,
    probe,
};

/// Reads a file of the repository. curl's image is replaced with the probe's, because the test cluster may have no registry.
pub fn read(path: &str) -> Result<String> {
    let text = fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")))?;
    Ok(text.replace("curlimages/curl", probe::IMAGE))
}

pub fn sh_blocks(page: &str) -> Result<Vec<String>> {
    let text = read(page)?;
    let blocks = text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks: Vec<String> = blocks.map(str::to_owned).collect();
    ensure!(!blocks.is_empty(), "{page} has no sh block");
    Ok(blocks)
}

/// Runs commands in one shell in an empty directory, with `namespace` as the default, and returns the output. A failing command is an error.
pub fn run(commands: &str, namespace: &Namespace) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let kubeconfig = folder.path().join("kubeconfig");
    fs::copy(kubectl::kubeconfig()?, &kubeconfig)?;
    // A port-forward that outlived a failed block would keep the output open.
    let script = format!(
        "trap 'kill $(jobs -p) 2> /dev/null || true' EXIT\nkubectl config set-context --current --namespace {} > /dev/null\n{commands}",
        namespace.name
    );
    // Test binaries are in `build/PACKAGE/HASH/out`, below the directory of kubectl-kv.
    let program = env::current_exe()?;
    let built = program.ancestors().nth(5).context("the test binary is not in a target directory")?;
    let mut bash = Command::new("bash");
    bash.env("PATH", format!("{}:{}", built.display(), env::var("PATH")?));
    bash.args(["-e", "-c", &script]).env("KUBECONFIG", &kubeconfig).current_dir(&folder);
    let output = bash.output().context("bash cannot be started")?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    ensure!(output.status.success(), "a command failed:\n{stdout}\n{stderr}");
    Ok(stdout)
}

/// Returns a shell line that sets the variables of the bucket, and puts `program` on the `PATH`.
pub fn shell_variables(bucket: &Bucket, program: &str) -> String {
    format!(
        "PATH=$(dirname '{program}'):$PATH S3_ENDPOINT={} S3_REGION={} BUCKET={} AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={}\n",
        bucket.endpoint(),
        bucket::REGION,
        bucket::NAME,
        bucket::ACCESS_KEY,
        bucket::SECRET_KEY
    )
}
