//! One operation as its client observed it.

use std::collections::HashMap;

use kvfleet_api::error::Outcome;
use kvfleet_client::data::Error;

use crate::linearizability::{Operation, Request, Response, Value};

/// Result of an operation, as the client observed it. Redis replies have no revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpResult {
    Found {
        value: Value,
        revision: Option<u64>,
    },
    /// The read found no record.
    Absent,
    /// The write took effect.
    Written {
        /// New revision of the record.
        revision: Option<u64>,
    },
    /// The delete took effect.
    Deleted {
        /// Whether the record existed.
        existed: bool,
    },
    /// The precondition failed.
    Rejected {
        /// Current revision of the record, or 0 if it was absent.
        current: Option<u64>,
    },
    /// A write that certainly had no effect, or a failed read.
    NotApplied,
    /// A write that may or may not have been applied.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct OpRecord {
    pub client: u32,
    /// Index of the member that received the request.
    pub member: usize,
    pub key: String,
    pub request: Request,
    pub result: OpResult,
    /// Send time, in nanoseconds since the start of the run.
    pub invoked: u64,
    /// Time of the response or the timeout.
    pub completed: u64,
}

impl OpRecord {
    /// Converts the record into the checker's input.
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
            // The checker ignores a read without a response, so an operation without effect is passed as one.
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

/// Classifies a failed write.
pub(super) fn failed_write(error: &Error) -> OpResult {
    match (error, error.outcome()) {
        (Error::Refused(problem), _) if problem.status == 412 => OpResult::Rejected {
            current: problem.current_revision,
        },
        (_, Outcome::NotApplied) => OpResult::NotApplied,
        (_, Outcome::Unknown) => OpResult::Unknown,
    }
}
