//! The register model and its operations.

use std::fmt;

/// A value that is written at most once in a history.
pub type Value = u64;

/// Precondition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Unconditional.
    None,
    /// The register is empty.
    Absent,
    /// The register holds this value.
    Equals(Value),
}

impl Condition {
    fn allows(self, register: Option<Value>) -> bool {
        match self {
            Condition::None => true,
            Condition::Absent => register.is_none(),
            Condition::Equals(value) => register == Some(value),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Read the register.
    Get,
    /// Write the value if the condition holds.
    Put(Value, Condition),
    /// Empty the register.
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    Found(Option<Value>),
    /// The write took effect.
    Written,
    /// The precondition failed. Contains the register's content if the client knows it.
    Rejected(Option<Option<Value>>),
    /// The register was emptied. `existed` is whether it held a value.
    Deleted {
        existed: bool,
    },
    /// No response, or an ambiguous one. The operation may take effect at any time after its invocation, or never.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Client id. A client has at most one operation in flight.
    pub client: u32,
    pub key: String,
    pub request: Request,
    pub response: Response,
    /// Invocation time, in nanoseconds of the history's clock.
    pub invoked: u64,
    /// Time of the response or the timeout.
    pub completed: u64,
}

impl Operation {
    /// Returns the value that the register must have held at some point during this operation.
    pub(super) fn observed_value(&self) -> Option<Value> {
        match (self.request, self.response) {
            (Request::Get, Response::Found(value)) => value,
            (Request::Put(_, Condition::Equals(value)), Response::Written) => Some(value),
            (Request::Put(..), Response::Rejected(Some(found))) => found,
            _ => None,
        }
    }

    /// Returns the register's content after this operation, or `None` if the response is impossible in this state.
    pub(super) fn apply(&self, register: Option<Value>) -> Option<Option<Value>> {
        match (self.request, self.response) {
            (Request::Get, Response::Found(found)) => (found == register).then_some(register),
            (Request::Put(value, condition), Response::Written) => condition.allows(register).then_some(Some(value)),
            (Request::Put(_, condition), Response::Rejected(found)) => {
                let is_valid = !condition.allows(register) && found.is_none_or(|found| found == register);
                is_valid.then_some(register)
            }
            (Request::Delete, Response::Deleted { existed }) => (existed == register.is_some()).then_some(None),
            // The outcome is unknown, so the precondition may have failed.
            (Request::Put(value, condition), Response::Unknown) => Some(if condition.allows(register) { Some(value) } else { register }),
            (Request::Delete, Response::Unknown) => Some(None),
            (Request::Get, Response::Unknown) => Some(register),
            // The response does not match the kind of request.
            _ => None,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let milliseconds = |nanoseconds: u64| nanoseconds as f64 / 1e6;
        write!(formatter, "{:>11.3} .. ", milliseconds(self.invoked))?;
        match self.response {
            Response::Unknown => write!(formatter, "{:>11} ms", "?")?,
            _ => write!(formatter, "{:>11.3} ms", milliseconds(self.completed))?,
        }
        write!(formatter, "  client {:<3} ", self.client)?;
        match self.request {
            Request::Get => write!(formatter, "get")?,
            Request::Put(value, Condition::None) => write!(formatter, "put {value}")?,
            Request::Put(value, Condition::Absent) => write!(formatter, "put {value} if absent")?,
            Request::Put(value, Condition::Equals(expected)) => write!(formatter, "put {value} if {expected}")?,
            Request::Delete => write!(formatter, "delete")?,
        }
        match self.response {
            Response::Found(None) => write!(formatter, " -> absent"),
            Response::Found(Some(value)) => write!(formatter, " -> {value}"),
            Response::Written => write!(formatter, " -> written"),
            Response::Rejected(None) => write!(formatter, " -> rejected"),
            Response::Rejected(Some(None)) => write!(formatter, " -> rejected, absent"),
            Response::Rejected(Some(Some(value))) => write!(formatter, " -> rejected, holds {value}"),
            Response::Deleted { existed: true } => write!(formatter, " -> deleted"),
            Response::Deleted { existed: false } => write!(formatter, " -> was absent"),
            Response::Unknown => write!(formatter, " -> unknown"),
        }
    }
}
