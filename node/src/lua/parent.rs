//! The child's connection to the member. A failure ends the process, so that no script can catch it.

use std::{
    io::{self, Write},
    process,
};

use kvfleet_redis::reply::Reply;
use mlua::Error;

use super::{
    frame::{self, Kind},
    size,
};

pub(super) fn send(kind: Kind, value: &Reply) {
    frame::write(&mut UnbufferedStdout, kind, value).unwrap_or_else(|error| exit_after(&error));
}

pub(super) fn receive() -> (Kind, Reply) {
    frame::read(&mut io::stdin().lock()).unwrap_or_else(|error| exit_after(&error))
}

/// Reports the error to the member, which discards the script's writes, and exits.
pub(super) fn exit(error: &Error) -> ! {
    let reason = match error {
        Error::MemoryError(_) => size::heap_exceeded(),
        Error::RuntimeError(reason) => reason.clone(),
        other => other.to_string(),
    };
    // Without the reason, the member reports a crash.
    let _ = frame::write(&mut UnbufferedStdout, Kind::Failure, &Reply::error(reason));
    process::exit(1)
}

fn exit_after(error: &io::Error) -> ! {
    match error.kind() {
        io::ErrorKind::InvalidData => exit(&Error::runtime(size::frame_exceeded())),
        _ => process::exit(0),
    }
}

/// `Stdout` would split a frame at its last line feed, and wake the member twice.
struct UnbufferedStdout;

impl Write for UnbufferedStdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::write(io::stdout(), bytes)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
