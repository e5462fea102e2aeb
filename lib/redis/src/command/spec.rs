//! The description of one command.

use bytes::Bytes;

use super::arguments::is;
pub use crate::keyspace::Access;
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;

#[derive(Debug)]
pub struct Command {
    /// In upper case.
    pub name: &'static str,
    pub handler: Handler,
    pub queue_role: QueueRole,
    /// Whether the command reads or changes subscriptions instead of keys.
    pub uses_channels: bool,
    /// The number of words, including the name. A negative number is a minimum.
    pub(super) arity: i8,
    pub(super) access: Access,
    /// The position of the first key, that of the last, and the step, as COMMAND reports them.
    pub(super) keys: [i8; 3],
}

/// The part that a command's change plays in a queue. It decides how far the change may exceed the quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueRole {
    Produces,
    /// Removes an element from a list, which then only the client has.
    Pops,
    /// Takes, claims or acknowledges an element in another way.
    Consumes,
    /// May record a popped element as in progress.
    Records,
}

/// Takes the arguments without the name. A blocking pop never waits: it replies with a nil, and the node runs it again after a push.
pub(super) type DataHandler = fn(&mut dyn Keyspace, &[Bytes]) -> Result<Reply, Error>;

#[derive(Clone, Copy, Debug)]
pub enum Handler {
    Data(DataHandler),
    Server(Server),
}

/// The commands that the node implements, because they need more than a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Auth,
    Hello,
    Select,
    Quit,
    Reset,
    Info,
    Client,
    Command,
    Config,
    Acl,
    SlowLog,
    Wait,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Eval,
    EvalSha,
    EvalRo,
    EvalShaRo,
    Script,
    FlushDb,
    FlushAll,
    Subscribe,
    Unsubscribe,
    PSubscribe,
    PUnsubscribe,
    SSubscribe,
    SUnsubscribe,
}

impl Command {
    pub(super) const fn role(self, queue_role: QueueRole) -> Self {
        Command { queue_role, ..self }
    }

    pub(super) const fn with_channels(self) -> Self {
        Command {
            uses_channels: true,
            ..self
        }
    }

    /// Takes the arguments without the name.
    pub fn access(&self, arguments: &[Bytes]) -> Access {
        let returns_old_value = self.name == "SET" && arguments.iter().skip(2).any(|option| is(option, "GET"));
        if returns_old_value { Access::Modify } else { self.access }
    }
}
