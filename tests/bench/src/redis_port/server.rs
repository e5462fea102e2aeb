//! A single server that speaks the Redis protocol, and flushes each write before its reply.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};
use kvfleet_harness::{cluster::Port, ports, process::Process};
use tempfile::TempDir;

use crate::{
    cluster::{Cluster, poll_until, temp_dir, wait_idle},
    kvfleet::{self, TenantKind},
    launcher::{Launcher, find_tool},
    redis_client::RedisClient,
};

pub enum Server {
    Kvfleet(Cluster),
    Other {
        process: Process,
        address: SocketAddr,
        _directory: TempDir,
    },
}

impl Server {
    pub fn kvfleet(launcher: &Launcher, flag: Option<&str>) -> Result<Self> {
        let mut local = launcher.build_kvfleet(1, TenantKind::Store, "")?;
        local
            .members
            .iter_mut()
            .for_each(|member| member.flags.extend(flag.map(str::to_owned)));
        Ok(Server::Kvfleet(kvfleet::start_with_redis(local)?.0))
    }

    pub fn redis(launcher: &Launcher) -> Result<Self> {
        let program = launcher.redis.clone().unwrap_or_else(|| find_tool("redis-server"));
        Self::other(
            launcher,
            &program,
            &["--appendonly", "yes", "--appendfsync", "always", "--save", ""],
        )
    }

    pub fn kvrocks(launcher: &Launcher) -> Result<Self> {
        Self::other(launcher, &find_tool("kvrocks"), &["--rocksdb.write_options.sync", "yes"])
    }

    fn other(launcher: &Launcher, program: &Path, flags: &[&str]) -> Result<Self> {
        let directory = temp_dir(&launcher.directory()?, "server")?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::find_free(1)?));
        let mut command = Command::new(program);
        command.args(["--bind", "127.0.0.1", "--port", &address.port().to_string(), "--dir"]);
        let started = Process::start(command.arg(directory.path()).args(flags), &directory.path().join("log"));
        let mut process = started.context("install the servers with dev/tool redis-server kvrocks")?;
        poll_until("the server replies", std::slice::from_mut(&mut process), || {
            RedisClient::open(address).ok()?.call("PING").ok()
        })?;
        Ok(Server::Other {
            process,
            address,
            _directory: directory,
        })
    }

    pub fn client(&self) -> Result<RedisClient> {
        match self {
            Server::Kvfleet(cluster) => RedisClient::connect(cluster),
            Server::Other { address, .. } => RedisClient::open(*address),
        }
    }

    /// Returns the options of `redis-benchmark` that select this server.
    pub fn options(&self) -> String {
        match self {
            Server::Kvfleet(cluster) => format!("-p {} -a {}", cluster.leader_address(Port::Redis).port(), cluster.token),
            Server::Other { address, .. } => format!("-p {}", address.port()),
        }
    }

    pub fn wait_idle(&self) -> Result<bool> {
        match self {
            Server::Kvfleet(cluster) => cluster.wait_idle(),
            Server::Other { process, .. } => wait_idle(&[process], Duration::from_secs(20)),
        }
    }
}
