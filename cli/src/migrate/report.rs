//! Writes differences, the state of a sync, and the result.

use std::{fmt, time::Duration};

use serde_json::{Value, json};

use super::{
    databases::Databases,
    value::{Difference, Key},
};
use crate::{
    error::{Error, Result},
    output::{Output, count, key},
};

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match str::from_utf8(&self.name) {
            Ok(text) => write!(formatter, "{}", key(text))?,
            Err(_) => write!(formatter, "\"{}\"", self.name.escape_ascii())?,
        }
        write!(formatter, " in database {}", self.database)
    }
}

#[derive(Clone, Copy)]
pub struct Report {
    pub output: Output,
}

impl Report {
    pub fn new(output: Output) -> Self {
        Report { output }
    }

    fn line(self, document: &Value, text: impl fmt::Display) -> Result<()> {
        let written = if self.output.is_json() {
            self.output.json_line(document)
        } else {
            self.output.text(text)
        };
        // A closed pipe would end the command with the exit code of equal servers.
        written.map_err(Error::other)
    }

    pub fn difference(self, key: &Key, difference: Difference) -> Result<()> {
        let name = kvfleet_redis::escape::escape(&key.name);
        let document = json!({"event": "difference", "difference": difference.name(), "database": key.database, "key": name});
        self.line(&document, format_args!("{}: {key}", difference.name()))
    }

    pub fn pass(self, event: &str, keys: u64, deleted: u64, elapsed: Duration) -> Result<()> {
        let seconds = elapsed.as_secs_f64();
        let document = json!({"event": event, "keys": keys, "deleted": deleted, "seconds": seconds});
        self.line(
            &document,
            format_args!("{event}: {} in {seconds:.1} s; {deleted} deleted", count(keys, "key")),
        )
    }

    pub fn following(self, keys: usize, pause: Duration) -> Result<()> {
        let seconds = pause.as_secs_f64().ceil();
        let document = json!({"event": "following", "keys": keys, "pauseSeconds": seconds});
        let keys = count(keys as u64, "changed key");
        self.line(
            &document,
            format_args!("following: {keys}; the writers would pause for about {seconds} s"),
        )
    }

    pub fn comparing_again(self, cause: &impl fmt::Display) {
        self.output.note(format_args!("warning: {cause}; comparing all keys again"));
    }

    pub fn incomplete(self, cause: &str) -> Result<()> {
        self.line(&json!({"event": "incomplete", "cause": cause}), format_args!("incomplete: {cause}"))
    }

    pub fn equal(self, databases: Databases) -> Result<()> {
        match databases {
            Databases::All => self.line(&json!({"event": "equal"}), "equal: both servers hold the same data"),
            Databases::One { source, target } => self.line(
                &json!({"event": "equal", "sourceDatabase": source, "targetDatabase": target}),
                format_args!("equal: database {source} of the source and database {target} of the target hold the same data"),
            ),
        }
    }
}
