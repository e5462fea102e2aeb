//! Replaces clap's suggestion where the most similar name does something else than the user wants.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::completion::SHORT_NAME;

pub fn replace_misleading(mut error: clap::Error) -> clap::Error {
    let text = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let usage = text(ContextKind::Usage);
    let words = usage.split_whitespace().take_while(|word| !word.starts_with(['[', '<', '-']));
    let command = words.last().unwrap_or_default();

    let tip = match error.kind() {
        ErrorKind::InvalidSubcommand if ["kv", SHORT_NAME].contains(&command) => {
            command_tip(&text(ContextKind::InvalidSubcommand).to_lowercase())
        }
        ErrorKind::UnknownArgument if text(ContextKind::InvalidArg) == "--prefix" => prefix_tip(command),
        _ => None,
    };
    let Some(tip) = tip else { return error };

    error.remove(ContextKind::SuggestedSubcommand);
    // The usage includes the suggested flag.
    if error.remove(ContextKind::SuggestedArg).is_some() {
        error.remove(ContextKind::Usage);
    }
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

fn command_tip(name: &str) -> Option<&'static str> {
    match name {
        "mv" | "rename" => Some("to rename a key, use RENAME on the Redis port; to copy its value, pipe `get OLD` to `put NEW`"),
        "version" => Some("`--version` prints the version of this program, and `status CLUSTER` that of the members"),
        _ if name.starts_with("dec") => Some("to subtract from a counter, use `incr KEY -1`"),
        _ => None,
    }
}

fn prefix_tip(command: &str) -> Option<&'static str> {
    match command {
        "get" | "mget" => Some("`export PREFIX` prints the records with a prefix, and `ls -r PREFIX` lists their keys"),
        "ls" | "du" | "watch" | "export" => Some("pass the prefix as an argument, without --prefix"),
        _ => None,
    }
}
