//! The command line. Each command has a file with its flags. Results go to stdout; logs, progress and errors go to stderr.

mod list;
mod prune;
mod signal;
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
    /// Show the tenants and recovery points of a repository
    List(list::Arguments),
    /// Delete the objects that the retention no longer needs
    Prune(prune::Arguments),
}

async fn dispatch(command: Command) -> Result<()> {
    match command {
        Command::List(arguments) => list::run(arguments).await,
        Command::Prune(arguments) => prune::run(arguments).await,
    }
}

pub fn main() -> ExitCode {
    let Arguments { command, log_format } = Arguments::parse();
    terminal::start_logging(log_format);
    let Err(error) = block_on(command) else { return ExitCode::SUCCESS };
    terminal::print_error(log_format, &error);
    match error.reason {
        Reason::InvalidArgument => ExitCode::from(EXIT_USAGE),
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
    let runtime = runtime.map_err(|error| Error::new(Reason::Internal, format!("cannot start the runtime: {error}")))?;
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
