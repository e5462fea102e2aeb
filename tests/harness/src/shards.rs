//! A [`Cluster`] of several shards whose members forward to each other, as pods do. It requires a C compiler, but not root.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use kvfleet_client::admin::AdminClient;

use crate::{
    cluster::{Cluster, ClusterBuilder, Listen, Port},
    mover::Mover,
    ports,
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
