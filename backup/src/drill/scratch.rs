//! The scratch member of a drill: the checks that it holds nobody's data, its formation, and the removal of drilled tenants.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use kvfleet_api::{
    admin::{Initialize, MemberAddress, MemberState},
    port,
    tenant::DeleteMode,
};
use kvfleet_client::admin::{self, AdminClient};
use tokio::time::{Instant, sleep};

use crate::{
    error::{Error, Reason, Result, describe},
    members::{Member, Members, Shard},
    transfer,
};

/// The member may start at the same time as the drill.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(120);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Scratch {
    pub(super) shard: Shard,
    admin: AdminClient,
    address: SocketAddr,
}

impl Scratch {
    /// Waits for the member, and forms its group if it is blank. Refuses, without any write, a member that may hold real data.
    pub(super) async fn prepare(members: &Members, backup_cluster: &str) -> Result<Self> {
        let remedy = "give --kvnode, or --member and --certs of an empty member with its own cluster id";
        if members.cluster() == backup_cluster {
            let message = format!("--certs is for the cluster {backup_cluster} itself, and a drill needs a scratch member; {remedy}");
            return Err(Error::invalid(message));
        }
        let found = wait_for_members(members).await?;
        let ids: BTreeSet<u64> = found.iter().map(|member| member.report.id).collect();
        let Member { address, report, .. } = match found.first() {
            Some(member) if ids.len() == 1 => member,
            _ => {
                let message = format!("--member names several members, and a drill needs one; {remedy}");
                return Err(Error::invalid(message));
            }
        };
        let scratch = Scratch {
            shard: members.shard(report.shard),
            admin: members.admin_client()?,
            address: *address,
        };
        if report.state == MemberState::Blank {
            let only_voter = MemberAddress {
                id: report.id,
                name: report.name.clone(),
                // The group never gets another member that would connect to it.
                peer: SocketAddr::new(address.ip(), port::PEER).to_string(),
                voter: true,
            };
            let formation = Initialize {
                cluster_id: report.cluster_id.clone(),
                bootstrap: report.id,
                members: vec![only_voter],
            };
            retry("form a group", async || scratch.admin.initialize(*address, &formation).await).await?;
        }
        let tenants = scratch.shard.with_retry_timeout(START_TIMEOUT).listing().await?.tenants;
        if let Some(tenant) = tenants.first() {
            let message = format!("the member at {address} has tenants, such as {:?}; {remedy}", tenant.name);
            return Err(Error::new(Reason::TenantNotEmpty, message));
        }
        Ok(scratch)
    }

    /// Removes the staged records and the tenants that a transfer has created, or only those with one name.
    pub(super) async fn remove(&self, id: &str, name: Option<&str>) -> Result<()> {
        let transfers = transfer::drop_staged(&self.shard, id, name).await?;
        let mut tenants = self.shard.listing().await?.tenants;
        tenants.retain(|tenant| transfers.iter().any(|transfer| transfer.storage_id == tenant.id));
        for tenant in tenants {
            let delete = async || {
                (self
                    .admin
                    .delete_tenant(self.address, &tenant.name, &tenant.uid, DeleteMode::Delete))
                .await
            };
            retry("delete a drilled tenant", delete).await?;
        }
        Ok(())
    }
}

async fn wait_for_members(members: &Members) -> Result<Vec<Member>> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let topology = members.discover().await;
        match &topology.incomplete {
            Some(error) if topology.members.is_empty() && Instant::now() >= deadline => return Err(error.clone()),
            Some(_) if topology.members.is_empty() => sleep(POLL_INTERVAL).await,
            _ => return Ok(topology.members.clone()),
        }
    }
}

async fn retry(action: &str, request: impl AsyncFn() -> Result<(), admin::Error>) -> Result<()> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    loop {
        match request().await {
            Ok(()) => return Ok(()),
            Err(error) if error.is_retryable() && Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Err(error) => {
                let message = format!("the scratch member cannot {action}: {}; check its log", describe(&error));
                return Err(Error::new(Reason::ClusterUnavailable, message));
            }
        }
    }
}
