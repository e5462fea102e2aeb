//! Builds commands about one key, and parses their simple replies.

use kvfleet_redis::value::Type;
use redis::{Cmd, ToRedisArgs, Value};

use crate::error::{Error, Result};

pub const FIELD_TTL: &str = "a field of the hash has its own TTL; remove that with HPERSIST";
/// The `arguments` of a [`command`] that has none.
pub const NO_ARGUMENTS: Option<u8> = None;

pub type Bytes = Vec<u8>;

/// Builds a command such as `XINFO GROUPS key`.
pub fn command(words: &str, key: &[u8], arguments: impl ToRedisArgs) -> Cmd {
    let mut command = Cmd::new();
    for word in words.split(' ') {
        command.arg(word);
    }
    command.arg(key).arg(arguments);
    command
}

/// Takes the reply to TYPE. Returns `None` for an absent key, and for a type that kvfleet lacks.
pub fn parse_type(name: &str) -> Option<Type> {
    let types = [Type::String, Type::List, Type::Hash, Type::Set, Type::SortedSet, Type::Stream];
    types.into_iter().find(|kind| kind.name() == name)
}

pub fn parse_score(text: &[u8]) -> Result<f64> {
    let score = str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
    score
        .filter(|score| !score.is_nan())
        .ok_or_else(|| Error::other("a reply has a score that is not a number"))
}

pub fn field_ttls(key: &[u8], fields: &[&Bytes]) -> Cmd {
    command("HPTTL", key, ("FIELDS", fields.len(), fields))
}

/// Takes the reply to [`field_ttls`].
pub fn has_field_ttl(reply: Option<Value>) -> bool {
    matches!(reply, Some(Value::Array(ttls)) if ttls.iter().any(|ttl| matches!(ttl, Value::Int(0..))))
}
