//! The failure of a command.

use kvfleet_api::Problem;

/// The reason why a command has no result.
#[derive(Clone, Debug, PartialEq)]
pub enum Error {
    /// An error reply, such as `ERR syntax error`. The command has changed nothing.
    Reply(String),
    /// The keyspace has refused an access. It discards the changes of the whole command, transaction or script.
    Aborted(Box<Problem>),
}

impl<F: Into<Box<Problem>>> From<F> for Error {
    fn from(failure: F) -> Self {
        Error::Aborted(failure.into())
    }
}

impl Error {
    pub fn wrong_type() -> Error {
        Error::Reply("WRONGTYPE Operation against a key holding the wrong kind of value".to_owned())
    }

    /// An error reply with the generic code `ERR`.
    pub fn new(message: impl std::fmt::Display) -> Error {
        Error::Reply(format!("ERR {message}"))
    }

    pub fn syntax() -> Error {
        Error::new("syntax error")
    }
}
