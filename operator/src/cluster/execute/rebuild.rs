//! Executes one step of a rebuild. Each step is idempotent, and status advances only after it has succeeded.

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, api::DeleteParams, runtime::events::EventType};
use kvfleet_api::admin::{MemberState, Rebuild};
use kvfleet_crds::cluster::{RebuildPhase, RebuildSource};

use crate::{
    cluster::{
        observe::{Member, Observed},
        plan::rebuild::Action,
        reconcile_state::ReconcileState,
        shard::shard,
        status::write::write,
        validate::Validated,
    },
    error::Error,
    runtime::context::Context,
};

pub async fn execute(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    action: &Action,
) -> Result<(), Error> {
    let record = shard(&observed.status).and_then(|shard| shard.rebuild.as_ref());
    let request = |source: &RebuildSource| Rebuild {
        cluster_id: validated.cluster_id.clone(),
        // No member has the id 0.
        survivor: source.id.parse().unwrap_or(0),
        term: source.term,
    };
    let phase = match action {
        Action::Wait(_) => return Ok(()),
        Action::Choose(_) => RebuildPhase::Fencing,
        Action::Refuse(_) => {
            if let Some(source) = record.and_then(|record| record.source.as_ref()) {
                // Revert to the fence of the previous rebuild. At term 0 it stops no member.
                let earlier = Rebuild {
                    term: source.term.saturating_sub(Rebuild::TERM_STEP),
                    ..request(source)
                };
                let is_fenced = |member: &&Member| {
                    member
                        .report
                        .as_ref()
                        .is_some_and(|report| report.state == MemberState::Quarantined)
                };
                let pods: Vec<String> = observed.members.iter().filter(is_fenced).map(|member| member.pod.clone()).collect();
                fence(context, validated, &earlier, &pods).await?;
            }
            RebuildPhase::Refused
        }
        Action::Fence { source, pods } => {
            fence(context, validated, &request(source), pods).await?;
            if record.is_none_or(|record| record.phase != RebuildPhase::Fencing) {
                return Ok(());
            }
            RebuildPhase::Rebuilding
        }
        Action::Start(source) => {
            let survivor = observed.members.iter().find(|member| member.pod == source.pod);
            let Some((admin, address)) = survivor.and_then(|member| observed.admin_for(member)) else {
                return Err(Error::Pending(format!("waiting for a response from {}", source.pod)));
            };
            let result = admin.rebuild(address, &request(source)).await;
            return result.map_err(Error::member(format!("rebuild the group at {}", source.pod)));
        }
        Action::Complete { .. } => {
            // The survivor may lack the latest settings, and their revision means nothing in its log.
            state.settings = None;
            state.rejections.reset();
            context
                .event(
                    observed.cluster.as_ref(),
                    EventType::Warning,
                    "Rebuilt",
                    "Rebuild",
                    action.to_string(),
                )
                .await;
            RebuildPhase::Completed
        }
    };
    let mut status = state.status(&observed.cluster);
    for shard in &mut status.shards {
        let Some(record) = &mut shard.rebuild else { continue };
        record.phase = phase;
        record.message = action.to_string();
        match action {
            Action::Choose(source) => record.source = Some(source.clone()),
            // A new bootstrap id signals to the Tenant controller that its writes may be lost.
            Action::Complete { founder } => shard.bootstrap_id = Some(founder.to_string()),
            _ => {}
        }
    }
    write(context, &observed.cluster, &mut state.written, status).await
}

/// Writes the fence first, so that every pod that starts later reads it. Pods are deleted by name, without preconditions, because one that
/// was created since the observation may predate the fence.
async fn fence(context: &Context, validated: &Validated, request: &Rebuild, pods: &[String]) -> Result<(), Error> {
    let namespace = &validated.namespace;
    // In-memory data is lost with its pod, and a newly formed group would start below any fence.
    if !validated.spec.storage.is_in_memory() {
        Box::pin(super::fence::write(context, validated, request)).await?;
    }
    let api: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    for pod in pods {
        match api.delete(pod, &DeleteParams::default()).await {
            Ok(_) => tracing::warn!(namespace, pod, term = request.term, "restarting a pod so that it reads the fence"),
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => return Err(Error::kubernetes(format!("delete Pod {namespace}/{pod}"))(error)),
        }
    }
    Ok(())
}
