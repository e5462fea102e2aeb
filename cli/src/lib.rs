//! `kubectl kv`: the command line and the web console of kvfleet.
//!
//! `connect` reaches tenants, members and the API server with the caller's own rights. Each group of commands has a module, and the
//! console calls the same functions as the commands.

mod accounts;
mod atomic_file;
mod completion;
mod connect;
mod console;
mod context;
mod error;
mod flags;
mod fleet;
mod import;
mod interrupt;
mod metrics;
mod migrate;
mod operations;
mod output;
mod records;
mod redact;
mod sized_record;
mod sizes;
mod slowlog;
mod suggestions;

use std::process::ExitCode;

use clap::{
    CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ContextValue},
};

use crate::{
    connect::ConnectOptions,
    context::Context,
    error::{Error, Result},
    output::{Format, Output},
};

const EXIT_CODES: &str = "Exit codes: 0 success; 1 other error; 2 invalid usage; 3 not found; 4 condition failed; 5 denied; \
                          6 unavailable, nothing was done; 7 outcome unknown; 8 incomplete result.";

/// Reads and writes records, and operates kvfleet clusters. Runs as `kubectl kv` or by itself.
#[derive(Debug, Parser)]
#[command(name = "kubectl-kv", bin_name = "kubectl kv", version, after_help = EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Output format. A stream has one JSON document per line
    #[arg(short, long, global = true, value_enum, default_value_t, ignore_case = true, display_order = 500)]
    output: Format,
    #[command(flatten)]
    connect: ConnectOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Records(records::Command),
    /// Write the records of a file or of a Redis server to a tenant
    Import(import::Args),
    /// Migrate from or to a running Redis server, and compare the data
    #[command(subcommand)]
    Redis(migrate::Command),
    #[command(flatten)]
    Accounts(accounts::Command),
    #[command(flatten)]
    Fleet(fleet::Command),
    /// Show a tenant's slow requests and hot keys
    Slowlog(slowlog::Args),
    #[command(flatten)]
    Operations(operations::Command),
    /// Open the web console
    Console(console::Args),
    /// Set up shell completion
    Completion(completion::Args),
}

/// Runs the command of the process's arguments, and returns its exit code.
pub fn main() -> ExitCode {
    // Fails only if a provider is already installed.
    let _ = kvfleet_identity::crypto_provider().install_default();
    if let Some(code) = completion::respond(Arguments::command) {
        return code;
    }
    let mut command = Arguments::command();
    if completion::is_called(completion::SHORT_NAME) {
        command = command.bin_name(completion::SHORT_NAME);
    }
    let arguments = match command
        .try_get_matches()
        .and_then(|matches| Arguments::from_arg_matches(&matches))
        .map_err(suggest_bare_flag)
        .map_err(redact::password)
        .map_err(suggestions::replace_misleading)
    {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() && wants_json() => return Output::new(Format::Json).report(&Error::usage(error)),
        Err(error) if error.use_stderr() => {
            let text = error.to_string();
            let mut output = redact::tokens(text.trim_end());
            if text.contains("cannot be used with '--admin") {
                output.push_str("\nKVFLEET_ADMIN also sets --admin: unset it, or omit the other argument. -t selects a tenant.");
            }
            Output::new(Format::Text).note(output);
            return ExitCode::from(error::ErrorKind::Usage as u8);
        }
        Err(error) => error.exit(),
    };
    let output = Output::new(arguments.output);
    let context = Context::new(arguments.connect, output);
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.report(&Error::other(format!("cannot start threads: {error}"))),
    };
    let result = runtime.block_on(Box::pin(run(arguments.command, &context)));
    // A thread that waits for input must not delay the exit.
    runtime.shutdown_background();
    result.map_or_else(|error| output.report(&error), |()| ExitCode::SUCCESS)
}

async fn run(command: Command, context: &Context) -> Result<()> {
    if matches!(command, Command::Fleet(_) | Command::Operations(_)) {
        context.options.check_for_cluster()?;
    }
    match command {
        Command::Records(command) => Box::pin(records::run(command, context)).await,
        Command::Import(args) => Box::pin(import::run(args, context)).await,
        Command::Redis(command) => migrate::run(command, context).await,
        Command::Accounts(command) => Box::pin(accounts::run(command, context)).await,
        Command::Fleet(command) => Box::pin(fleet::run(command, context)).await,
        Command::Slowlog(args) => Box::pin(slowlog::run(&args, context)).await,
        Command::Operations(command) => Box::pin(operations::run(command, context)).await,
        Command::Console(args) => Box::pin(console::run(args, context)).await,
        Command::Completion(args) => completion::run(&args, context),
    }
}

/// Finds `-o json` in arguments that could not be parsed.
fn wants_json() -> bool {
    let words: Vec<_> = std::env::args_os().map(|word| word.to_string_lossy().to_lowercase()).collect();
    let is_joined = |word: &String| ["-ojson", "-o=json", "--output=json"].contains(&word.as_str());
    let is_pair = |pair: &[String]| matches!(pair, [flag, value] if (flag == "-o" || flag == "--output") && value == "json");
    words.iter().any(is_joined) || words.windows(2).any(is_pair)
}

/// Explains a value such as kubectl's `--dry-run=server`. Omits the usage, in which clap can list all arguments as alternatives.
fn suggest_bare_flag(mut error: clap::Error) -> clap::Error {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    if error.kind() == clap::error::ErrorKind::TooManyValues && flag.starts_with("--") && !flag.contains('<') {
        let tip = format!("pass {flag} without a value");
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decr_suggests_incr_instead_of_del() {
        let message = |name| suggestions::replace_misleading(Arguments::try_parse_from(["kv", name, "k"]).unwrap_err()).to_string();
        assert!(message("decr").contains("incr KEY -1") && !message("decr").contains("'del'"));
        assert!(message("dell").contains("'del'"));
    }

    #[test]
    fn value_of_a_flag_gets_a_tip_instead_of_the_usage() {
        let error = Arguments::try_parse_from(["kv", "move", "acme", "--to=1", "--dry-run=server"]).unwrap_err();
        let message = suggest_bare_flag(error).to_string();
        assert!(
            message.contains("pass --dry-run without a value") && !message.contains('|'),
            "{message}"
        );
    }
}
