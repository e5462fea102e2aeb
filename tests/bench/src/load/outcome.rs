//! Decides whether a response counts as a success.

use crate::{
    request::Protocol,
    response::{
        self, MalformedResponse,
        redis::{self, Reply},
    },
};

/// Result of one request.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server reported success, with a body of this many bytes.
    Success(usize),
    /// The server reported this kind of failure. The connection is still usable.
    Rejected(String),
    /// The connection broke.
    Broken,
    /// The response violates the protocol.
    Unreadable,
}

impl Outcome {
    /// Returns the outcome of the response in `bytes`, or `None` while it is incomplete.
    pub fn parse(protocol: Protocol, bytes: &[u8]) -> Option<Outcome> {
        let parsed = match protocol {
            Protocol::Http => http(bytes),
            Protocol::Redis { commands } => redis_pipeline(bytes, commands),
            Protocol::RedisWait { commands } => redis_replicated(bytes, commands),
            Protocol::Grpc { .. } => Err(MalformedResponse),
        };
        match parsed {
            Ok(None) => None,
            Ok(Some((outcome, []))) => Some(outcome),
            // Only one request is in flight, so no bytes may follow the response.
            Ok(Some(_)) | Err(MalformedResponse) => Some(Outcome::Unreadable),
        }
    }
}

/// The outcome of a complete response, and the bytes that follow it.
type Parsed<'a> = Result<Option<(Outcome, &'a [u8])>, MalformedResponse>;

fn http(bytes: &[u8]) -> Parsed<'_> {
    Ok(response::parse(bytes)?.map(|parsed| {
        let outcome = match parsed.status {
            200..300 => Outcome::Success(parsed.body),
            status => Outcome::Rejected(status.to_string()),
        };
        (outcome, bytes.get(parsed.length..).unwrap_or_default())
    }))
}

/// The first error or missing value fails the whole pipeline.
fn redis_pipeline(mut bytes: &[u8], commands: usize) -> Parsed<'_> {
    let mut outcome = Outcome::Success(0);
    for _ in 0..commands {
        let Some((reply, rest)) = redis::parse(bytes)? else {
            return Ok(None);
        };
        bytes = rest;
        let Outcome::Success(length) = outcome else { continue };
        outcome = match reply {
            Reply::Error(error) => redis_error(error),
            Reply::Bulk([]) => Outcome::Rejected("short".to_owned()),
            Reply::Bulk(value) => Outcome::Success(length + value.len()),
            Reply::Status(b"OK") | Reply::Integer(_) => Outcome::Success(length),
            Reply::Status(_) | Reply::Array(_) => Outcome::Unreadable,
        };
    }
    Ok(Some((outcome, bytes)))
}

fn redis_replicated(bytes: &[u8], commands: usize) -> Parsed<'_> {
    let Some((writes, rest)) = redis_pipeline(bytes, commands)? else {
        return Ok(None);
    };
    Ok(redis::parse(rest)?.map(|(wait, rest)| {
        let outcome = match wait {
            _ if !matches!(writes, Outcome::Success(_)) => writes,
            Reply::Integer(1..) => writes,
            Reply::Integer(0) => Outcome::Rejected("unreplicated".to_owned()),
            Reply::Error(error) => redis_error(error),
            _ => Outcome::Unreadable,
        };
        (outcome, rest)
    }))
}

/// Uses the error's first word, its code, as the kind of failure.
fn redis_error(error: &[u8]) -> Outcome {
    let code = error.split(|byte| *byte == b' ').next().unwrap_or_default();
    Outcome::Rejected(String::from_utf8_lossy(code).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejected(kind: &str) -> Option<Outcome> {
        Some(Outcome::Rejected(kind.to_owned()))
    }

    #[test]
    fn redis_put_succeeds_only_when_a_replica_has_it() {
        for (replies, expected) in [
            ("+OK\r\n", None),
            ("+OK\r\n:1\r\n", Some(Outcome::Success(0))),
            ("+OK\r\n:2\r\n", Some(Outcome::Success(0))),
            ("+OK\r\n:0\r\n", rejected("unreplicated")),
            ("-MISCONF cannot write\r\n:2\r\n", rejected("MISCONF")),
            ("+OK\r\n-ERR not a primary\r\n", rejected("ERR")),
            ("+OK\r\n:1\r\n:1\r\n", Some(Outcome::Unreadable)),
        ] {
            assert_eq!(
                Outcome::parse(Protocol::RedisWait { commands: 1 }, replies.as_bytes()),
                expected,
                "{replies}"
            );
        }
    }

    #[test]
    fn redis_get_reports_the_length_of_the_value() {
        let parse = |reply: &str| Outcome::parse(Protocol::Redis { commands: 1 }, reply.as_bytes());
        assert_eq!(parse("$5\r\nhello\r\n"), Some(Outcome::Success(5)));
        assert_eq!(parse("$-1\r\n"), rejected("short"));
        assert_eq!(parse("-LOADING please wait\r\n"), rejected("LOADING"));
    }

    #[test]
    fn redis_pipeline_succeeds_only_if_every_command_does() {
        let parse = |replies: &str| Outcome::parse(Protocol::Redis { commands: 3 }, replies.as_bytes());
        assert_eq!(parse("+OK\r\n:7\r\n+OK\r\n"), Some(Outcome::Success(0)));
        assert_eq!(parse("+OK\r\n-TRYAGAIN no leader\r\n"), None);
        assert_eq!(parse("+OK\r\n-TRYAGAIN no leader\r\n+OK\r\n"), rejected("TRYAGAIN"));
    }

    #[test]
    fn http_response_succeeds_only_with_a_2xx_status() {
        let parse = |status: u16| {
            let response = format!("HTTP/1.1 {status} Text\r\ncontent-length: 2\r\n\r\nhi");
            Outcome::parse(Protocol::Http, response.as_bytes())
        };
        assert_eq!(parse(201), Some(Outcome::Success(2)));
        assert_eq!(parse(429), rejected("429"));
    }
}
