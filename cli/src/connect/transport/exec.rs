//! Runs a credential plugin by the protocol `client.authentication.k8s.io`. No error quotes its arguments or its output.

use std::{
    io::{self, IsTerminal, Read},
    process::{Command, Stdio},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::{
    connect::kubeconfig::{
        non_empty,
        schema::{Cluster, Exec, ExecCredential, ExecStatus, parse_documents},
    },
    error::{Error, Result},
};

const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// The extension of a cluster that is passed to the plugin.
const CLUSTER_EXTENSION: &str = "client.authentication.k8s.io/exec";

/// Returns the plugin's credential, and the time when it expires.
pub fn run(plugin: &Exec, cluster: &Cluster) -> Result<(ExecStatus, Option<Timestamp>)> {
    let output = capture(plugin, &mut command(plugin, cluster)?)?;
    let documents = parse_documents(&output).map_err(|error| error.context("its output is not an ExecCredential"))?;
    let ExecCredential { api_version, status } = documents.into_iter().next().unwrap_or_default();
    if !api_version.is_empty() && api_version != plugin.api_version {
        let expected = &plugin.api_version;
        return Err(Error::usage(format!(
            "it returned {api_version:?}, but exec.apiVersion is {expected:?}; update the plugin or that field"
        )));
    }
    if status.certificate.is_empty() != status.key.is_empty() || (status.token.is_empty() && status.key.is_empty()) {
        return Err(Error::usage(
            "it must return status.token, or both status.clientCertificateData and status.clientKeyData",
        ));
    }
    let expires = non_empty(&status.expiration).map(str::parse::<Timestamp>).transpose();
    let expires = match expires {
        // Go writes an unset time as the year 1.
        Ok(time) => time.filter(|time| *time >= Timestamp::UNIX_EPOCH),
        // The last day of this year is beyond the range of `Timestamp`.
        Err(_) if status.expiration.starts_with("9999-") => None,
        Err(_) => return Err(Error::usage("status.expirationTimestamp must be an RFC 3339 time")),
    };
    Ok((status, expires))
}

fn command(plugin: &Exec, cluster: &Cluster) -> Result<Command> {
    // A pipe or a file on stdin holds the user's data, which the plugin must not consume.
    let is_interactive = match (plugin.interactive_mode.as_str(), io::stdin().is_terminal()) {
        ("Never", _) => false,
        ("Always", false) => {
            return Err(Error::usage(
                "interactiveMode is Always, but stdin is not a terminal; use a terminal, and pass data in a file",
            ));
        }
        ("" | "IfAvailable" | "Always", is_terminal) => is_terminal,
        _ => return Err(Error::usage("interactiveMode must be Never, IfAvailable or Always")),
    };
    let spec = if plugin.provide_cluster_info {
        json!({"interactive": is_interactive, "cluster": cluster_info(cluster)?})
    } else {
        json!({"interactive": is_interactive})
    };
    let info = json!({"kind": "ExecCredential", "apiVersion": plugin.api_version, "spec": spec});
    // The program is searched in this process's `PATH`, even if `env` sets another.
    let mut command = Command::new(find_program(&plugin.command).unwrap_or_else(|| plugin.command.clone().into()));
    command
        .args(plugin.args.iter().map(|argument| argument.as_deref().unwrap_or_default()))
        .envs(plugin.env.iter().map(|variable| (&variable.name, &variable.value)))
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(if is_interactive { Stdio::inherit() } else { Stdio::null() });
    Ok(command)
}

/// Searches the absolute directories of `PATH` for an executable file.
pub fn find_program(name: &str) -> Option<std::path::PathBuf> {
    #[cfg(unix)]
    let is_program = |file: std::fs::Metadata| file.is_file() && std::os::unix::fs::MetadataExt::mode(&file) & 0o111 != 0;
    #[cfg(not(unix))]
    let is_program = |file: std::fs::Metadata| file.is_file();
    let directories = std::env::var_os("PATH")?;
    let mut paths = std::env::split_paths(&directories).map(|directory| directory.join(name));
    paths.find(|path| path.is_absolute() && path.metadata().is_ok_and(is_program))
}

fn cluster_info(cluster: &Cluster) -> Result<Value> {
    let optional = [
        ("server", json!(cluster.server)),
        ("tls-server-name", json!(cluster.tls_server_name)),
        ("insecure-skip-tls-verify", json!(cluster.is_insecure)),
        (
            "certificate-authority-data",
            json!(STANDARD.encode(cluster.ca()?.unwrap_or_default())),
        ),
        ("proxy-url", json!(cluster.proxy_url)),
        ("disable-compression", json!(cluster.disable_compression)),
    ];
    let set = optional
        .into_iter()
        .filter(|(_, value)| value.as_str() != Some("") && value.as_bool() != Some(false));
    let extension = cluster.extensions.iter().find(|extension| extension.name == CLUSTER_EXTENSION);
    Ok(set
        .chain([("config", json!(extension.map(|extension| &extension.value)))])
        .collect())
}

/// Returns the plugin's stdout. Its stderr goes to the user.
fn capture(plugin: &Exec, command: &mut Command) -> Result<String> {
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::usage(
            format!(
                "the program was not found; install it, or correct exec.command\n\n{}",
                plugin.install_hint
            )
            .trim_end(),
        ),
        _ => Error::usage(format!("cannot start it: {error}")),
    })?;
    let mut output = Vec::new();
    let read = child
        .stdout
        .take()
        .map(|stdout| stdout.take(MAX_OUTPUT_BYTES + 1).read_to_end(&mut output));
    let status = child.wait().map_err(Error::other)?;
    read.transpose().map_err(Error::other)?;
    if output.len() as u64 > MAX_OUTPUT_BYTES {
        return Err(Error::usage("its output is larger than 4 MiB; check exec.command"));
    }
    if !status.success() {
        return Err(Error::usage(format!("it failed ({status}); see its own message, or log in again")));
    }
    Ok(String::from_utf8_lossy(&output).into_owned())
}
