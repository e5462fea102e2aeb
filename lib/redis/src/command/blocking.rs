//! The arguments of the commands that can wait. All functions take them without the command's name.

use std::time::Duration;

use bytes::Bytes;

use super::arguments::{is, parse_timeout};
use super::spec::Command;
use super::{multi_pop, stream};
use crate::keyspace::{Error, Keyspace};
use crate::value::Type;

/// The keys and the timeout of a blocking pop, or of a blocking read of streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Blocking<'a> {
    pub keys: &'a [Bytes],
    pub value_type: Type,
    /// The group of XREADGROUP.
    pub group: Option<&'a Bytes>,
    /// `None` waits indefinitely.
    pub timeout: Option<Duration>,
}

impl Command {
    /// Returns `None` unless the command can wait, and has a valid timeout.
    pub fn blocking<'a>(&self, arguments: &'a [Bytes]) -> Option<Blocking<'a>> {
        let (last, rest) = arguments.split_last()?;
        let timeout = || parse_timeout(last).ok();
        let (value_type, (keys, timeout)) = match self.name {
            "BLPOP" | "BRPOP" => (Type::List, (rest, timeout()?)),
            "BLMOVE" | "BRPOPLPUSH" => (Type::List, (rest.get(..1)?, timeout()?)),
            "BZPOPMIN" | "BZPOPMAX" => (Type::SortedSet, (rest, timeout()?)),
            "BLMPOP" | "BZMPOP" => {
                let value_type = if self.name == "BLMPOP" { Type::List } else { Type::SortedSet };
                let (timeout, rest) = arguments.split_first()?;
                (
                    value_type,
                    (multi_pop::parse(rest, value_type).ok()?.0, parse_timeout(timeout).ok()?),
                )
            }
            "XREAD" | "XREADGROUP" => (Type::Stream, stream::blocking(arguments)?),
            _ => return None,
        };
        let group = (self.name == "XREADGROUP").then(|| arguments.iter().skip_while(|word| !is(word, "GROUP")).nth(1));
        Some(Blocking {
            keys,
            value_type,
            group: group.flatten(),
            timeout,
        })
    }

    /// Returns the arguments with only one of the [`Blocking::keys`].
    pub fn narrowed(&self, arguments: &[Bytes], index: usize) -> Option<Vec<Bytes>> {
        match self.blocking(arguments)? {
            Blocking {
                value_type: Type::Stream, ..
            } => stream::narrowed(arguments, index),
            Blocking { keys, .. } if matches!(self.name, "BLMPOP" | "BZMPOP") => {
                let start = [arguments.first()?.clone(), "1".into(), keys.get(index)?.clone()];
                Some([&start, arguments.get(2 + keys.len()..)?].concat())
            }
            Blocking { keys, .. } => Some([keys.get(index..=index)?, arguments.get(keys.len()..)?].concat()),
        }
    }

    /// Returns the arguments for the later runs of a command that has to wait, if they differ. XREAD resolves `$` only once.
    pub fn pinned(&self, db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Option<Vec<Bytes>>, Error> {
        (self.name == "XREAD").then(|| stream::pinned(db, arguments)).transpose()
    }
}
