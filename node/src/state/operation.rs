//! What a write does to one record: a file per operation, with its fields, its bytes, its rules and its answer. Another one is added here,
//! in a file of its own, and where `docs/contributing/add-an-operation.md` says.

mod add;
pub(crate) mod checks;
mod delete;
mod key_slot;
mod list_result;
mod pop;
mod push;
mod put;
mod update;

pub(crate) use add::parse_counter;
pub use add::{Add, CounterResult};
pub use delete::{Delete, DeleteResult};
pub use key_slot::PutResult;
pub use list_result::ListResult;
pub use pop::Pop;
pub use push::Push;
pub use put::Put;
pub use update::{NewValue, Update};

use checks::Condition;
use kvfleet_api::tenant::TenantLimits;

use super::{
    batch::Batch,
    codec::numbered::{choice, message},
    level::Level,
    list::ListEnd,
    op_time::OpTime,
    record::{Header, Kind, Record},
    refusal::{ApplyError, Refusal},
    tenants::Tenant,
};

/// The most digits of a counter, with its sign.
const MAX_COUNTER_BYTES: u64 = 20;

/// One operation of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes a record.
    Put(Put),
    /// Deletes a record.
    Delete(Delete),
    /// Changes a record that is there.
    Update(Update),
    /// Adds to a counter.
    Add(Add),
    /// Adds elements to a list.
    Push(Push),
    /// Takes elements off a list.
    Pop(Pop),
    /// Any of these, with its client's timestamp.
    Timed(Box<Timed>),
}

choice!("operation", Operation {
    1 = Put(put),
    2 = Delete(delete),
    3 = Update(update),
    4 = Add(add),
    5 = Push(push),
    6 = Pop(pop),
    7 = Timed(timed),
});

/// An operation that its client says the time of: the last writer wins (`state::op_time`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// When it happened, says the client, Unix milliseconds.
    pub timestamp_ms: u64,
    /// What happened.
    pub operation: Operation,
}

message!(Timed { 1 = timestamp_ms, 2 = operation });

/// The answer to one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResponse {
    /// A record was written.
    Put(PutResult),
    /// A record is absent now.
    Delete(DeleteResult),
    /// A counter was written.
    Counter(CounterResult),
    /// A list was changed (boxed: it has the whole header).
    List(Box<ListResult>),
    /// A record was written, and its request is remembered with the record as it was then (boxed: it has the value).
    PutRecord(Box<Header>),
}

choice!("answer to an operation", OpResponse { 1 = Put(written), 2 = Delete(deletion), 3 = Counter(counter), 4 = List(list), 5 = PutRecord(header) });

impl OpResponse {
    /// As one answer of many: each brings only what its operation has come to.
    pub(super) fn compact(mut self) -> Self {
        if let OpResponse::List(list) = &mut self {
            list.header.metadata = Vec::new();
            list.header.content_type = None;
        }
        self
    }

    /// The revision that it took; none when it changed nothing.
    pub fn revision(&self) -> Option<u64> {
        match self {
            OpResponse::Put(written) => Some(written.revision),
            OpResponse::Delete(deletion) => deletion.revision,
            OpResponse::Counter(counter) => Some(counter.written.revision),
            OpResponse::List(list) => list.changed.then_some(list.header.revision),
            OpResponse::PutRecord(header) => Some(header.revision),
        }
    }

    /// How a record was written, if one was.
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

    /// The record as it was written, where that is remembered.
    pub fn record(&self) -> Option<Record> {
        match self {
            OpResponse::PutRecord(header) => Some(Header::clone(header).into_record(None)),
            _ => None,
        }
    }
}

impl Operation {
    /// The same at this moment, where the client names one.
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

    /// Whether its client names a moment.
    pub fn has_timestamp(&self) -> bool {
        matches!(self, Operation::Timed(_))
    }

    /// The same without that moment.
    fn inner(&self) -> &Operation {
        match self {
            Operation::Timed(timed) => timed.operation.inner(),
            other => other,
        }
    }

    /// A put only where there is no record; others stay as they are.
    #[must_use]
    pub fn if_absent(self) -> Self {
        match self {
            Operation::Put(put) => Operation::Put(Put {
                condition: Condition::Absent,
                ..put
            }),
            Operation::Timed(timed) => timed.operation.if_absent().with_timestamp(Some(timed.timestamp_ms)),
            other => other,
        }
    }

    /// Of which record it is.
    pub fn key(&self) -> &str {
        match self {
            Operation::Put(put) => &put.key,
            Operation::Delete(delete) => &delete.key,
            Operation::Update(update) => &update.key,
            Operation::Add(add) => &add.key,
            Operation::Push(push) => &push.key,
            Operation::Pop(pop) => &pop.key,
            Operation::Timed(timed) => timed.operation.key(),
        }
    }

    /// The feature level that it needs.
    pub(super) fn level(&self) -> Level {
        match self {
            Operation::Put(put) if matches!(put.kind, Kind::Counter | Kind::List) => Level::FULL_API,
            Operation::Put(_) | Operation::Delete(_) => Level::FIRST,
            Operation::Update(_) | Operation::Add(_) | Operation::Push(_) | Operation::Pop(_) | Operation::Timed(_) => Level::FULL_API,
        }
    }

    /// What it brings at most, bytes.
    pub(crate) fn charge(&self) -> u64 {
        match self {
            Operation::Put(put) => put.charge(),
            Operation::Delete(delete) => delete.key.len() as u64,
            Operation::Update(update) => update.charge(),
            Operation::Add(add) => add.key.len() as u64 + MAX_COUNTER_BYTES,
            Operation::Push(push) => (push.key.len() + push.values.len()) as u64,
            Operation::Pop(pop) => pop.key.len() as u64,
            Operation::Timed(timed) => timed.operation.charge(),
        }
    }

    /// The bytes of the value that it brings.
    pub(crate) fn value_bytes(&self) -> u64 {
        let length = match self.inner() {
            Operation::Put(put) => put.value.len(),
            Operation::Update(update) => update.value.as_ref().map_or(0, |new| new.value.len()),
            Operation::Push(push) => push.values.len(),
            Operation::Delete(_) | Operation::Add(_) | Operation::Pop(_) | Operation::Timed(_) => 0,
        };
        length as u64
    }

    /// Whether all that it brings is within the tenant's limits.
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
            Operation::Delete(_) | Operation::Pop(_) => Ok(()),
            Operation::Timed(timed) => timed.operation.check_sizes(limits),
        }
    }

    /// Whether it may add data: it is refused while the disks are full.
    pub(crate) fn may_grow(&self) -> bool {
        match self {
            Operation::Put(_) | Operation::Update(_) | Operation::Add(_) | Operation::Push(_) => true,
            Operation::Delete(_) | Operation::Pop(_) => false,
            Operation::Timed(timed) => timed.operation.may_grow(),
        }
    }

    /// Whether it may read or answer with much more than it brings: no other write is in its entry then.
    pub(crate) fn needs_own_entry(&self) -> bool {
        match self.inner() {
            Operation::Pop(_) => true,
            Operation::Push(push) => push.end == ListEnd::Head,
            _ => false,
        }
    }

    /// Whether it makes all its decisions before its first change, so that there is nothing to take back when it is refused: going back
    /// costs the notes of what was there before.
    pub(super) fn validates_first(&self) -> bool {
        match self {
            Operation::Put(_)
            | Operation::Delete(_)
            | Operation::Update(_)
            | Operation::Add(_)
            | Operation::Push(_)
            | Operation::Pop(_) => true,
            Operation::Timed(timed) => timed.operation.validates_first(),
        }
    }

    /// Does it, at this moment. What it has changed before it is refused, the caller takes back.
    pub(super) fn apply(self, batch: &mut Batch, now_ms: u64, tenant: &Tenant) -> Result<OpResponse, ApplyError> {
        self.apply_at(batch, OpTime::at(now_ms), tenant)
    }

    fn apply_at(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<OpResponse, ApplyError> {
        match self {
            Operation::Put(put) => put.apply(batch, time, tenant).map(OpResponse::Put),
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
