//! The command line. Each command has a file with its flags. Results go to stdout; logs, progress and errors go to stderr.

mod abort;
mod child;
mod drill;
mod export;
mod list;
mod manifests;
mod moves;
mod prune;
mod report;
mod restore;
mod run;
mod source;
mod terminal;
mod values;

use std::process::ExitCode;

use clap::Parser;
use kvfleet_api::backup::EXIT_REFUSED;

use self::terminal::LogFormat;
use crate::error::{Error, Reason, Result};

const EXIT_USAGE: u8 = 2;

#[derive(Parser)]
#[command(name = "kvbackup", version, about = "Backs up a kvfleet cluster continuously, and restores it")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// The format of the log on stderr
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    log_format: LogFormat,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Back up a cluster, continuously or once
    Run(run::Arguments),
    /// Show the tenants and recovery points of a repository
    List(list::Arguments),
    /// Delete the objects that the retention no longer needs
    Prune(prune::Arguments),
    /// Restore tenants into a cluster
    Restore(restore::Arguments),
    /// Drop the staged records of a restore that was killed
    Abort(abort::Arguments),
    /// Test the backup by restoring each tenant into a scratch member
    Drill(drill::Arguments),
    /// Print a tenant's records as lines for /import
    Export(export::Arguments),
    /// Print the Tenant objects that adopt the restored tenants
    Manifests(manifests::Arguments),
    /// Move a tenant to another shard while it is served
    Move(moves::Arguments),
    #[command(hide = true)]
    Child(child::Arguments),
}

async fn dispatch(command: Command) -> Result<()> {
    match command {
        Command::Child(arguments) => child::run(&arguments),
        Command::Run(arguments) => run::run(arguments).await,
        Command::List(arguments) => list::run(arguments).await,
        Command::Prune(arguments) => prune::run(arguments).await,
        Command::Restore(arguments) => restore::run(arguments).await,
        Command::Abort(arguments) => abort::run(arguments).await,
        Command::Drill(arguments) => drill::run(arguments).await,
        Command::Export(arguments) => export::run(arguments).await,
        Command::Manifests(arguments) => manifests::run(arguments).await,
        Command::Move(arguments) => Box::pin(moves::run(arguments)).await,
    }
}

pub fn main() -> ExitCode {
    let Arguments { command, log_format } = Arguments::parse();
    terminal::start_logging(log_format);
    let Err(error) = block_on(command) else { return ExitCode::SUCCESS };
    terminal::print_error(log_format, &error);
    match error.reason {
        Reason::InvalidArgument => ExitCode::from(EXIT_USAGE),
        // The operator and a standby keep trying, but a script would repeat the command until someone upgrades the members.
        Reason::LevelTooLow => ExitCode::from(EXIT_REFUSED),
        reason if reason.is_transient() => ExitCode::FAILURE,
        _ => ExitCode::from(EXIT_REFUSED),
    }
}

fn block_on(command: Command) -> Result<()> {
    // Each thread has its own malloc arena, so a thread per core of a large machine would multiply the memory. With fewer than two, one
    // busy task would delay the status server.
    let threads = std::thread::available_parallelism().map_or(2, |cores| cores.get().clamp(2, 4));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| Error::internal(format!("cannot start the runtime: {error}")))?;
    let result = runtime.block_on(Box::pin(dispatch(command)));
    // A blocking task may hang on an unresponsive file system.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    result
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn flags_are_consistent() {
        super::Arguments::command().debug_assert();
    }
}
