//! The shards of one part, and the requests of their tenants.

use std::path::Path;

use anyhow::{Result, ensure};
use kvfleet_harness::{cluster::Port, mover::Mover, shards::Shards};
use tokio::runtime::Runtime;

use crate::{
    launcher::Launcher,
    load::{self, Load, LoadMode, LoadStats},
    request::{Operation, Template, TenantAuth},
};

/// The tenant that moves. It starts on shard 0.
pub(super) const TENANT: &str = "acme";

pub(super) struct Testbed {
    pub shards: Shards,
    /// Has its own thread, so its tasks run while the caller waits for a mover.
    pub runtime: Runtime,
}

impl Testbed {
    pub fn start(launcher: &Launcher, kvbackup: &Path, tenants: &[Vec<String>]) -> Result<Self> {
        ensure!(kvbackup.is_file(), "{} is missing: build it, or set --kvbackup", kvbackup.display());
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let shards = runtime.block_on(Shards::start(launcher.kvfleet_builder(3)?, tenants, kvbackup.to_owned()))?;
        Ok(Testbed { shards, runtime })
    }

    /// Starts or resumes a move of [`TENANT`].
    pub fn mover(&self, to: u32) -> Result<Mover> {
        self.shards.mover(&[TENANT, &format!("--to={to}"), "--linger=0s"])
    }

    pub fn template(&self, name: &str, operation: Operation, keys: usize) -> Result<Template> {
        let token = &self.shards.cluster.group.token(name)?;
        Ok(Template::kvfleet(operation, &TenantAuth { name, token }, keys))
    }

    /// Writes or reads every record of a tenant once. Fails if a read finds none.
    pub fn each_key(&self, tenant: &str, shard: u32, operation: Operation, keys: usize) -> Result<()> {
        let template = self.template(tenant, operation, keys)?;
        self.load(shard, template, (keys / 25).clamp(1, 64), LoadMode::EachKey).map(drop)
    }

    /// Sends a load to the first member of a shard. Fails if a request fails.
    pub fn load(&self, shard: u32, template: Template, connections: usize, mode: LoadMode) -> Result<LoadStats> {
        let address = self.shards.address(shard, Port::Data)?;
        let (stats, ..) = load::run(
            &Load {
                address,
                template,
                connections,
                threads: 1,
                mode,
            },
            || Ok(()),
        )?;
        ensure!(stats.errors.is_empty(), "requests to shard {shard} failed: {:?}", stats.errors);
        Ok(stats)
    }
}
