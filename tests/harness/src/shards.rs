//! A [`Cluster`] of several shards whose members forward to each other, as pods do. It requires a C compiler, but not root.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::moves::MoveRequest;
pub use kvfleet_api::moves::MoveStep;
use kvfleet_client::admin::AdminClient;

use crate::{
    cluster::{Cluster, ClusterBuilder, Listen, MemberMetrics, Port},
    mover::Mover,
    ports,
    wait::{self, TIMEOUT},
};

pub struct Shards {
    pub cluster: Cluster,
    pub admin: AdminClient,
    count: u32,
    kvbackup: PathBuf,
}

impl Shards {
    /// Starts one shard for each list of tenant names, and waits until the tenants can move.
    pub async fn start(builder: ClusterBuilder, tenants: &[Vec<String>], kvbackup: PathBuf) -> Result<Self> {
        let count = u32::try_from(tenants.len())?;
        let mut cluster = builder.shards(count).build()?;
        cluster.group.edit_access(|settings| settings.shards = count)?;
        let resolver = cluster.path("loopback_names.so");
        let first_port = ports::find_free(6)?;
        build_resolver(&resolver)?;
        let shard_size = cluster.size().checked_div(tenants.len()).context("a cluster needs a shard")?;
        for (index, member) in cluster.members.iter_mut().enumerate() {
            let ordinal = u8::try_from(index % shard_size)?;
            member.listen = Listen::Pod { ordinal, first_port };
            member.env.push(("LD_PRELOAD".to_owned(), resolver.display().to_string()));
        }
        for (shard, names) in tenants.iter().enumerate() {
            let first = shard * shard_size;
            let file = format!("tenants-{shard}.yaml");
            let item = |name| format!("{{name: {name}, quota: {{storage: 100Gi, keys: 100000000}}}},");
            fs::write(
                cluster.path(&file),
                format!("tenants: [{}]", names.iter().map(item).collect::<String>()),
            )?;
            // Only for this start, because a later one could create a tenant again that has moved away.
            let flags = cluster.group.tenant_arguments(&file);
            cluster.start_member_with(first, &flags.each_ref().map(String::as_str))?;
            (first + 1..first + shard_size).try_for_each(|index| cluster.start_member(index))?;
        }
        let admin = cluster.group.admin()?;
        for member in &mut cluster.members {
            member.wait_ready()?;
        }
        Ok(Shards {
            cluster,
            admin,
            count,
            kvbackup,
        })
    }

    /// Blocks until a shard has a leader, and returns its index in the cluster.
    pub fn leader(&self, shard: u32) -> Result<usize> {
        let found = wait::blocking(TIMEOUT, || {
            let members = self.cluster.members.iter().enumerate().filter(|(_, member)| member.shard == shard);
            let leaders = members.filter_map(|(index, member)| {
                let metrics = MemberMetrics::scrape(member.address(Port::Metrics)).ok()?;
                metrics.is_leader.then_some((metrics.term, index))
            });
            leaders.max()
        });
        Ok(found.with_context(|| format!("shard {shard} has no leader"))?.1)
    }

    /// Returns an address of the first member of a shard.
    pub fn address(&self, shard: u32, port: Port) -> Result<SocketAddr> {
        let member = self.cluster.members.iter().find(|member| member.shard == shard);
        Ok(member.context("no such shard")?.address(port))
    }

    /// Starts `kvbackup move` with these arguments.
    pub fn mover(&self, arguments: &[&str]) -> Result<Mover> {
        let mut command = Command::new(&self.kvbackup);
        command.arg("move").args(arguments).arg(format!("--shards={}", self.count));
        command.arg("--certs").arg(self.cluster.path("certs/transfer"));
        let members = self.cluster.members.iter();
        command.args(members.map(|member| format!("--member={}", member.address(Port::Admin))));
        Mover::start(command, &self.cluster.path("mover.log"))
    }

    /// Sends a step of a move as the operator, and retries until it succeeds.
    pub async fn step(&self, shard: u32, id: &str, tenant: &str, step: MoveStep) -> Result<()> {
        let id = id.to_owned();
        let tenant = tenant.to_owned();
        let request = MoveRequest { id, tenant, step };
        let address = self.address(shard, Port::Admin)?;
        wait::until(TIMEOUT, async || Ok(self.admin.move_step(address, &request).await.map(drop)?)).await
    }
}

/// Compiles the library that resolves the host names of [`Listen::Pod`].
fn build_resolver(library: &Path) -> Result<()> {
    let source = library.with_extension("c");
    fs::write(&source, include_str!("../python/harness/loopback_names.c"))?;
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .args([library, &source])
        .arg("-ldl")
        .status();
    ensure!(status.context("cc is missing: install a C compiler")?.success(), "cc failed");
    Ok(())
}
