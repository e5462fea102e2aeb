//! Starts Redis as one primary and its replicas, each of which flushes its append-only file before it replies.

use std::{fs, path::Path, process::Command};

use anyhow::{Result, bail, ensure};
use kvfleet_harness::{ports, process::Process};

use super::{
    cluster::{Cluster, System, round_trip, temp_dir},
    response::redis::{self, Reply},
};

const PROGRAM: &str = "redis-server";

/// Starts the members, and waits until all replicas are online and the primary accepts a write.
pub fn start(binary: &Path, parent: &Path, members: usize) -> Result<Cluster> {
    ensure!(
        binary.exists(),
        "{} does not exist: run dev/tool redis-server, or pass the path of {PROGRAM} with --redis",
        binary.display()
    );
    ensure!(
        members >= 2,
        "--members must be at least 2 for Redis, because each put waits for a replica"
    );
    let directory = temp_dir(parent, "redis")?;
    let primary = ports::find_free(members as u16)?;
    let mut processes = Vec::new();
    for port in (primary..).take(members) {
        let data = directory.path().join(port.to_string());
        fs::create_dir(&data)?;
        let mut command = Command::new(binary);
        command
            .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"])
            .arg(&data)
            .args(["--appendonly", "yes", "--appendfsync", "always"])
            // The append-only file has every write, so periodic snapshots would only cost time.
            .args(["--save", "", "--repl-diskless-sync-delay", "0"]);
        if port != primary {
            command.args(["--replicaof", "127.0.0.1", &primary.to_string()]);
        }
        processes.push(Process::start(&mut command, &data.with_extension("log"))?);
    }

    let leader_port = move |member| {
        let online = info(primary).ok()?.matches("state=online").count();
        (member == 0 && online == members - 1).then_some(primary)
    };
    let mut cluster = Cluster::from_members(System::Redis, processes, directory, String::new(), leader_port)?;
    let info = info(primary)?;
    cluster.version = info.lines().find_map(|line| line.strip_prefix("redis_version:")).map(str::to_owned);
    Ok(cluster)
}

fn info(port: u16) -> Result<String> {
    round_trip(port, b"INFO\r\n", |bytes| match redis::parse(bytes)? {
        None => Ok(None),
        Some((Reply::Bulk(text), _)) => Ok(Some(String::from_utf8_lossy(text).into_owned())),
        Some(_) => bail!("unexpected reply to INFO: {}", String::from_utf8_lossy(bytes)),
    })
}
