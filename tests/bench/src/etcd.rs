//! Starts an etcd cluster with the settings from etcd's guide for a local cluster.
//!
//! The load uses gRPC. Only the search for the leader goes through the JSON gateway.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, bail};
use kvfleet_harness::{ports, process::Process};
use serde::Deserialize;

use super::cluster::{Cluster, System, send_request, temp_dir};

/// Returns the path at which `dev/cluster/build etcd` installs the server.
pub fn default_binary(tool_cache: &Path) -> PathBuf {
    tool_cache.join("etcd/server")
}

#[derive(Deserialize)]
struct Status {
    header: Header,
    #[serde(default)]
    leader: String,
    version: String,
}

#[derive(Deserialize)]
struct Header {
    member_id: String,
}

/// Starts a new cluster and waits until the leader accepts a write. Requires etcd 3.6 or newer.
pub fn start(binary: &Path, parent: &Path, members: usize) -> Result<Cluster> {
    if !binary.exists() {
        bail!("{} does not exist: run dev/cluster/build etcd", binary.display());
    }
    let directory = temp_dir(parent, "etcd")?;
    let root = directory.path();
    let base = ports::find_free(2 * members as u16)?;
    let client = move |member: usize| base + 2 * member as u16;
    let peer = |member: usize| format!("http://127.0.0.1:{}", client(member) + 1);
    let name = |member: usize| format!("n{}", member + 1);
    let group: Vec<String> = (0..members).map(|member| format!("{}={}", name(member), peer(member))).collect();

    let mut processes = Vec::new();
    for member in 0..members {
        let client_url = format!("http://127.0.0.1:{}", client(member));
        let mut command = Command::new(binary);
        command
            .args(["--name", &name(member), "--data-dir"])
            .arg(root.join(name(member)))
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer(member), "--initial-advertise-peer-urls", &peer(member)])
            .args(["--initial-cluster", &group.join(","), "--initial-cluster-state", "new"])
            .args(["--initial-cluster-token", "t1", "--quota-backend-bytes", "4294967296"])
            .args(["--logger", "zap", "--log-level", "error"]);
        processes.push(Process::start(&mut command, &root.join(format!("{}.log", name(member))))?);
    }

    let leader_port = move |member| {
        let status = status(client(member)).ok()?;
        (status.leader == status.header.member_id).then(|| client(member))
    };
    let mut cluster = Cluster::from_members(System::Etcd, processes, directory, String::new(), leader_port)?;
    let version = status(cluster.address.port())?.version;
    let mut parts = version.split('.').map(|part| part.parse::<u32>().unwrap_or_default());
    if (parts.next(), parts.next()) < (Some(3), Some(6)) {
        bail!("{} is etcd {version}; the benchmark requires 3.6 or newer", binary.display());
    }
    cluster.version = Some(version);
    cluster.data_ports = (0..members).map(client).collect();
    Ok(cluster)
}

fn status(port: u16) -> Result<Status> {
    let request = b"POST /v3/maintenance/status HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 2\r\n\r\n{}";
    Ok(serde_json::from_slice(&send_request(port, request)?)?)
}
