//! Shell completion: the `completion` command, and the responses to kubectl and to shells.

mod install;
mod values;

use std::{
    env,
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap_complete::{CompleteEnv, env::Shells};

use crate::{
    context::Context,
    error::{Error, Result},
    output::{Format, Output},
};

/// The name under which kubectl runs this program to complete `kubectl kv`.
const KUBECTL_COMPLETER: &str = "kubectl_complete-kv";
/// The name for use without kubectl.
pub const SHORT_NAME: &str = "kvctl";
/// Set by the script of a shell when it asks for completions.
const VARIABLE: &str = "KVFLEET_COMPLETE";

/// Bits of the last line of a response to kubectl.
const NO_SPACE: u8 = 2;
const NO_FILES: u8 = 4;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create the links `kubectl_complete-kv`, which completes `kubectl kv`, and `kvctl`
    Install {
        /// A directory on PATH. Default: the one that has kubectl-kv
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Print the script that completes `kvctl` in bash
    Bash,
    /// Print the script that completes `kvctl` in zsh
    Zsh,
    /// Print the script that completes `kvctl` in fish
    Fish,
}

pub fn run(args: &Args, context: &Context) -> Result<()> {
    let shell = match &args.action {
        Action::Install { dir } => return install::run(dir.as_deref(), &[SHORT_NAME, KUBECTL_COMPLETER], context.output),
        Action::Bash => "bash",
        Action::Zsh => "zsh",
        Action::Fish => "fish",
    };
    let (shells, mut script) = (Shells::builtins(), Vec::new());
    let shell = shells
        .completer(shell)
        .ok_or_else(|| Error::other(format!("{shell} is not supported")))?;
    let written = shell.write_registration(VARIABLE, SHORT_NAME, SHORT_NAME, SHORT_NAME, &mut script);
    written.map_err(Error::other)?;
    context.output.raw(&script)
}

/// Whether the program was started under this name.
pub fn is_called(name: &str) -> bool {
    env::args_os()
        .next()
        .is_some_and(|program| Path::new(&program).file_stem().is_some_and(|stem| stem == name))
}

/// Prints completions and returns the exit code, if the program was started for that.
pub fn respond(command: fn() -> clap::Command) -> Option<ExitCode> {
    let words: Vec<OsString> = env::args_os().collect();
    let command = || values::attach(command(), &words);
    let directory = env::current_dir().ok();
    if is_called(KUBECTL_COMPLETER) {
        let response = respond_to_kubectl(command(), words.clone(), directory.as_deref());
        let is_written = Output::new(Format::Text).text(response).is_ok();
        return Some(if is_written { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    match CompleteEnv::with_factory(command)
        .var(VARIABLE)
        .try_complete(&words, directory.as_deref())
    {
        Ok(is_completed) => is_completed.then_some(ExitCode::SUCCESS),
        Err(_) => Some(ExitCode::FAILURE),
    }
}

/// The last word is the one to complete. Each candidate is a line, with its description after a tab.
fn respond_to_kubectl(mut command: clap::Command, mut words: Vec<OsString>, directory: Option<&Path>) -> String {
    if words.len() == 1 {
        words.push(OsString::new());
    }
    let last = words.len().saturating_sub(1);
    let wants_flag = words.last().is_some_and(|word| word.to_string_lossy().starts_with('-'));
    let (mut response, mut directive) = (String::new(), NO_FILES);
    for candidate in clap_complete::engine::complete(&mut command, words, last, directory).unwrap_or_default() {
        let value = candidate.get_value().to_string_lossy();
        if candidate.is_hide_set() || (value.starts_with('-') && !wants_flag) {
            continue;
        }
        if value.ends_with('/') {
            directive |= NO_SPACE;
        }
        let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
        response.push_str(format!("{value}\t{}", help.lines().next().unwrap_or_default()).trim_end());
        response.push('\n');
    }
    format!("{response}:{directive}")
}
