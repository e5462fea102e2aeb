//! Operations on a single record. Each has a file with its fields, encoding, rules and result. To add one, see
//! `docs/internals/contributing/add-an-operation.md`.

mod add;
pub mod checks;
mod delete;
mod key_slot;
mod list_result;
pub(super) mod op_time;
mod paged_list;
mod pop;
mod push;
mod put;
mod put_paged;
mod update;

pub use add::{Add, CounterResult};
pub use delete::{Delete, DeleteResult};
pub use key_slot::PutResult;
pub use list_result::ListResult;
pub use pop::Pop;
pub use push::Push;
pub use put::Put;
pub use put_paged::PutPaged;
pub use update::{NewValue, Update};

use checks::Condition;
use kvfleet_api::tenant::TenantLimits;
use op_time::OpTime;

use super::{
    batch::Batch,
    codec::numbered::{choice, message},
    entries::refusal::{ApplyError, Refusal},
    rows::{
        list::ListEnd,
        pages::{PageWrite, ROW_OVERHEAD_BYTES, page_key},
        record::{Header, Kind, Record},
    },
    tenants::Tenant,
};

/// Maximum length of a counter in decimal, including the sign.
const MAX_COUNTER_BYTES: u64 = 20;
/// The assumed number of elements in a chunk of a list.
const ELEMENTS_PER_ROW: u32 = 16;

/// One operation of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes a record.
    Put(Put),
    /// Deletes a record.
    Delete(Delete),
    /// Updates an existing record.
    Update(Update),
    /// Adds to a counter.
    Add(Add),
    /// Adds elements to a list.
    Push(Push),
    /// Removes elements from a list.
    Pop(Pop),
    /// Wraps another operation with a client timestamp.
    Timed(Box<Timed>),
    /// Writes a paged collection.
    PutPaged(Box<PutPaged>),
}

choice!("operation", Operation {
    1 = Put(put),
    2 = Delete(delete),
    3 = Update(update),
    4 = Add(add),
    5 = Push(push),
    6 = Pop(pop),
    7 = Timed(timed),
    8 = PutPaged(put),
});

/// An operation with a client timestamp, for last-writer-wins ordering (see `op_time`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// Unix milliseconds.
    pub timestamp_ms: u64,
    pub operation: Operation,
}

message!(Timed { 1 = timestamp_ms, 2 = operation });

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResponse {
    /// A record was written.
    Put(PutResult),
    /// The record no longer exists.
    Delete(DeleteResult),
    /// A counter was written.
    Counter(CounterResult),
    /// A list was changed. Boxed, because it contains the whole header.
    List(Box<ListResult>),
    /// A record was written, and the idempotency record keeps a copy of it. Boxed, because it contains the value.
    PutRecord(Box<Header>),
}

choice!("operation response", OpResponse { 1 = Put(written), 2 = Delete(deletion), 3 = Counter(counter), 4 = List(list), 5 = PutRecord(header) });

impl OpResponse {
    /// Strips a list's metadata and content type, for a response with multiple results.
    pub(super) fn compact(mut self) -> Self {
        if let OpResponse::List(list) = &mut self {
            list.header.metadata = Vec::new();
            list.header.content_type = None;
        }
        self
    }

    /// Returns the revision of the change, or `None` if nothing changed.
    pub fn revision(&self) -> Option<u64> {
        match self {
            OpResponse::Put(written) => Some(written.revision),
            OpResponse::Delete(deletion) => deletion.revision,
            OpResponse::Counter(counter) => Some(counter.written.revision),
            OpResponse::List(list) => list.changed.then_some(list.header.revision),
            OpResponse::PutRecord(header) => Some(header.revision),
        }
    }

    /// Returns the result of a put or update.
    pub fn written(&self) -> Option<PutResult> {
        match self {
            OpResponse::Put(written) => Some(*written),
            OpResponse::PutRecord(header) => Some(PutResult {
                revision: header.revision,
                created: header.revision == header.create_revision,
                expires_at_ms: header.expires_at_ms,
            }),
            OpResponse::Delete(_) | OpResponse::Counter(_) | OpResponse::List(_) => None,
        }
    }

    /// Returns the written record, if the response includes it.
    pub fn record(&self) -> Option<Record> {
        match self {
            OpResponse::PutRecord(header) => Some(Header::clone(header).into_record(None)),
            _ => None,
        }
    }
}

impl Operation {
    /// Attaches the client's timestamp, if there is one.
    #[must_use]
    pub fn with_timestamp(self, timestamp_ms: Option<u64>) -> Self {
        match timestamp_ms {
            None => self,
            Some(timestamp_ms) => Operation::Timed(Box::new(Timed {
                timestamp_ms,
                operation: self,
            })),
        }
    }

    pub fn has_timestamp(&self) -> bool {
        matches!(self, Operation::Timed(_))
    }

    /// Returns the operation without its timestamp wrapper.
    fn inner(&self) -> &Operation {
        match self {
            Operation::Timed(timed) => timed.operation.inner(),
            other => other,
        }
    }

    /// Makes a put conditional on the key being absent. Other operations are unchanged.
    #[must_use]
    pub fn if_absent(self) -> Self {
        match self {
            Operation::Put(put) => Operation::Put(Put {
                condition: Condition::Absent,
                ..put
            }),
            Operation::PutPaged(put) => Operation::PutPaged(Box::new(PutPaged {
                condition: Condition::Absent,
                ..*put
            })),
            Operation::Timed(timed) => timed.operation.if_absent().with_timestamp(Some(timed.timestamp_ms)),
            other => other,
        }
    }

    pub fn key(&self) -> &str {
        match self {
            Operation::Put(put) => &put.key,
            Operation::PutPaged(put) => &put.key,
            Operation::Delete(delete) => &delete.key,
            Operation::Update(update) => &update.key,
            Operation::Add(add) => &add.key,
            Operation::Push(push) => &push.key,
            Operation::Pop(pop) => &pop.key,
            Operation::Timed(timed) => timed.operation.key(),
        }
    }

    pub(super) fn condition(&self) -> Condition {
        match self {
            Operation::Put(put) => put.condition,
            Operation::PutPaged(put) => put.condition,
            Operation::Delete(delete) => delete.condition,
            Operation::Update(update) => update.condition,
            Operation::Add(add) => add.condition,
            Operation::Push(push) => push.condition,
            Operation::Pop(pop) => pop.condition,
            Operation::Timed(timed) => timed.operation.condition(),
        }
    }

    /// Returns an upper bound on the bytes that the operation adds.
    pub fn charge(&self) -> u64 {
        match self {
            Operation::Put(put) => put.charge(),
            Operation::PutPaged(put) => put.charge(),
            Operation::Delete(delete) => delete.key.len() as u64,
            Operation::Update(update) => update.charge(),
            Operation::Add(add) => add.key.len() as u64 + MAX_COUNTER_BYTES,
            Operation::Push(push) => (push.key.len() + push.values.len()) as u64,
            Operation::Pop(pop) => pop.key.len() as u64,
            Operation::Timed(timed) => timed.operation.charge(),
        }
    }

    /// Estimates the disk space of the rows that the operation writes. The rows that they replace are freed only by a later compaction.
    pub fn disk_bytes(&self) -> u64 {
        match self.inner() {
            Operation::PutPaged(put) => {
                ROW_OVERHEAD_BYTES + put.key.len() as u64 + put.pages.iter().map(PageWrite::disk_bytes).sum::<u64>()
            }
            other => ROW_OVERHEAD_BYTES + other.charge(),
        }
    }

    /// Estimates the rows that the operation touches: its key, and its pages or chunks.
    pub fn rows(&self) -> usize {
        match self.inner() {
            Operation::PutPaged(put) => 1 + put.pages.len(),
            Operation::Pop(pop) => 1 + pop.count.min(Pop::MAX_COUNT).div_ceil(ELEMENTS_PER_ROW) as usize,
            _ => 1,
        }
    }

    /// Iterates over the keys of the pages that the operation writes in an existing collection.
    pub(crate) fn replaced_pages(&self) -> impl Iterator<Item = String> {
        let (id, pages) = match self.inner() {
            Operation::PutPaged(put) if put.paged.id != 0 => (put.paged.id, put.pages.as_slice()),
            _ => Default::default(),
        };
        pages.iter().map(move |page| page_key(id, page.number))
    }

    /// Returns the size of the value in the operation, or the growth of a paged collection.
    pub fn value_bytes(&self) -> u64 {
        let length = match self.inner() {
            Operation::Put(put) => put.value.len(),
            Operation::PutPaged(put) => return put.growth,
            Operation::Update(update) => update.value.as_ref().map_or(0, |new| new.value.len()),
            Operation::Push(push) => push.values.len(),
            Operation::Delete(_) | Operation::Add(_) | Operation::Pop(_) | Operation::Timed(_) => 0,
        };
        length as u64
    }

    /// Checks the key, value and metadata against the tenant's size limits.
    pub(super) fn check_sizes(&self, limits: &TenantLimits) -> Result<(), Refusal> {
        match self {
            Operation::Put(put) => {
                checks::sizes(limits, &put.key, &put.metadata)?;
                checks::value_size(limits, put.kind == Kind::List, put.value.len())
            }
            Operation::Update(update) => {
                checks::metadata_size(limits, &update.metadata)?;
                let new = update.value.as_ref();
                let may_be_list = new.is_some_and(|new| new.kinds.contains(&Kind::List));
                checks::value_size(limits, may_be_list, new.map_or(0, |new| new.value.len()))
            }
            Operation::Add(add) => checks::sizes(limits, &add.key, &[]),
            Operation::Push(push) => {
                checks::sizes(limits, &push.key, &[])?;
                checks::value_size(limits, true, push.values.len())
            }
            Operation::PutPaged(put) if put.growth > 0 => put.check_sizes(limits),
            Operation::Delete(_) | Operation::Pop(_) | Operation::PutPaged(_) => Ok(()),
            Operation::Timed(timed) => timed.operation.check_sizes(limits),
        }
    }

    /// Whether the operation may add data. Such operations are refused while the disks are full.
    pub fn may_grow(&self) -> bool {
        match self {
            Operation::Put(_) | Operation::Update(_) | Operation::Add(_) | Operation::Push(_) => true,
            Operation::Delete(_) | Operation::Pop(_) => false,
            Operation::PutPaged(put) => put.growth > 0,
            Operation::Timed(timed) => timed.operation.may_grow(),
        }
    }

    /// Whether the operation is a push or a pop, which may read or return far more than its own size.
    pub(super) fn edits_list(&self) -> bool {
        matches!(self.inner(), Operation::Push(_) | Operation::Pop(_))
    }

    /// Whether the operation's write shares no log entry below the level `SHARED_POPS`, where nothing bounds what an entry reads.
    pub fn needs_own_entry(&self) -> bool {
        match self.inner() {
            Operation::Pop(_) => true,
            Operation::Push(push) => push.end == ListEnd::Head,
            _ => false,
        }
    }

    /// Whether the operation finishes all checks before its first change. It then needs no savepoint, which saves the cost of the undo log.
    pub(super) fn validates_first(&self) -> bool {
        match self {
            Operation::Put(_)
            | Operation::PutPaged(_)
            | Operation::Delete(_)
            | Operation::Update(_)
            | Operation::Add(_)
            | Operation::Push(_)
            | Operation::Pop(_) => true,
            Operation::Timed(timed) => timed.operation.validates_first(),
        }
    }

    /// Applies the operation at `now_ms`. If it is refused, the caller rolls back any partial changes.
    pub(super) fn apply(self, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<OpResponse, ApplyError> {
        self.apply_at(batch, OpTime::at(now_ms), tenant)
    }

    fn apply_at(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<OpResponse, ApplyError> {
        match self {
            Operation::Put(put) => put.apply(batch, time, tenant).map(OpResponse::Put),
            Operation::PutPaged(put) => put.apply(batch, time, tenant).map(OpResponse::Put),
            Operation::Delete(delete) => delete.apply(batch, time, tenant).map(OpResponse::Delete),
            Operation::Update(update) => update.apply(batch, time, tenant).map(OpResponse::Put),
            Operation::Add(add) => add.apply(batch, time, tenant).map(OpResponse::Counter),
            Operation::Push(push) => Ok(OpResponse::List(Box::new(push.apply(batch, time, tenant)?))),
            Operation::Pop(pop) => Ok(OpResponse::List(Box::new(pop.apply(batch, time, tenant)?))),
            Operation::Timed(timed) => {
                let client_time = OpTime::with_timestamp(time.now_ms, timed.timestamp_ms)?;
                timed.operation.apply_at(batch, client_time, tenant)
            }
        }
    }
}
