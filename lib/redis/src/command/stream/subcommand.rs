//! The subcommands of XGROUP and XINFO: their arity and their help.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::command::arguments::{MAX_QUOTED_BYTES, excerpt, is, wrong_arity};
use crate::keyspace::Error;
use crate::reply::Reply;

/// Returns the name, the number of arguments and the usage of each subcommand.
fn subcommands(command: &str) -> &'static [(&'static str, RangeInclusive<usize>, &'static str)] {
    match command {
        "XGROUP" => &[
            ("CREATE", 3..=usize::MAX, " key group id|$ [MKSTREAM] [ENTRIESREAD count]"),
            ("SETID", 3..=usize::MAX, " key group id|$ [ENTRIESREAD count]"),
            ("DESTROY", 2..=2, " key group"),
            ("CREATECONSUMER", 3..=3, " key group consumer"),
            ("DELCONSUMER", 3..=3, " key group consumer"),
            ("HELP", 0..=0, ""),
        ],
        "XINFO" => &[
            ("STREAM", 1..=usize::MAX, " key [FULL [COUNT count]]"),
            ("GROUPS", 1..=1, " key"),
            ("CONSUMERS", 2..=2, " key group"),
            ("HELP", 0..=0, ""),
        ],
        _ => &[],
    }
}

/// Runs before a command is queued, because these errors discard a transaction. Accepts every other command.
pub fn check_subcommand(command: &str, arguments: &[Bytes]) -> Result<(), String> {
    let (known @ [_, ..], [word, rest @ ..]) = (subcommands(command), arguments) else {
        return Ok(());
    };
    match known.iter().find(|(name, ..)| is(word, name)) {
        Some((_, arity, _)) if arity.contains(&rest.len()) => Ok(()),
        Some((name, ..)) => Err(wrong_arity(&format!("{command}|{name}").to_ascii_lowercase())),
        None => Err(format!(
            "ERR unknown subcommand '{}'. Try {command} HELP.",
            excerpt(word, MAX_QUOTED_BYTES)
        )),
    }
}

pub(super) fn help(command: &str) -> Reply {
    let lines = subcommands(command)
        .iter()
        .map(|(name, _, usage)| format!("{command} {name}{usage}"));
    Reply::Array(lines.map(|line| Reply::Status(line.into())).collect())
}

pub(super) fn wrong_options(command: &str, subcommand: &[u8]) -> Error {
    let subcommand = excerpt(subcommand, MAX_QUOTED_BYTES);
    Error::new(format_args!(
        "unknown subcommand or wrong number of arguments for '{subcommand}'. Try {command} HELP."
    ))
}
