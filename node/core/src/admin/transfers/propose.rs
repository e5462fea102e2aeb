//! Proposes the commands of transfers, and converts their refusals into problem documents.

use kvfleet_api::{
    Code,
    backup::{Transfer, conflict},
    error::Outcome,
    moves,
};

use crate::{
    admin::{context::AdminContext, failure},
    protocol::{json, problem::Failure},
    raft::ProposeError,
    state::{
        Command, Refusal, Response,
        transfers::{MAX_SOURCE_REVISION, MoveRefusal, TransferCommand, TransferRefusal},
    },
};

pub(super) async fn propose(member: &AdminContext, command: TransferCommand) -> Result<Vec<Transfer>, Failure> {
    match submit(member, command).await? {
        Response::Transfers { transfers } => Ok(transfers),
        other => Err(failure::internal(format!("unexpected response to a step of a transfer: {other:?}"))),
    }
}

/// Returns any response but a refusal.
pub(super) async fn submit(member: &AdminContext, command: TransferCommand) -> Result<Response, Failure> {
    let staged_bytes = command.as_stage().map(|(_, bytes)| bytes);
    let response = member.group.propose(Command::Transfer(command), member.deadline()).await;
    if let (Err(ProposeError::NoSpace), Some(bytes)) = (&response, staged_bytes) {
        let detail = format!("a voter has less than {bytes} bytes of disk space above its reserve; enlarge the volumes or delete records");
        let failure = Failure::new(Code::InsufficientStorage, detail);
        return Err(failure.pointer("/bytes").outcome(Outcome::NotApplied));
    }
    match response? {
        Response::Refused(Refusal::Transfer(refusal)) => Err(refused(refusal)),
        other => Ok(other),
    }
}

pub(super) fn refused(refusal: TransferRefusal) -> Failure {
    match refusal {
        TransferRefusal::NotStaged => {
            let detail = "the storage id is not staged for this transfer: it was dropped, committed, staged again or idle for an hour; \
                          stage the transfer again";
            failure::conflict(detail).pointer(conflict::NOT_STAGED)
        }
        TransferRefusal::NotEmpty => {
            let detail = "the tenant has records; allow the restore to replace them, or restore into an empty tenant";
            failure::conflict(detail).pointer(conflict::NOT_EMPTY)
        }
        TransferRefusal::TargetChanged => {
            let detail = "the tenant was created, deleted, adopted or moved in the meantime; read it again and commit again";
            failure::conflict(detail).pointer(conflict::TARGET_CHANGED)
        }
        TransferRefusal::TooManyStaged { limit } => {
            let detail = format!("the shard has {limit} staged transfers; try again when one is committed or dropped");
            Failure::new(Code::Overloaded, detail).limit(limit).outcome(Outcome::NotApplied)
        }
        TransferRefusal::Move(refusal) => refused_move(refusal),
        TransferRefusal::RevisionTooHigh => json::invalid("/newestRevision", &format!("must be at most {MAX_SOURCE_REVISION}")),
    }
}

fn refused_move(refusal: MoveRefusal) -> Failure {
    let (pointer, detail) = match refusal {
        MoveRefusal::NotMoving => (
            moves::conflict::NOT_MOVING,
            "the shard lacks the tenant, or the tenant has no move with this id; list the moves",
        ),
        MoveRefusal::TenantBusy => (
            moves::conflict::TENANT_BUSY,
            "the tenant has another move, or the target has another tenant of that name; finish or cancel that first",
        ),
        MoveRefusal::WrongPhase => (
            moves::conflict::WRONG_PHASE,
            "only a tenant that has left can be finished, and it cannot be frozen or kept; read the move again",
        ),
        MoveRefusal::Restored => (
            moves::conflict::RESTORED,
            "a restore has replaced the tenant's records; copy it again",
        ),
        MoveRefusal::RangeDelete => (
            moves::conflict::RANGE_DELETE,
            "the tenant has a pending range delete; try again when it is complete",
        ),
        MoveRefusal::Thawed => (moves::conflict::THAWED, "the freeze has ended; freeze the tenant again"),
        MoveRefusal::NotSealed => (
            moves::conflict::NOT_SEALED,
            "the stage is not sealed with the expected state of the tenant; copy it again",
        ),
        MoveRefusal::TooEarly => (
            moves::conflict::TOO_EARLY,
            "the shard's time is before the time of the stage's source; try again",
        ),
        MoveRefusal::MissingLoad => (
            moves::conflict::MISSING_LOAD,
            "the stage lacks an earlier load, so the shard may have lost data; copy the tenant again",
        ),
        MoveRefusal::StaleRound => (moves::conflict::STALE_ROUND, "the stage has loaded a later round; use a higher one"),
    };
    failure::conflict(detail).pointer(pointer)
}
