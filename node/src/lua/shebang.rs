//! The optional first line of a script: `#!lua flags=no-writes,allow-stale`.

use bytes::BytesMut;
use kvfleet_redis::{reply::Reply, request::Parser};

pub(super) struct ParsedSource<'a> {
    /// The Lua code. It includes the line feed of the first line, which keeps the line numbers.
    pub(super) code: &'a [u8],
    pub(super) is_read_only: bool,
}

/// Separates the flags from the code. The error is the reply to an invalid first line.
pub(super) fn parse(source: &[u8]) -> Result<ParsedSource<'_>, Reply> {
    let mut parsed = ParsedSource {
        code: source,
        is_read_only: false,
    };
    if !source.starts_with(b"#!") {
        return Ok(parsed);
    }
    let end = source.iter().take_while(|byte| **byte != 0).position(|byte| *byte == b'\n');
    let (line, code) = end
        .and_then(|end| source.split_at_checked(end))
        .ok_or_else(|| Reply::error("ERR Invalid script shebang"))?;
    parsed.code = code;
    // The words are quoted like those of an inline command.
    let mut line = BytesMut::from(line);
    line.extend_from_slice(b"\n");
    let words = Parser::default()
        .next(&mut line, super::size::max_bytes())
        .ok()
        .flatten()
        .unwrap_or_default();
    let (engine, options) = words
        .split_first()
        .ok_or_else(|| Reply::error("ERR Invalid engine in script shebang"))?;
    if engine != "#!lua" {
        return Err(invalid("Unexpected engine in script shebang", engine));
    }
    for option in options {
        let flags = option
            .strip_prefix(b"flags=")
            .ok_or_else(|| invalid("Unknown lua shebang option", option))?;
        if flags.is_empty() {
            continue;
        }
        for flag in flags.split(|byte| *byte == b',') {
            match flag {
                b"no-writes" => parsed.is_read_only = true,
                // A tenant has no stale replica and no cluster mode, and no script may exceed its quota.
                b"allow-oom" | b"allow-stale" | b"no-cluster" | b"allow-cross-slot-keys" => {}
                _ => return Err(invalid("Unexpected flag in script shebang", flag)),
            }
        }
    }
    Ok(parsed)
}

fn invalid(reason: &str, word: &[u8]) -> Reply {
    Reply::error(format!("ERR {reason}: {}", String::from_utf8_lossy(word)))
}
