//! `kvbackup child`, with which a drill starts its scratch member. On Linux, the kernel then kills the member if the drill is killed.

use std::{ffi::OsString, os::unix::process::CommandExt, process::Command};

use crate::error::{Error, Result};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The process id of the drill
    parent: u32,
    program: OsString,
    #[arg(last = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with the program.
pub(super) fn run(arguments: &Arguments) -> Result<()> {
    let failed = |error: &dyn std::fmt::Display| Error::internal(format!("cannot start the scratch member: {error}"));
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)).map_err(|error| failed(&error))?;
    if std::os::unix::process::parent_id() != arguments.parent {
        return Err(failed(&"the drill has ended"));
    }
    Err(failed(&Command::new(&arguments.program).args(&arguments.arguments).exec()))
}
