//! The description of one command.

use bytes::Bytes;

use super::arguments::is;
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;

#[derive(Debug)]
pub struct Command {
    /// In upper case.
    pub name: &'static str,
    pub handler: Handler,
    /// The number of words, including the name. A negative number is a minimum.
    pub(super) arity: i8,
    pub(super) access: Access,
    /// The position of the first key, that of the last, and the step, as COMMAND reports them.
    pub(super) keys: [i8; 3],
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
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Eval,
    EvalSha,
    Script,
    FlushDb,
    FlushAll,
    Subscribe,
    Unsubscribe,
    PSubscribe,
    PUnsubscribe,
}

/// The scopes that a command needs for its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    None,
    Read,
    /// The reply reveals no content.
    Write,
    /// Both read and write.
    Modify,
}

impl Command {
    /// Takes the arguments without the name.
    pub fn access(&self, arguments: &[Bytes]) -> Access {
        let returns_old_value = self.name == "SET" && arguments.iter().skip(2).any(|option| is(option, "GET"));
        if returns_old_value { Access::Modify } else { self.access }
    }

    /// The entry in the reply of COMMAND, without ACL categories, tips, key specifications or subcommands.
    pub(super) fn describe(&self) -> Reply {
        let flags = match self.access {
            Access::None => vec![],
            Access::Read => vec![Reply::status("readonly")],
            Access::Write | Access::Modify => vec![Reply::status("write")],
        };
        let name = Reply::bulk(self.name.to_ascii_lowercase());
        let mut entry = vec![name, Reply::Integer(self.arity.into()), Reply::Set(flags)];
        entry.extend(self.keys.map(|position| Reply::Integer(position.into())));
        entry.resize(10, Reply::Set(Vec::new()));
        Reply::Array(entry)
    }
}
