//! Handlers for the requests of [`kvfleet_api::moves`].

use axum::{
    Json,
    body::Bytes,
    extract::{RawQuery, State},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use kvfleet_api::moves::{LoadRowsRequest, MAX_FREEZE_MS, MoveRequest, MoveState, MoveStep, RowsPage, RowsRequest, ShardMoves};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    propose::{refused, submit},
    requests::{check_names, split_number},
};
use crate::{
    admin::{context::AdminContext, copier::CopyClass, failure},
    protocol::{json, problem::Failure},
    state::{
        ApplyError, Refusal, Response, RowsCursor, TenantId,
        codec::fields::{self, Message},
        transfers::{CarriedRows, TransferCommand, TransferName},
    },
};

pub(super) async fn list(State(member): State<AdminContext>) -> Result<Json<ShardMoves>, Failure> {
    let point = member.group.read_barrier(member.deadline()).await?;
    Ok(Json(ShardMoves {
        shard: member.identity.shard,
        read_at_ms: point.now_ms,
        tenants: point.view.all_tenants().count() as u64,
        moves: point.view.moves(),
    }))
}

pub(super) async fn step(State(member): State<AdminContext>, body: Bytes) -> Result<Json<MoveState>, Failure> {
    let MoveRequest { id, tenant, step } = json::parse(&json::to_utf8(body)?)?;
    check_names(&id, Some(&tenant))?;
    let name = TransferName { id, tenant };
    match step {
        MoveStep::Read => Ok(Json(member.group.read_barrier(member.deadline()).await?.view.move_state(&name))),
        MoveStep::Begin { to: other } | MoveStep::Stage { from: other, .. } if other == member.identity.shard => {
            Err(json::invalid("/step", "must name another shard than this member's"))
        }
        MoveStep::Freeze { duration_ms, .. } if !(1..=MAX_FREEZE_MS).contains(&duration_ms) => Err(json::invalid(
            "/step/freeze/durationMs",
            &format!("must be between 1 and {MAX_FREEZE_MS}"),
        )),
        _ => propose(&member, TransferCommand::Move { name, step }).await,
    }
}

pub(super) async fn read_rows(State(member): State<AdminContext>, body: Bytes) -> Result<Json<RowsPage>, Failure> {
    let RowsRequest {
        id,
        tenant,
        cursor,
        freeze,
    } = json::parse(&json::to_utf8(body)?)?;
    let cursor = cursor
        .map(|cursor| decode("/cursor", &cursor, RowsCursor::is_valid))
        .transpose()?
        .unwrap_or_default();
    let slot = member.copier.acquire(CopyClass::Increment).await?;
    let view = member.group.read_barrier(member.deadline()).await?.view;
    let shard = member.identity.shard;
    let (sender, page) = tokio::sync::oneshot::channel();
    // The client may have disconnected.
    slot.spawn(move || drop(sender.send(view.carried_rows(TransferName { id, tenant }, shard, freeze, cursor))))?;
    match page.await {
        Ok(Ok((rows, cursor))) => Ok(Json(RowsPage {
            rows: if rows.is_empty() { String::new() } else { encode(&rows) },
            cursor: encode(&cursor),
            more: cursor.has_more(),
        })),
        Ok(Err(ApplyError::Refused(Refusal::Transfer(refusal)))) => Err(refused(refusal)),
        Ok(Err(ApplyError::Store(error))) => Err(error.into()),
        _ => Err(failure::internal("the rows could not be read; try again")),
    }
}

pub(super) async fn load_rows(
    State(member): State<AdminContext>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Result<Json<MoveState>, Failure> {
    let (_, number) = split_number(query.as_deref().unwrap_or_default())?;
    let LoadRowsRequest { storage_id, round, rows } = json::parse(&json::to_utf8(body)?)?;
    let storage_id = TenantId(storage_id);
    let rows = Box::new(decode("/rows", &rows, CarriedRows::is_valid)?);
    propose(
        &member,
        TransferCommand::LoadRows {
            storage_id,
            round,
            rows,
            number,
        },
    )
    .await
}

async fn propose(member: &AdminContext, command: TransferCommand) -> Result<Json<MoveState>, Failure> {
    match submit(member, command).await? {
        Response::Move(state) => Ok(Json(*state)),
        other => Err(failure::internal(format!("unexpected response to a step of a move: {other:?}"))),
    }
}

/// Appends a checksum, because a truncated message could be a valid one with fewer rows.
fn encode(message: &impl Message) -> String {
    let bytes = fields::encode(message);
    STANDARD.encode([&bytes[..], &xxh3_64(&bytes).to_be_bytes()].concat())
}

fn decode<M: Message>(pointer: &'static str, text: &str, is_valid: fn(&M) -> bool) -> Result<M, Failure> {
    let bytes = Bytes::from(STANDARD.decode(text).unwrap_or_default());
    let intact = bytes
        .split_last_chunk()
        .filter(|(message, checksum)| xxh3_64(message).to_be_bytes() == **checksum);
    let message = intact.and_then(|(message, _)| fields::decode(pointer, &bytes.slice_ref(message)).ok());
    message
        .filter(is_valid)
        .ok_or_else(|| json::invalid(pointer, "is damaged; send it as the source returned it"))
}
