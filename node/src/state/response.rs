//! What the state machine answers. Every member computes the same answer; only the proposer passes it on.

use bytes::Bytes;
use kvfleet_api::{admin::SettingsStatus, tenant::TenantStatus};

use super::{
    codec::{DecodeError, fields, numbered::choice},
    level::Level,
    operation::OpResponse,
    ranges::RangeProgress,
    refusal::Refusal,
};

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Of a blank or membership entry.
    None,
    /// Nothing was changed; why.
    Refused(Refusal),
    /// A write was taken up; what became of each operation, in their order.
    Written {
        /// One each.
        results: Vec<OpOutcome>,
    },
    /// Nothing of a write was done, because of this part of it.
    NotWritten {
        /// Which.
        part: WritePart,
        /// Why.
        refusal: Refusal,
    },
    /// A check of a write did not hold, and what was to be done then was done.
    Otherwise {
        /// Which check.
        part: WritePart,
        /// One for each of the other operations.
        results: Vec<OpOutcome>,
    },
    /// A sweep or reap was done.
    Swept {
        /// How many rows went.
        removed: u32,
        /// Whether more is due at once.
        more: bool,
    },
    /// A tenant's configuration is in force (boxed: it is large and rare).
    Tenant(Box<TenantStatus>),
    /// A tenant was deleted or was not there.
    TenantDeleted {
        /// Whether it was there.
        existed: bool,
    },
    /// The settings are in force.
    Settings(Box<SettingsStatus>),
    /// A join token is spent.
    TokenSpent {
        /// On whom.
        member: u64,
    },
    /// The feature level that is in force.
    Level(Level),
    /// Records that begin with a prefix are absent, and so far removed.
    RangeDeleted(RangeProgress),
}

choice!("answer", Response {
    1 = None,
    2 = Refused(refusal),
    3 = Written { 1 = results },
    4 = NotWritten { 1 = part, 2 = refusal },
    5 = Swept { 1 = removed, 2 = more },
    6 = Tenant(status),
    7 = TenantDeleted { 1 = existed },
    8 = Settings(status),
    9 = TokenSpent { 1 = member },
    10 = Level(level),
    11 = Otherwise { 1 = part, 2 = results },
    12 = RangeDeleted(deleted),
});

/// A part of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePart {
    /// A check, counted from 0.
    Check(u32),
    /// An operation, counted from 0.
    Operation(u32),
    /// One of those that are done when a check does not hold, counted from 0.
    Otherwise(u32),
}

choice!("part of a write", WritePart { 1 = Check(number), 2 = Operation(number), 3 = Otherwise(number) });

/// What became of an operation.
pub type OpOutcome = Result<OpResponse, Refusal>;

choice!("answer to an operation", OpOutcome { 1 = Ok(done), 2 = Err(refusal) });

impl Response {
    /// The bytes that go over the peer port.
    pub fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    /// Reads them back.
    ///
    /// # Errors
    /// When the bytes are damaged or of another format, or when the answer is one of a newer program.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("an answer", bytes)
    }

    /// What a write of one operation has done; none when it is refused, or when this is no answer to such a write.
    pub fn single_result(&self) -> Option<OpResponse> {
        let Response::Written { results } = self else { return None };
        match results.as_slice() {
            [Ok(done)] => Some(done.clone()),
            _ => None,
        }
    }

    /// The same, to be told why not.
    ///
    /// # Errors
    /// The refusal, of the write or of its operation; the answer itself when it is none of such a write.
    pub fn into_single(self) -> Result<OpResponse, Response> {
        match self {
            Response::Written { mut results } if results.len() == 1 => results.remove(0).map_err(Response::Refused),
            other => Err(other),
        }
    }
}
