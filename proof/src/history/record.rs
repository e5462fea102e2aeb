//! One operation, as a client saw it.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use kvfleet_api::error::Outcome;
use kvfleet_client::data::Error;

use crate::linearizability::{Operation, Request, Response, Value};

/// What the client was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// The read found this value at this revision.
    Found {
        /// The value.
        value: Value,
        /// Its revision.
        revision: u64,
    },
    /// The read found nothing.
    Absent,
    /// The write took effect.
    Written {
        /// The record's new revision.
        revision: u64,
    },
    /// The delete took effect.
    Deleted {
        /// Whether there was a record.
        existed: bool,
    },
    /// The condition did not hold.
    Rejected {
        /// The record's revision instead, 0 when it was absent.
        current: Option<u64>,
    },
    /// Certainly without effect, or a read that failed.
    NotApplied,
    /// A write whose outcome is open.
    Unknown,
}

/// One operation.
#[derive(Clone, Debug)]
pub struct OpRecord {
    /// Who asked.
    pub client: u32,
    /// Which member was asked.
    pub member: usize,
    /// The key.
    pub key: String,
    /// The question.
    pub request: Request,
    /// The answer.
    pub result: OpResult,
    /// When it was asked, nanoseconds since the run began.
    pub invoked: u64,
    /// When the answer was there, or the client gave up.
    pub completed: u64,
}

impl OpRecord {
    /// As the checker takes it.
    pub(super) fn to_operation(&self, by_revision: &HashMap<u64, Value>) -> Operation {
        let response = match self.result {
            OpResult::Found { value, .. } => Response::Found(Some(value)),
            OpResult::Absent => Response::Found(None),
            OpResult::Written { .. } => Response::Written,
            OpResult::Deleted { existed } => Response::Deleted { existed },
            OpResult::Rejected { current: Some(0) } => Response::Rejected(Some(None)),
            OpResult::Rejected { current } => {
                let found = current.and_then(|revision| by_revision.get(&revision));
                Response::Rejected(found.map(|value| Some(*value)))
            }
            OpResult::NotApplied | OpResult::Unknown => Response::Unknown,
        };
        Operation {
            client: self.client,
            key: self.key.clone(),
            // A read without an answer says nothing, and so does what had no effect.
            request: if self.result == OpResult::NotApplied {
                Request::Get
            } else {
                self.request
            },
            response,
            invoked: self.invoked,
            completed: self.completed,
        }
    }
}

/// What a failed write amounts to.
pub(super) fn failed_write(error: &Error) -> OpResult {
    match (error, error.outcome()) {
        (Error::Refused(problem), _) if problem.status == 412 => OpResult::Rejected {
            current: problem.current_revision,
        },
        (_, Outcome::NotApplied) => OpResult::NotApplied,
        (_, Outcome::Unknown) => OpResult::Unknown,
    }
}

/// Takes records from many clients, with one clock.
#[derive(Clone, Debug)]
pub struct Recorder {
    origin: Instant,
    records: Arc<Mutex<Vec<OpRecord>>>,
    clients: Arc<AtomicU64>,
}

impl Default for Recorder {
    /// The clock begins now.
    fn default() -> Self {
        Recorder {
            origin: Instant::now(),
            records: Arc::default(),
            clients: Arc::default(),
        }
    }
}

impl Recorder {
    /// Nanoseconds since the beginning.
    pub fn now(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// The first of so many new client numbers.
    pub(super) fn allocate_client_ids(&self, count: u64) -> u64 {
        self.clients.fetch_add(count, Ordering::Relaxed)
    }

    /// Adds a record.
    pub fn add(&self, record: OpRecord) {
        self.records.lock().unwrap_or_else(PoisonError::into_inner).push(record);
    }

    /// Writes through these members that were asked for after a moment and acknowledged.
    pub fn written_since(&self, since: u64, members: &[usize]) -> usize {
        let records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = records
            .iter()
            .filter(|record| record.invoked >= since && members.contains(&record.member));
        recent.filter(|record| matches!(record.result, OpResult::Written { .. })).count()
    }

    /// All of them.
    pub fn history(&self) -> super::History {
        super::History {
            records: self.records.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        }
    }
}
