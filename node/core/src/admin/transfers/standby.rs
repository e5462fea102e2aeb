//! The handler for [`StandbyRequest`].

use axum::{
    Json,
    body::Bytes,
    extract::State,
    response::{IntoResponse, Response},
};
use kvfleet_api::backup::{MAX_NOTE_BYTES, MAX_SEALS, SealRequest, StandbyListing, StandbyRequest, StandbyStep};

use super::{
    propose::propose,
    requests::{check_names, new_tenant},
};
use crate::{
    admin::{context::AdminContext, copy},
    protocol::{json, problem::Failure},
    state::{
        TenantId, View, WorkLimit,
        transfers::{MAX_SEALED_RANGES, StageSeal, TransferCommand, TransferName},
    },
};

pub(super) async fn step(State(member): State<AdminContext>, body: Bytes) -> Result<Response, Failure> {
    let StandbyRequest { id, step } = json::parse(&json::to_utf8(body)?)?;
    check_names(&id, None)?;
    let command = match step {
        StandbyStep::List => return Ok(Json(describe(&member.group.read_barrier(member.deadline()).await?.view)).into_response()),
        StandbyStep::Fingerprint(request) => return Ok(Json(copy::sealed_fingerprint(&member, request).await?).into_response()),
        StandbyStep::Seal(seals) => {
            check_length("/step/seal", seals.len(), MAX_SEALS)?;
            let seals = seals.into_iter().enumerate().map(stage_seal).collect::<Result<_, _>>()?;
            let sealed = propose(&member, TransferCommand::Seal { id, seals }).await?;
            apply_queued(&member, sealed.iter().map(|stage| TenantId(stage.storage_id)).collect()).await?;
            return Ok(Json(sealed).into_response());
        }
        StandbyStep::Commit {
            tenant,
            storage_id,
            round,
            warning,
        } => {
            check_length("/step/commit/warning", warning.len(), MAX_NOTE_BYTES)?;
            let name = TransferName { id, tenant };
            let storage_id = TenantId(storage_id);
            apply_queued(&member, vec![storage_id]).await?;
            TransferCommand::CommitSealed {
                name,
                storage_id,
                round,
                warning,
            }
        }
        StandbyStep::Drop { tenant, storage_id } => {
            let storage_id = TenantId(storage_id);
            TransferCommand::DropSealed { tenant, storage_id }
        }
    };
    Ok(Json(propose(&member, command).await?).into_response())
}

fn describe(view: &View) -> StandbyListing {
    let mut listing = view.standby();
    let stages = listing.stages.iter().map(|stage| stage.storage_id);
    listing.atomic = stages.filter(|storage_id| view.has_queue(TenantId(*storage_id))).collect();
    listing
}

/// Applies the sealed rounds of these stages. If the request is interrupted, the next seal or the commit applies the rest.
async fn apply_queued(member: &AdminContext, mut stages: Vec<TenantId>) -> Result<(), Failure> {
    loop {
        let view = member.group.read_barrier(member.deadline()).await?.view;
        stages.retain(|stage| view.has_sealed_load(*stage));
        drop(view);
        if stages.is_empty() {
            return Ok(());
        }
        let command = TransferCommand::ApplyQueued {
            stages: stages.clone(),
            limit: WorkLimit::STEP,
        };
        propose(member, command).await?;
    }
}

fn stage_seal((index, request): (usize, SealRequest)) -> Result<StageSeal, Failure> {
    let seal = request.seal;
    let pointer = |field: &str| format!("/step/seal/{index}/{field}");
    check_length(&pointer("seal/note"), seal.note.len(), MAX_NOTE_BYTES)?;
    check_length(&pointer("seal/ranges"), seal.ranges.len(), MAX_SEALED_RANGES)?;
    // Such a range delete could hide writes after the commit.
    if seal.ranges.iter().any(|range| range.revision > seal.newest_revision) {
        return Err(json::invalid(&pointer("seal/ranges"), "must have no revision above newestRevision"));
    }
    let settings = request
        .settings
        .map(|settings| new_tenant(&pointer("settings"), &request.tenant, *settings));
    Ok(StageSeal {
        settings: settings.transpose()?.map(Box::new),
        tenant: request.tenant,
        storage_id: TenantId(request.storage_id),
        continues: request.continues,
        entries: request.entries,
        seal,
    })
}

fn check_length(pointer: &str, length: usize, limit: usize) -> Result<(), Failure> {
    if length > limit {
        return Err(json::invalid(pointer, &format!("must have a length of at most {limit}")));
    }
    Ok(())
}
