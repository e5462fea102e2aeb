//! Two shards, and a tenant that starts on shard 0.

use anyhow::Result;
use kvfleet_harness::{
    cluster::{Member, Port},
    shards::Shards,
};
use tokio::runtime::Runtime;

use crate::{
    launcher::Launcher,
    load::{self, Callers, Load, LoadMode},
    request::{Template, TenantAuth},
};

const TENANT: &str = "acme";

pub(super) struct TwoShards {
    shards: Shards,
    token: String,
    /// Has its own thread, so its tasks run while the caller waits for a move.
    pub runtime: Runtime,
}

impl TwoShards {
    pub fn start(launcher: &Launcher) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let tenants = [vec![TENANT.to_owned()], Vec::new()];
        let shards = runtime.block_on(Shards::start(launcher.kvfleet_builder(3)?, &tenants, launcher.kvbackup()?))?;
        let token = shards.cluster.group.token(TENANT)?;
        Ok(TwoShards { shards, token, runtime })
    }

    /// Returns the members of both shards.
    pub fn members(&self) -> &[Member] {
        &self.shards.cluster.members
    }

    pub fn tenant(&self) -> TenantAuth<'_> {
        TenantAuth {
            name: TENANT,
            token: &self.token,
        }
    }

    pub fn move_tenant(&self, to: u32) -> Result<()> {
        let mover = self.shards.mover(&[TENANT, &format!("--to={to}"), "--linger=0s"])?;
        mover.finish()
    }

    /// Sends a load to the first member of a shard. Fails if a request fails.
    pub fn load(&self, shard: u32, template: Template, connections: usize, mode: LoadMode) -> Result<()> {
        let load = Load {
            address: self.shards.address(shard, Port::Data)?,
            template,
            connections,
            threads: 1,
            mode,
        };
        load::run_checked(&load, &Callers::default()).map(drop)
    }
}
