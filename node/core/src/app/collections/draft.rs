//! Builds a large collection in several writes under a hidden key, and then gives it its name in one.
//!
//! The draft's record holds all state, so any member can take the next step. A draft that is not continued expires.

mod piece;

use kvfleet_api::Code;
use kvfleet_collections::Type;
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use self::piece::{DRAFT_TTL_MS, MAX_WRITE_BYTES, PiecePlan, progress_of};

use crate::{
    app::{
        action::{Action, Keys},
        admission::Admission,
        blocking::blocking,
        failure,
        principal::Principal,
        propose::WriteOutcome,
        read::ReadOptions,
        service::App,
        write::check_sizes,
    },
    protocol::problem::Failure,
    raft::{ForwardCost, ReadPoint},
    state::{Condition, Delete, Header, OpOutcome, Operation, Put, PutPaged, Refusal, Write, WritePart, draft_key},
};

pub use self::piece::{Piece, Progress, malformed_collection};

/// The draft of one key in one upload. Every step needs the permission to write that key.
pub struct Draft<'a> {
    app: &'a App,
    principal: &'a Principal,
    action: Action<'a>,
    key: String,
    hidden_key: String,
}

/// A linearizable read before one step.
struct DraftState {
    admission: Admission,
    point: ReadPoint,
    header: Option<Header>,
    deadline: Instant,
}

impl<'a> Draft<'a> {
    pub fn new(app: &'a App, principal: &'a Principal, action: Action<'a>, upload: &str, key: &str) -> Self {
        // With the key in the hash, the same upload id cannot move the elements to another key.
        let hash = digest(&SHA256, format!("{key}\0{upload}").as_bytes());
        let hidden_key = draft_key(hash.as_ref().iter().fold(0, |number, byte| number << 8 | u128::from(*byte)));
        Draft {
            app,
            principal,
            action,
            key: key.to_owned(),
            hidden_key,
        }
    }

    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the revision of the record that the draft would replace.
    pub async fn replaced_revision(&self) -> Result<Option<u64>, Failure> {
        Ok(self.read(&self.key).await?.header.map(|header| header.revision))
    }

    /// Adds a piece. The first one replaces an earlier draft, and a repetition of the latest part has no effect.
    pub async fn append(&self, piece: &Piece) -> Result<(), Failure> {
        // A piece usually needs one write. If it changes too many pages, `position` is the first element of the next write.
        let mut position = Some(0);
        while let Some(start) = position {
            let DraftState {
                admission,
                point,
                header,
                deadline,
            } = self.read(&self.hidden_key).await?;
            check_sizes(admission.tenant(), &self.key, &[])?;
            // The first piece ignores any stored draft. For a later one, the draft says which piece must come next.
            let header = if piece.start == Progress::default() { None } else { header };
            let next = header
                .as_ref()
                .and_then(|header| progress_of(header, piece.value_type))
                .unwrap_or_default();
            // The draft already has this piece, and nothing of a later part. The client is repeating its last line.
            if (piece.end..=Progress {
                part: piece.start.part.saturating_add(1),
                piece: 0,
            })
                .contains(&next)
            {
                return Ok(());
            }
            // Any other mismatch means that a line is out of order, or that the draft has expired.
            if next != piece.start {
                return Err(out_of_sequence(next));
            }
            let _share = self.app.memory(&admission).acquire(MAX_WRITE_BYTES as u64, deadline).await?;
            // Compute the changed pages from the view. Only the piece's last write advances the progress, so a retry after a failure adds
            // the whole piece again. That is safe: the piece of a list is never divided, and other types replace equal elements.
            let plan = PiecePlan {
                key: self.key.clone(),
                hidden_key: self.hidden_key.clone(),
                tenant: admission.tenant().id,
                max_value_size: admission.tenant().config.limits.max_value_size,
                piece: piece.clone(),
                point,
                header,
            };
            let (put, rest) = self
                .app
                .run_blocking(&admission, deadline, move || plan.write_from(start))
                .await??;
            match self
                .write(&admission, vec![Operation::PutPaged(Box::new(put))], deadline)
                .await?
                .into_single()?
            {
                Ok(_) => position = rest,
                // The write requires the revision that was read, so pages from an outdated view are never stored.
                Err(Refusal::PreconditionFailed { .. }) => return Err(concurrent_change()),
                Err(refusal) => return Err(failure::refusal(refusal)),
            }
        }
        Ok(())
    }

    /// Stores a draft of exactly `parts` parts under its key, with all fields of `put` but the value.
    pub async fn publish(&self, parts: u64, put: Put, timestamp_ms: Option<u64>) -> Result<OpOutcome, Failure> {
        let DraftState {
            admission,
            header,
            deadline,
            ..
        } = self.read(&self.hidden_key).await?;
        let value_type = Type::of(put.kind, put.content_type.as_deref());
        let next = header.as_ref().and_then(|header| progress_of(header, value_type));
        let has_all_parts = next == Some(Progress { part: parts, piece: 0 });
        let complete = if has_all_parts { header } else { None };
        let complete = complete.and_then(|header| Some((header.revision, *header.paged()?)));
        let (revision, paged) = complete.ok_or_else(|| out_of_sequence(next.unwrap_or_default()))?;
        if paged.count == 0 && value_type != Type::Stream {
            return Err(Failure::new(
                Code::InvalidBody,
                "the parts have no element; send an empty collection on one line",
            ));
        }
        let named = Operation::PutPaged(Box::new(PutPaged {
            key: self.key.clone(),
            kind: put.kind,
            content_type: put.content_type,
            metadata: put.metadata,
            ttl: put.ttl,
            condition: put.condition,
            paged,
            pages: Vec::new(),
            // The elements are charged already, but the key and the metadata must fit the quota too.
            growth: 1,
        }));
        let operations = vec![self.delete(Condition::Revision(revision)), named.with_timestamp(timestamp_ms)];
        match self.write(&admission, operations, deadline).await? {
            WriteOutcome::Refused {
                part: WritePart::Operation(0),
                refusal: Refusal::PreconditionFailed { .. },
            } => Err(concurrent_change()),
            outcome => outcome.into_single(),
        }
    }

    /// Frees the quota of the draft, if there is one.
    pub async fn discard(&self) -> Result<(), Failure> {
        let DraftState {
            admission,
            header,
            deadline,
            ..
        } = self.read(&self.hidden_key).await?;
        if header.is_some() {
            let outcome = self.write(&admission, vec![self.delete(Condition::None)], deadline).await?;
            outcome.into_single()?.map_err(failure::refusal)?;
        }
        Ok(())
    }

    fn delete(&self, condition: Condition) -> Operation {
        let key = self.hidden_key.clone();
        Operation::Delete(Delete { key, condition })
    }

    async fn read(&self, key: &str) -> Result<DraftState, Failure> {
        let deadline = self.app.deadline(None)?;
        let action = self.key_action();
        let (admission, point) = self
            .app
            .read_point(self.principal, &action, ReadOptions::default(), deadline)
            .await?;
        let tenant = admission.tenant().id;
        let key = key.to_owned();
        let read = move || {
            Ok((
                point.view.header(tenant, &key)?.filter(|header| !header.is_expired(point.now_ms)),
                point,
            ))
        };
        let (header, point) = blocking(&self.app.pools.points, tenant, deadline, read).await?;
        Ok(DraftState {
            admission,
            point,
            header,
            deadline,
        })
    }

    async fn write(&self, admission: &Admission, operations: Vec<Operation>, deadline: Instant) -> Result<WriteOutcome, Failure> {
        let cost = ForwardCost::part(operations.iter().map(Operation::charge).sum());
        let write = Write {
            all_or_nothing: true,
            ..Write::new(admission.tenant().id, operations)
        };
        let execute = |cost| self.app.execute(cost, admission.tenant(), &write, &write, deadline);
        self.app
            .propose_admitted(admission, self.key_action(), cost, deadline, execute)
            .await
    }

    fn key_action(&self) -> Action<'_> {
        Action {
            keys: Keys::One(&self.key),
            ..self.action
        }
    }
}

fn out_of_sequence(next: Progress) -> Failure {
    let detail = format!(
        "part {} of this collection must come next: a line is missing or has another type, or the upload was completed or has paused for \
         {} minutes; send the collection again from part 0",
        next.part,
        DRAFT_TTL_MS / 60_000,
    );
    Failure::new(Code::InvalidBody, detail)
}

fn concurrent_change() -> Failure {
    failure::not_applied(Failure::new(Code::Overloaded, "another request has changed this upload; try again"))
}
