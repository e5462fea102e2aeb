//! Where the programs are, and where they may write.

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::{
    bare,
    cluster::{Cluster, System},
    etcd,
    kvfleet::{self, FeedCluster, TenantKind},
};

/// The programs under test, and the disk.
#[derive(Clone, Debug, clap::Args)]
pub struct Launcher {
    /// The member's program; unless set, the one beside this.
    #[arg(long, env = "KVNODE")]
    pub kvnode: Option<PathBuf>,
    /// etcd's server; unless set, where `dev/cluster/build etcd` puts it.
    #[arg(long, env = "ETCD")]
    pub etcd: Option<PathBuf>,
    /// The disk under test; unless set, the one of this program.
    #[arg(long)]
    pub directory: Option<PathBuf>,
}

impl Launcher {
    /// Starts a system on the disk under test.
    ///
    /// # Errors
    /// When its program is not there, or it does not come up.
    pub fn start(&self, system: System, members: usize) -> Result<Cluster> {
        self.start_on(self.directory.as_deref(), system, members)
    }

    /// Starts members of kvfleet with so many tenants that only follow changes.
    ///
    /// # Errors
    /// As [`Launcher::start`].
    pub fn start_with_followers(&self, members: usize, followers: usize) -> Result<FeedCluster> {
        let exe = env::current_exe()?;
        let exe_dir = exe.parent().context("a program is in a folder")?;
        let binary = self.kvnode.clone().unwrap_or_else(|| exe_dir.join("kvnode"));
        kvfleet::start_with_followers(
            &binary,
            self.directory.as_deref().unwrap_or(exe_dir),
            members,
            TenantKind::Store,
            followers,
        )
    }

    /// Starts a system that writes below `directory`, unless set beside this program.
    ///
    /// # Errors
    /// As [`Launcher::start`].
    pub fn start_on(&self, directory: Option<&Path>, system: System, members: usize) -> Result<Cluster> {
        match system {
            System::Kvfleet => self.start_kvfleet(directory, members, TenantKind::Store),
            System::Etcd => etcd::start(
                &self.etcd.clone().unwrap_or_else(etcd::default_binary),
                directory.unwrap_or(&exe_dir()?),
                members,
            ),
            System::Bare => bare::start(directory.unwrap_or(&exe_dir()?)),
        }
    }

    /// Starts kvfleet with this tenant, and writes below `directory`, unless set beside this program.
    ///
    /// # Errors
    /// As [`Launcher::start`].
    pub fn start_kvfleet(&self, directory: Option<&Path>, members: usize, tenant: TenantKind) -> Result<Cluster> {
        let exe_dir = exe_dir()?;
        let binary = self.kvnode.clone().unwrap_or_else(|| exe_dir.join("kvnode"));
        kvfleet::start(&binary, directory.unwrap_or(&exe_dir), members, tenant)
    }
}

/// The folder of this program.
fn exe_dir() -> Result<PathBuf> {
    let exe = env::current_exe()?;
    Ok(exe.parent().context("a program is in a folder")?.to_owned())
}
