//! A script, its digest and the ways in which it can fail.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Instant,
};

use bytes::Bytes;
use kvfleet_redis::reply::Reply;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::shebang;

pub(super) const CHUNK_NAME: &str = "@user_script";

/// A Lua script.
#[derive(Clone, Debug)]
pub struct Script {
    /// [`sha1_hex`] of the source. A child caches compiled scripts by it.
    pub sha: String,
    /// Source text. Bytecode does not compile.
    pub source: Bytes,
}

impl Script {
    /// Whether the `#!` line has the flag `no-writes`. The caller must then refuse the script's writes and `PUBLISH`.
    pub fn is_read_only(&self) -> bool {
        shebang::parse(&self.source).is_ok_and(|parsed| parsed.is_read_only)
    }
}

/// The conditions that end a script early.
pub struct Cancellation<'a> {
    /// Returns the end of the request timeout, which a command of the script may postpone.
    pub deadline: &'a dyn Fn() -> Instant,
    /// Another thread may set it. The script then fails within milliseconds.
    pub is_killed: Arc<AtomicBool>,
}

/// Why a script has no reply. The caller discards its writes.
#[derive(Debug)]
pub enum ScriptError {
    /// The source does not compile. Holds the error reply.
    Compile(Reply),
    /// The function that runs the script's commands returned `None`.
    Aborted,
    /// No child was available by the deadline.
    Busy,
    /// The script exceeded a limit, or its child failed. The message has no error code.
    Failed(String),
}

/// Returns the reply of a script that an error has ended. `location` is a chunk's name and a line.
pub(super) fn error_reply(message: &[u8], sha: &[u8], location: &[u8]) -> Reply {
    Reply::Error([message, b" script: ", sha, b", on ", location, b"."].concat().into())
}

/// Returns the SHA-1 digest in lower-case hexadecimal digits.
pub fn sha1_hex(bytes: &[u8]) -> String {
    let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    let digits = digest.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
