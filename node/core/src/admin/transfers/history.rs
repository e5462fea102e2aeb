//! Handlers that tell a restore what its earlier runs have done.

use axum::{Json, body::Bytes, extract::State};
use kvfleet_api::backup::{NoteRequest, RESTORE_NOTE_BYTES, Transfer, TransferSelector, TransferSummary};

use super::{propose::propose, requests};
use crate::{
    admin::{context::AdminContext, failure},
    protocol::{json, problem::Failure},
    runtime,
    state::{
        View,
        transfers::{RestoreNote, TransferCommand},
    },
    storage::StoreError,
};

pub(super) async fn list(State(member): State<AdminContext>, body: Bytes) -> Result<Json<Vec<Transfer>>, Failure> {
    let selector = requests::selector(&json::to_utf8(body)?)?;
    let view = member.group.read_barrier(member.deadline()).await?.view;
    let read = runtime::blocking(move || transfers(&view, &selector)).await;
    let read = read.map_err(|_| failure::internal("the transfers could not be read; try again"))?;
    read.map(Json)
        .map_err(|error| failure::internal(format!("an audit trail could not be read: {error}")))
}

/// Includes the commits on a moved tenant's earlier shards, which may have been removed. A move carries them in the audit trail.
fn transfers(view: &View, selector: &TransferSelector) -> Result<Vec<Transfer>, StoreError> {
    let mut transfers = view.transfers(&selector.id, selector.tenant.as_deref());
    for tenant in view.all_tenants().filter(|tenant| tenant.moves() > 0) {
        let is_selected = selector.tenant.as_ref().is_none_or(|name| *name == tenant.name);
        let is_listed = transfers.iter().any(|own| own.tenant == tenant.name && own.committed.is_some());
        if is_selected && !is_listed && view.was_restored_by(tenant.permanent_id(), &selector.id)? {
            transfers.push(Transfer {
                id: selector.id.clone(),
                tenant: tenant.name.clone(),
                storage_id: tenant.id.0,
                committed: Some(TransferSummary::default()),
            });
        }
    }
    Ok(transfers)
}

pub(super) async fn note(State(member): State<AdminContext>, body: Bytes) -> Result<Json<Option<String>>, Failure> {
    let NoteRequest { id, name, text, .. } = json::parse(&json::to_utf8(body)?)?;
    requests::check_names(&id, None)?;
    if let Some(text) = text {
        if name.len() + text.len() > RESTORE_NOTE_BYTES {
            let detail = format!("must have at most {RESTORE_NOTE_BYTES} bytes, together with the name");
            return Err(json::invalid("/text", &detail));
        }
        let note = RestoreNote {
            id: id.clone(),
            name: name.clone(),
            text,
        };
        propose(&member, TransferCommand::Note(note)).await?;
    }
    let view = member.group.read_barrier(member.deadline()).await?.view;
    Ok(Json(view.restore_note(&id, &name).map(str::to_owned)))
}
