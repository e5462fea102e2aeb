//! Releases a copy of a tenant from before a move, which a rebuild or old volumes have brought back. It may have writes that the current
//! copy lacks, so it is never deleted.

use kube::runtime::events::EventType;
use kvfleet_crds::KvCluster;

use crate::{
    error::Error,
    runtime::context::Context,
    tenant::{
        apply,
        observe::{copies::TenantCopy, input::confirm_cluster, members::ShardMembers},
    },
};

/// Releases the copy that `members` serve, if `current` supersedes it.
pub async fn release(context: &Context, cluster: &KvCluster, members: &ShardMembers, current: TenantCopy<'_>) -> Result<(), Error> {
    if cluster.spec.maintenance.paused {
        return Ok(());
    }
    let Some(confirmation) = confirm_cluster(context, cluster).await? else {
        return Ok(());
    };
    let name = &current.report.name;
    let shard = members.shard();
    // Shards are listed at different times, so a normal move can look like two copies. A read that follows that of `current` cannot.
    let Some(report) = &members.tenant(name).await? else {
        return Ok(());
    };
    let copy = TenantCopy { shard, report };
    if !copy.is_served() || !current.supersedes(copy) {
        return Ok(());
    }
    let note = format!(
        "shard {shard} has a copy of the tenant {name} from before its move to shard {}: releasing that copy and keeping its data, which \
         may include writes that the current copy lacks",
        current.shard
    );
    // The event comes first, because nothing would repeat it after a crash.
    context
        .event(cluster, EventType::Warning, "DuplicateTenant", "Reconcile", note)
        .await;
    apply::members::release(members, report, confirmation).await
}
