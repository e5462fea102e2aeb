//! Locates the binaries and the data directory, and starts the systems under test.

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use kvfleet_local_cluster::group::GroupConfig;

use super::{
    bare,
    cluster::{Cluster, System},
    etcd,
    kvfleet::{self, FeedCluster, TenantKind},
    redis,
};

/// Paths of the binaries under test and of their data directory.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Launcher {
    /// Path of `kvnode`. Default: next to this binary.
    #[arg(long, env = "KVNODE")]
    pub kvnode: Option<PathBuf>,
    /// Path of the etcd server. Default: where `dev/cluster/build etcd` installs it.
    #[arg(long, env = "ETCD")]
    pub etcd: Option<PathBuf>,
    /// Path of `redis-server`. Default: the one on `PATH`, or where `dev/redis` installs it.
    #[arg(long, env = "REDIS_SERVER")]
    pub redis: Option<PathBuf>,
    /// Directory on the disk under test. Default: the directory of this binary.
    #[arg(long)]
    pub directory: Option<PathBuf>,
}

impl Launcher {
    /// Starts a system on the disk under test.
    pub fn start(&self, system: System, members: usize) -> Result<Cluster> {
        self.start_on(self.directory.as_deref(), system, members)
    }

    /// Starts kvfleet with `followers` additional tenants that only open change feeds.
    pub fn start_with_followers(&self, members: usize, followers: usize) -> Result<FeedCluster> {
        let exe = env::current_exe()?;
        let exe_dir = exe.parent().context("the executable has no parent directory")?;
        let binary = self.kvnode.clone().unwrap_or_else(|| exe_dir.join("kvnode"));
        kvfleet::start_with_followers(
            &binary,
            self.directory.as_deref().unwrap_or(exe_dir),
            members,
            TenantKind::Store,
            followers,
        )
    }

    /// Starts three members of kvfleet with the additional tenants in these YAML items.
    pub fn start_with_tenants(&self, tenants: &str) -> Result<(Cluster, GroupConfig)> {
        let exe_dir = exe_dir()?;
        let binary = self.kvnode.clone().unwrap_or_else(|| exe_dir.join("kvnode"));
        kvfleet::start_with_tenants(
            &binary,
            self.directory.as_deref().unwrap_or(&exe_dir),
            3,
            TenantKind::Store,
            tenants,
        )
    }

    /// Starts a system with its data under `directory`, or next to this binary if that is `None`.
    pub fn start_on(&self, directory: Option<&Path>, system: System, members: usize) -> Result<Cluster> {
        match system {
            System::Kvfleet => self.start_kvfleet(directory, members, TenantKind::Store),
            System::Etcd => etcd::start(
                &self.etcd.clone().unwrap_or_else(|| etcd::default_binary(&tool_cache())),
                directory.unwrap_or(&exe_dir()?),
                members,
            ),
            System::Redis => redis::start(
                &self.redis.clone().unwrap_or_else(|| redis::default_binary(&tool_cache())),
                directory.unwrap_or(&exe_dir()?),
                members,
            ),
            System::Bare => bare::start(directory.unwrap_or(&exe_dir()?)),
        }
    }

    /// Starts kvfleet with this kind of tenant. Its data is under `directory`, or next to this binary if that is `None`.
    pub fn start_kvfleet(&self, directory: Option<&Path>, members: usize, tenant: TenantKind) -> Result<Cluster> {
        let exe_dir = exe_dir()?;
        let binary = self.kvnode.clone().unwrap_or_else(|| exe_dir.join("kvnode"));
        kvfleet::start(&binary, directory.unwrap_or(&exe_dir), members, tenant)
    }
}

/// Returns the directory into which the scripts in `dev` install programs.
fn tool_cache() -> PathBuf {
    env::var_os("KIND_CACHE").map(PathBuf::from).unwrap_or_else(|| {
        let caches = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let home = env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
        caches.unwrap_or_else(|| home.join(".cache")).join("kvfleet-kind")
    })
}

fn exe_dir() -> Result<PathBuf> {
    let exe = env::current_exe()?;
    Ok(exe.parent().context("the executable has no parent directory")?.to_owned())
}
