//! Writes that take several log entries while tenants compete: non-atomic batches, and the batches of an import.
//!
//! Permissions, size limits and rate limits apply to the whole write. A slice is proposed after the previous one was applied, so the
//! operations keep their order, and a failure leaves a prefix of them.

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{admission::Admission, failure, propose::WriteOutcome, service::App};
use crate::{
    limits::slicer::Slicer,
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{OpOutcome, Operation, Write},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slicing {
    Forbidden,
    /// [`Write::all_or_nothing`] then applies to each slice.
    Allowed,
}

pub struct SlicedOutcome {
    /// The results of the slices before one that failed or was refused. Empty if all were applied.
    pub prefix: Vec<OpOutcome>,
    /// The outcome of the operations after `prefix`.
    pub rest: Result<WriteOutcome, Failure>,
}

impl App {
    /// Executes a batch or a transaction. Fails if the tenant does not accept writes, or if the shard does not respond in time. The problem
    /// states the outcome.
    pub async fn write(&self, admission: &Admission, write: Write, slicing: Slicing, deadline: Instant) -> SlicedOutcome {
        let mut prefix = Vec::new();
        let mut rest = self.write_slices(admission, &write, slicing, &mut prefix, deadline).await;
        if prefix.iter().any(Result::is_ok) {
            rest = rest.map_err(partly_applied);
        }
        SlicedOutcome { prefix, rest }
    }

    async fn write_slices(
        &self,
        admission: &Admission,
        whole: &Write,
        slicing: Slicing,
        done: &mut Vec<OpOutcome>,
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        if let Some(refused) = self.check_write(admission, whole, deadline).await? {
            return Ok(refused);
        }
        let mut slicer = Slicer::new(self.group.scheduler(), deadline);
        let mut next_len = |operations: &[Operation]| slicer.next_len(operations.iter().map(Operation::charge));
        // The leader charges the whole request with the first slice, so the rate limit cannot reject a later one.
        let mut cost = ForwardCost::request(whole.all_operations().map(Operation::charge).sum());
        let mut remaining = whole.operations.as_slice();
        let mut length = next_len(remaining);
        if slicing == Slicing::Forbidden || length == remaining.len() || !self.is_divisible(whole) {
            return self.execute_admitted(cost, admission, whole, whole, deadline).await;
        }
        while !remaining.is_empty() {
            let (operations, later) = remaining.split_at(length);
            let slice = Write {
                all_or_nothing: whole.all_or_nothing,
                ..Write::new(whole.tenant, operations.to_vec())
            };
            match self.execute_admitted(cost, admission, &slice, whole, deadline).await? {
                WriteOutcome::Applied { results, .. } => done.extend(results),
                refused @ WriteOutcome::Refused { .. } => return Ok(refused),
            }
            remaining = later;
            length = next_len(later);
            cost = ForwardCost::part(later.iter().take(length).map(Operation::charge).sum());
        }
        let results = std::mem::take(done);
        Ok(WriteOutcome::Applied { succeeded: true, results })
    }

    /// A stored response and conditions concern the write as a whole.
    fn is_divisible(&self, write: &Write) -> bool {
        let is_plain = write.request.is_none() && write.checks.is_empty() && write.otherwise.is_none();
        is_plain && write.operations.iter().all(has_bounded_cost)
    }
}

/// The other operations rewrite or return stored values. The state machine limits that per write, so slices would multiply the limit.
fn has_bounded_cost(operation: &Operation) -> bool {
    match operation {
        Operation::Put(_) | Operation::Delete(_) | Operation::Add(_) => true,
        Operation::Update(_) | Operation::Push(_) | Operation::Pop(_) | Operation::PutPaged(_) => false,
        Operation::Timed(timed) => has_bounded_cost(&timed.operation),
    }
}

/// Most error codes, such as `draining`, promise that nothing was applied. Released clients expect an unknown outcome with this one.
fn partly_applied(Failure(cause): Failure) -> Failure {
    let detail = format!(
        "the first operations were applied, so read the records before a retry; the rest failed: {}",
        cause.detail
    );
    failure::outcome_unknown(Failure::new(Code::DeadlineExceeded, detail))
}
