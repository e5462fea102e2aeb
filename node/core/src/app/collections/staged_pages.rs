//! Writes the pages of a large new collection in slices under a draft. The atomic write then only gives the collection its name, so other
//! tenants do not wait for one long log entry.

use kvfleet_api::Code;
use tokio::time::Instant;

use crate::{
    app::{failure, propose::WriteOutcome, service::App},
    limits::slicer::{Slicer, count_within},
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{Condition, Delete, Exemption, Operation, PageWrite, Paged, PutPaged, Refusal, Tenant, Ttl, WorkLimit, Write, draft_key},
};

/// The largest slice. A collection within it needs no draft.
const MAX_SLICE: WorkLimit = WorkLimit {
    rows: 2_000,
    bytes: 2 << 20,
};
/// A draft outlives the deadline of its write by this time, if its leader fails.
const DRAFT_GRACE_MS: u64 = 2_000;

fn sizes(pages: &[PageWrite]) -> impl ExactSizeIterator<Item = u64> {
    pages.iter().map(PageWrite::bytes)
}

pub(in crate::app) fn is_large_and_new(put: &PutPaged) -> bool {
    put.paged.id == 0 && put.growth > 0 && count_within(MAX_SLICE, sizes(&put.pages)) < put.pages.len()
}

pub(in crate::app) fn is_needed(write: &Write) -> bool {
    let large = write
        .operations
        .iter()
        .filter(|operation| matches!(operation, Operation::PutPaged(put) if is_large_and_new(put)));
    let free_parts = Write::MAX_PARTS.saturating_sub(write.checks.len() + write.operations.len());
    write.exemption == Exemption::None && (1..=free_parts).contains(&large.count())
}

pub(in crate::app) struct StagedWrite<'a> {
    pub(in crate::app) app: &'a App,
    pub(in crate::app) tenant: &'a Tenant,
    pub(in crate::app) whole: &'a Write,
    pub(in crate::app) cost: ForwardCost,
    pub(in crate::app) deadline: Instant,
}

impl StagedWrite<'_> {
    /// Has the outcome of the write itself, except that the number of a refused operation counts the drafts too.
    pub(in crate::app) async fn commit(self) -> Result<WriteOutcome, Failure> {
        let mut drafts = Vec::new();
        let mut outcome = self.stage_and_name(&mut drafts).await;
        if let Ok(WriteOutcome::Applied { results, .. }) = &mut outcome {
            results.drain(..drafts.len().min(results.len()));
        } else if !drafts.is_empty() {
            let deletes = Write::new(self.tenant.id, drafts.into_iter().map(Operation::Delete).collect());
            // If this fails, the drafts expire.
            let _ = self.execute_part(&deletes).await;
        }
        outcome
    }

    /// Adds the deletion of each draft to `drafts`.
    async fn stage_and_name(&self, drafts: &mut Vec<Delete>) -> Result<WriteOutcome, Failure> {
        let mut write = self.whole.clone();
        for operation in &mut write.operations {
            if let Operation::PutPaged(put) = operation
                && is_large_and_new(put)
            {
                let id = self.stage(put, drafts).await.map_err(failure::not_applied)?;
                put.paged.id = id;
                put.pages = Vec::new();
            }
        }
        write.operations.splice(..0, drafts.iter().cloned().map(Operation::Delete));
        self.app.execute(self.cost, self.tenant, &write, &write, self.deadline).await
    }

    /// Returns the id of the pages.
    async fn stage(&self, put: &PutPaged, drafts: &mut Vec<Delete>) -> Result<u64, Failure> {
        let number = drafts.len();
        // The next write replaces a draft that this one leaves behind. That bounds the pages that the quota does not count.
        let key = draft_key(number as u128);
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let ttl = Ttl::At(self.app.now_ms() + remaining.as_millis() as u64 + DRAFT_GRACE_MS);
        let mut slicer = Slicer::new(self.app.group.scheduler(), self.deadline - remaining / 2);
        let mut rest = put.pages.as_slice();
        let mut id = None;
        let mut condition = Condition::None;
        while !rest.is_empty() {
            let (pages, later) = rest.split_at(slicer.next_len(sizes(rest)).min(count_within(MAX_SLICE, sizes(rest))));
            let slice = PutPaged {
                key: key.clone(),
                kind: put.kind,
                content_type: put.content_type.clone(),
                metadata: Vec::new(),
                ttl,
                condition,
                // The last write is charged the size, so the quota need not hold both the old value and the new one.
                paged: Paged {
                    id: id.unwrap_or(0),
                    count: 0,
                    bytes: "[]".len() as u64,
                    ..put.paged
                },
                pages: pages.to_vec(),
                growth: sizes(pages).sum(),
            };
            let revision = self.write_slice(slice).await?;
            rest = later;
            id = id.or(Some(revision));
            condition = Condition::Revision(revision);
            drafts.truncate(number);
            drafts.push(Delete {
                key: key.clone(),
                condition,
            });
        }
        Ok(id.unwrap_or(0))
    }

    /// Returns the revision of the draft.
    async fn write_slice(&self, slice: PutPaged) -> Result<u64, Failure> {
        let write = Write {
            exemption: Exemption::Stages,
            ..Write::single(self.tenant.id, Operation::PutPaged(Box::new(slice)))
        };
        match self.execute_part(&write).await?.into_single()?.map(|result| result.revision()) {
            Ok(Some(revision)) => Ok(revision),
            Ok(None) | Err(Refusal::PreconditionFailed { .. }) => Err(Failure::new(
                Code::Overloaded,
                "another request has removed the unfinished result; try again",
            )),
            Err(refusal) => Err(failure::refusal(refusal)),
        }
    }

    async fn execute_part(&self, part: &Write) -> Result<WriteOutcome, Failure> {
        let cost = ForwardCost {
            only_in_term: self.cost.only_in_term,
            ..ForwardCost::part(0)
        };
        self.app.execute(cost, self.tenant, part, self.whole, self.deadline).await
    }
}
