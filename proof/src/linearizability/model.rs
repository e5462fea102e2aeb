//! The register and its operations.

use std::fmt;

/// A value that is written at most once in a history.
pub type Value = u64;

/// What a write requires of what is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Nothing.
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

/// What a client asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Read the register.
    Get,
    /// Write the value if the condition holds.
    Put(Value, Condition),
    /// Empty the register.
    Delete,
}

/// What the client was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The read found this.
    Found(Option<Value>),
    /// The write took effect.
    Written,
    /// The condition did not hold; what was there instead, where the client knows it.
    Rejected(Option<Option<Value>>),
    /// The register is empty now; whether it held something before.
    Deleted {
        /// Whether it did.
        existed: bool,
    },
    /// No answer, or one that leaves the outcome open: it may take effect at any time after the call, or never.
    Unknown,
}

/// One operation of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Who asked: a client does one thing at a time.
    pub client: u32,
    /// The register.
    pub key: String,
    /// The question.
    pub request: Request,
    /// The answer.
    pub response: Response,
    /// When the client asked, nanoseconds of the history's clock.
    pub invoked: u64,
    /// When it had the answer, or stopped waiting.
    pub completed: u64,
}

impl Operation {
    /// The value whose presence at one moment between call and answer this operation witnessed.
    pub(super) fn observed_value(&self) -> Option<Value> {
        match (self.request, self.response) {
            (Request::Get, Response::Found(value)) => value,
            (Request::Put(_, Condition::Equals(value)), Response::Written) => Some(value),
            (Request::Put(..), Response::Rejected(Some(found))) => found,
            _ => None,
        }
    }

    /// What the register holds after this operation took effect on it; none when it cannot have been so answered there.
    pub(super) fn apply(&self, register: Option<Value>) -> Option<Option<Value>> {
        match (self.request, self.response) {
            (Request::Get, Response::Found(found)) => (found == register).then_some(register),
            (Request::Put(value, condition), Response::Written) => condition.allows(register).then_some(Some(value)),
            (Request::Put(_, condition), Response::Rejected(found)) => {
                let is_valid = !condition.allows(register) && found.is_none_or(|found| found == register);
                is_valid.then_some(register)
            }
            (Request::Delete, Response::Deleted { existed }) => (existed == register.is_some()).then_some(None),
            // Its outcome was seen by no one: it may have been refused.
            (Request::Put(value, condition), Response::Unknown) => Some(if condition.allows(register) { Some(value) } else { register }),
            (Request::Delete, Response::Unknown) => Some(None),
            (Request::Get, Response::Unknown) => Some(register),
            // An answer to another question.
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
            Response::Rejected(None) => write!(formatter, " -> refused"),
            Response::Rejected(Some(None)) => write!(formatter, " -> refused, absent"),
            Response::Rejected(Some(Some(value))) => write!(formatter, " -> refused, holds {value}"),
            Response::Deleted { existed: true } => write!(formatter, " -> deleted"),
            Response::Deleted { existed: false } => write!(formatter, " -> was absent"),
            Response::Unknown => write!(formatter, " -> unknown"),
        }
    }
}
