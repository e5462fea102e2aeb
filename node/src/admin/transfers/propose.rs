//! Proposes the commands of transfers, and converts their refusals into problem documents.

use kvfleet_api::{
    Code,
    backup::{Transfer, conflict},
    error::Outcome,
};

use crate::{
    admin::{context::AdminContext, failure},
    protocol::{json, problem::Failure},
    raft::ProposeError,
    state::{
        Command, Level, Refusal, Response,
        transfers::{MAX_SOURCE_REVISION, TransferCommand, TransferRefusal},
    },
};

/// Fails with `not-yet-supported` below the feature level. This member may lag, so a low level is confirmed behind a read barrier.
pub(super) async fn require_level(member: &AdminContext) -> Result<(), Failure> {
    let needs = Level::BACKUP;
    if member.views.latest().level() >= needs {
        return Ok(());
    }
    match member.group.read_barrier(member.deadline()).await?.view.level() {
        level if level < needs => Err(ProposeError::NotYetSupported { needs, level }.into()),
        _ => Ok(()),
    }
}

pub(super) async fn propose(member: &AdminContext, command: TransferCommand) -> Result<Vec<Transfer>, Failure> {
    let staged_bytes = match command {
        TransferCommand::Stage { bytes, .. } => Some(bytes),
        _ => None,
    };
    let response = member.group.propose(Command::Transfer(command), member.deadline()).await;
    if let (Err(ProposeError::NoSpace), Some(bytes)) = (&response, staged_bytes) {
        let detail = format!("a voter has less than {bytes} bytes of disk space above its reserve; enlarge the volumes or delete records");
        let failure = Failure::new(Code::InsufficientStorage, detail);
        return Err(failure.pointer("/bytes").outcome(Outcome::NotApplied));
    }
    match response? {
        Response::Transfers { transfers } => Ok(transfers),
        Response::Refused(Refusal::Transfer(refusal)) => Err(refused(refusal)),
        other => Err(failure::internal(format!("unexpected response to a step of a transfer: {other:?}"))),
    }
}

fn refused(refusal: TransferRefusal) -> Failure {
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
            let detail = "the tenant was created, deleted or adopted in the meantime; read it again and commit again";
            failure::conflict(detail).pointer(conflict::TARGET_CHANGED)
        }
        TransferRefusal::TooManyStaged { limit } => {
            let detail = format!("the shard has {limit} staged transfers; try again when one is committed or dropped");
            Failure::new(Code::Overloaded, detail).limit(limit).outcome(Outcome::NotApplied)
        }
        TransferRefusal::RevisionTooHigh => json::invalid("/newestRevision", &format!("must be at most {MAX_SOURCE_REVISION}")),
    }
}
