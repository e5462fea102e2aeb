//! Locates the binaries and the data directory, and starts the systems under test.

use std::{env, path::PathBuf};

use anyhow::{Context, Result, ensure};
use kvfleet_harness::{
    cluster::{self as local, Binary},
    group::GroupConfig,
};

use super::{
    bare,
    cluster::{Cluster, System, temp_dir},
    etcd,
    kvfleet::{self, OTHER, TenantKind},
    redis,
};

/// Paths of the binaries under test and of their data directory.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Launcher {
    /// Path of `kvnode`. Default: next to this binary.
    #[arg(long, env = "KVNODE")]
    pub kvnode: Option<PathBuf>,
    /// Path of `kvbackup`. Default: next to this binary.
    #[arg(long, env = "KVBACKUP")]
    pub kvbackup: Option<PathBuf>,
    /// Path of the etcd server. Default: where `dev/cluster/build etcd` installs it.
    #[arg(long, env = "ETCD")]
    pub etcd: Option<PathBuf>,
    /// Path of `redis-server`. Default: the one on `PATH`, or where `dev/tool redis-server` installs it.
    #[arg(long, env = "REDIS_SERVER")]
    pub redis: Option<PathBuf>,
    /// Directory on the disk under test. Default: the directory of this binary.
    #[arg(long)]
    pub directory: Option<PathBuf>,
}

impl Launcher {
    /// Starts a system on the disk under test.
    pub fn start(&self, system: System, members: usize) -> Result<Cluster> {
        let binary = |path: &Option<PathBuf>, default| path.clone().unwrap_or(default);
        let directory = self.directory()?;
        match system {
            System::Kvfleet => Ok(self.start_kvfleet(members, TenantKind::Store, "")?.0),
            System::Etcd => etcd::start(&binary(&self.etcd, etcd::default_binary(&tool_cache())), &directory, members),
            System::Redis => redis::start(&binary(&self.redis, find_tool("redis-server")), &directory, members),
            System::Bare => bare::start(&directory),
        }
    }

    /// Starts kvfleet with the tenants `acme`, [`OTHER`] and those in the YAML items `more`.
    pub fn start_kvfleet(&self, members: usize, acme: TenantKind, more: &str) -> Result<(Cluster, GroupConfig)> {
        kvfleet::start(self.build_kvfleet(members, acme, more)?, acme)
    }

    /// Like [`Launcher::start_kvfleet`], with the Redis port.
    pub fn start_with_redis(&self, members: usize, more: &str) -> Result<(Cluster, GroupConfig)> {
        kvfleet::start_with_redis(self.build_kvfleet(members, TenantKind::Store, more)?)
    }

    /// Like [`Launcher::start_kvfleet`], but starts no member.
    pub fn build_kvfleet(&self, members: usize, acme: TenantKind, more: &str) -> Result<local::Cluster> {
        let tenants = acme.to_yaml("acme") + &TenantKind::Store.to_yaml(OTHER) + more;
        self.kvfleet_builder(members)?.tenants(&tenants).build()
    }

    /// Returns a builder without tenants. The members inherit the `KVNODE_*` settings of this process.
    pub fn kvfleet_builder(&self, members: usize) -> Result<local::ClusterBuilder> {
        let binary = Binary::from_path(&self.kvnode.clone().unwrap_or(exe_dir()?.join("kvnode")));
        let builder = local::Cluster::builder(members)
            .binary(binary.context("run cargo build --release --locked -p kvfleet-node --bin kvnode")?)
            .directory(temp_dir(&self.directory()?, "kvfleet")?)
            .disk_reserve(None);
        let settings = env::vars().filter(|(name, _)| name.starts_with("KVNODE_") && name != "KVNODE_BIN");
        Ok(settings.fold(builder, |builder, (name, value)| builder.env(&name, &value)))
    }

    pub(crate) fn kvbackup(&self) -> Result<PathBuf> {
        let binary = self.kvbackup.clone().unwrap_or(exe_dir()?.join("kvbackup"));
        ensure!(binary.is_file(), "{} is missing: build it, or set --kvbackup", binary.display());
        Ok(binary)
    }

    pub(crate) fn directory(&self) -> Result<PathBuf> {
        self.directory.clone().map_or_else(exe_dir, Ok)
    }
}

/// Returns the program on `PATH`, or else the path at which `dev/tool` installs it.
pub(crate) fn find_tool(name: &str) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let on_path = env::split_paths(&path)
        .map(|directory| directory.join(name))
        .find(|program| program.is_file());
    on_path.unwrap_or_else(|| tool_cache().join("bin").join(name))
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
