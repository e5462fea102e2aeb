//! Step 4, second half: executes one [`Step`] of the plan.
//!
//! The order of three writes ensures that a group is formed only once: status records the founders, then their PVCs are marked, and then
//! the bootstrap member is initialized.

pub mod claims;
mod classes;
pub mod fence;
pub mod manual_edits;
pub mod membership;
mod pods;
mod rebuild;
pub mod refresh;
pub mod rejections;
pub mod restart;
pub mod settings;
pub mod stateful_set;
pub mod trust;
mod uncached;
pub mod volumes;

use kube::{ResourceExt, runtime::events::EventType};
use kvfleet_api::admin::{Fenced, Initialize, MemberAddress};
use kvfleet_crds::{
    KvClusterStatus,
    cluster::{Formation, MemberStatus, ShardStatus},
    conditions::Reason,
    names::{ClusterNames, PORT_PEER},
};

use self::{claims::mark_formed, pods::recreate};
use super::{
    observe::{Claim, Observed, claims::is_formed},
    plan::{Step, input::MemberRef},
    reconcile_state::ReconcileState,
    shard::shard,
    status::write::write,
    validate::Validated,
};
use crate::{error::Error, runtime::context::Context};

/// Executes `step`.
///
/// # Errors
/// [`Error::Halted`] if the step needs manual intervention, as `FormationLost` does.
pub async fn execute(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    step: &Step,
) -> Result<(), Error> {
    match step {
        Step::Converged | Step::MarkFormed => mark_formed(context, validated, &observed.claims).await,
        Step::Change(change) => {
            mark_formed(context, validated, &observed.claims).await?;
            membership::execute(validated, observed, &mut state.rejections, change).await
        }
        Step::Restart(restart) => {
            if observed.formation() == Formation::Formed {
                mark_formed(context, validated, &observed.claims).await?;
            }
            restart::execute(context, observed, restart).await
        }
        // `apply` executes these: it has the built StatefulSet, and tracks settings errors separately.
        Step::StatefulSet | Step::Settings => Ok(()),
        Step::Volumes(action) => {
            // Runs first, because marking a PVC changes the resource version that this write is conditional on.
            Box::pin(volumes::execute(context, observed, &mut state.infra, action)).await?;
            match observed.formation() {
                Formation::Formed => mark_formed(context, validated, &observed.claims).await,
                Formation::Pending | Formation::Intended => Ok(()),
            }
        }
        Step::Fence { pod, fenced } => restart::set_fenced(observed, pod, Fenced { fenced: *fenced }).await,
        Step::Switchover(transfer) => restart::switch_over(observed, transfer).await,
        Step::Wait(_) => Ok(()),
        Step::Hibernate => {
            // `whenDeleted` still applies during hibernation, but no further PVC may be marked as formed.
            let formed: Vec<Claim> = observed.claims.iter().filter(|claim| is_formed(claim)).cloned().collect();
            mark_formed(context, validated, &formed).await
        }
        Step::Rebuild(action) => Box::pin(rebuild::execute(context, validated, observed, state, action)).await,
        Step::FormationLost(message) => Err(Error::Halted {
            reason: Reason::FORMATION_LOST,
            message: message.clone(),
        }),
        Step::RecreateBlank(members) => {
            for member in &observed.members {
                if members.iter().any(|renewed| renewed.pod == member.pod) {
                    recreate(
                        context,
                        &validated.namespace,
                        member,
                        "it is blank, and its id belongs to a lost group",
                    )
                    .await?;
                }
            }
            Ok(())
        }
        Step::RecordIntent(founders) => {
            let claims = uncached::claims(context, validated).await?;
            if claims.iter().any(is_formed) {
                return Err(Error::Pending("a volume claim has since been marked as formed".to_owned()));
            }
            let Some(bootstrap) = founders.first() else {
                return Err(Error::Pending("the cluster has no members".to_owned()));
            };
            if observed.formation() == Formation::Formed {
                report_data_loss(context, observed, state).await;
            }
            // Write status first. The write is conditional on the resource version, so it fails if this decision used a stale object.
            let status = intended_status(validated, observed, bootstrap, founders);
            write(context, &observed.cluster, &mut state.written, status).await?;
            initialize(context, validated, observed, &claims, bootstrap, founders).await
        }
        Step::Initialize { bootstrap, founders } => {
            let claims = uncached::claims(context, validated).await?;
            initialize(context, validated, observed, &claims, bootstrap, founders).await
        }
    }
}

/// Reports that the in-memory data is lost, and drops the state of the old group, whose revisions mean nothing in the new one. Runs before
/// any write: a duplicate event is better than a lost one.
async fn report_data_loss(context: &Context, observed: &Observed, state: &mut ReconcileState) {
    let note =
        "all members restarted empty, so the in-memory data is lost: the group is formed again, and the tenants are recreated without \
         records"
            .to_owned();
    let cluster = observed.cluster.as_ref();
    tracing::warn!(namespace = observed.namespace(), cluster = cluster.name_any(), note);
    context.event(cluster, EventType::Warning, "DataLost", "Form", note).await;
    state.settings = None;
    state.rejections.reset();
}

/// Returns the status that records the founders of the group.
pub fn intended_status(validated: &Validated, observed: &Observed, bootstrap: &MemberRef, founders: &[MemberRef]) -> KvClusterStatus {
    let members = founders.iter().map(|founder| MemberStatus {
        pod: founder.pod.clone(),
        id: Some(founder.id.to_string()),
        role: None,
        voter: true,
        ready: false,
        storage_used: None,
        storage_room: None,
    });
    let mut status = observed.status.clone();
    status.cluster_id = Some(validated.cluster_id.clone());
    status.shards = vec![ShardStatus {
        bootstrap_id: Some(bootstrap.id.to_string()),
        members: members.collect(),
        // Without its recorded result, a request that is still in the manifest would count as new.
        rebuild: shard(&observed.status).and_then(|shard| shard.rebuild.clone()),
        switchover: shard(&observed.status).and_then(|shard| shard.switchover.clone()),
        // A group that is formed again keeps the image of the previous one.
        image: shard(&observed.status).and_then(|shard| shard.image.clone()),
        most_pods: shard(&observed.status).and_then(|shard| shard.most_pods),
        volume_change: shard(&observed.status).and_then(|shard| shard.volume_change.clone()),
        ..ShardStatus::new(observed.shard, Formation::Intended)
    }];
    status
}

async fn initialize(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    claims: &[Claim],
    bootstrap: &MemberRef,
    founders: &[MemberRef],
) -> Result<(), Error> {
    let claims: Vec<Claim> = claims
        .iter()
        .filter(|claim| {
            let name = claim.name_any();
            let mounts = |founder: &MemberRef| name == ClusterNames::claim_of(&founder.pod);
            founders.iter().any(mounts)
        })
        .cloned()
        .collect();
    if claims.len() != founders.len() && !validated.spec.storage.is_in_memory() {
        return Err(Error::Pending("a volume claim of a member is missing".to_owned()));
    }
    mark_formed(context, validated, &claims).await?;

    let member = observed.members.iter().find(|member| member.pod == bootstrap.pod);
    let Some((admin, address)) = member.and_then(|member| observed.admin_for(member)) else {
        return Err(Error::Pending(format!("waiting for {}, which forms the group", bootstrap.pod)));
    };
    let formation = Initialize {
        cluster_id: validated.cluster_id.clone(),
        bootstrap: bootstrap.id,
        members: founders
            .iter()
            .map(|founder| MemberAddress {
                id: founder.id,
                name: founder.pod.clone(),
                peer: format!("{}:{PORT_PEER}", validated.names.pod_host(&validated.namespace, &founder.pod)),
                voter: true,
            })
            .collect(),
    };

    admin
        .initialize(address, &formation)
        .await
        .map_err(Error::member(format!("form the group at {}", bootstrap.pod)))?;
    tracing::info!(
        namespace = validated.namespace,
        cluster = validated.names.cluster(),
        bootstrap = bootstrap.pod,
        "sent the request to form the group"
    );
    Ok(())
}
