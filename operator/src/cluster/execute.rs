//! Step 4, second half: one step of the plan, carried out.
//!
//! In: a [`Step`]. Out: what status is to say of the formation. The order of its three writes is what makes a group be formed once: first
//! status names the members, then the claims say so, then one member is told. Absent: the decision.

pub mod claims;
pub mod manual_edits;
pub mod fence;
pub mod membership;
mod pods;
mod rebuild;
pub mod rejections;
pub mod restart;
pub mod stateful_set;
pub mod settings;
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
    reconcile_state::ReconcileState,
    observe::{Claim, Observed, claims::is_formed},
    plan::{Step, input::MemberRef},
    shard::shard,
    status::write::write,
    validate::Validated,
};
use crate::{error::Error, runtime::context::Context};

/// Carries the step out.
///
/// # Errors
/// [`Error::Halted`] with `FormationLost`; [`Error::Pending`]; [`Error::Kubernetes`]; [`Error::Member`].
pub async fn execute(context: &Context, validated: &Validated, observed: &Observed, state: &mut ReconcileState, step: &Step) -> Result<(), Error> {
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
        // `apply` has the built set, and keeps trouble with the settings apart.
        Step::StatefulSet | Step::Settings => Ok(()),
        Step::Volumes(action) => {
            // First, because a mark changes the version under which a claim is written.
            Box::pin(volumes::execute(context, observed, &mut state.infra, action)).await?;
            mark_formed(context, validated, &observed.claims).await
        }
        Step::Fence { pod, fenced } => restart::set_fenced(observed, pod, Fenced { fenced: *fenced }).await,
        Step::Wait(_) => Ok(()),
        Step::Hibernate => {
            // `whenDeleted` is obeyed meanwhile, but no claim may come to say that it was formed.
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
                        "it is blank, and a group that is lost knows its id",
                    )
                    .await?;
                }
            }
            Ok(())
        }
        Step::RecordIntent(founders) => {
            let claims = uncached::claims(context, validated).await?;
            if claims.iter().any(is_formed) {
                return Err(Error::Pending("a volume claim says by now that the group was formed".to_owned()));
            }
            let Some(bootstrap) = founders.first() else {
                return Err(Error::Pending("the cluster has no members".to_owned()));
            };
            if observed.formation() == Formation::Formed {
                report_data_loss(context, observed, state).await;
            }
            // Status first. The object's version goes along: had it changed since it was read, this decision would rest on the past.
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

/// Tells that the data is lost, and forgets what is known of the group that had it: its revisions say nothing of those to come. Told before
/// anything is written: said twice is better than never.
async fn report_data_loss(context: &Context, observed: &Observed, state: &mut ReconcileState) {
    let note =
        "every member has come back empty, so the data that was in memory is lost: the group is formed again, and the tenants are put \
                again, without records"
            .to_owned();
    let cluster = observed.cluster.as_ref();
    tracing::warn!(namespace = observed.namespace(), cluster = cluster.name_any(), note);
    context.event(cluster, EventType::Warning, "DataLost", "Form", note).await;
    state.settings = None;
    state.rejections.reset();
}

/// The status that names who founds the group.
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
        // Without its verdict a request that was left in the manifest would count as new.
        rebuild: shard(&observed.status).and_then(|shard| shard.rebuild.clone()),
        // A group that begins again runs what the one before ran.
        image: shard(&observed.status).and_then(|shard| shard.image.clone()),
        most_pods: shard(&observed.status).and_then(|shard| shard.most_pods),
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
    let address = observed
        .members
        .iter()
        .find(|member| member.pod == bootstrap.pod)
        .and_then(|member| member.pod_info.as_ref()?.address);
    let (Some(admin), Some(address)) = (&observed.admin, address) else {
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
        "told a member to form the group"
    );
    Ok(())
}
