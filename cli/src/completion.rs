//! Shell completion: the `completion` command, and the responses to kubectl and to shells.

mod values;

use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap_complete::{CompleteEnv, env::Shells};
use serde_json::json;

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
        Action::Install { dir } => return install(dir.as_deref(), &[SHORT_NAME, KUBECTL_COMPLETER], context.output),
        Action::Bash => "bash",
        Action::Zsh => "zsh",
        Action::Fish => "fish",
    };
    let shells = Shells::builtins();
    let mut script = Vec::new();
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
    let mut response = String::new();
    let mut directive = NO_FILES;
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

fn is_same_file(one: &Path, other: &Path) -> bool {
    matches!((fs::canonicalize(one), fs::canonicalize(other)), (Ok(one), Ok(other)) if one == other)
}

/// Prefers the program's path on PATH: krew keeps that link across upgrades, but moves the file.
fn own_path() -> Result<PathBuf> {
    let program = env::current_exe().map_err(|error| Error::other(format!("cannot find this program's path: {error}")))?;
    let path = env::var_os("PATH").unwrap_or_default();
    let mut on_path = env::split_paths(&path).map(|directory| directory.join("kubectl-kv"));
    Ok(on_path
        .find(|path| path.is_absolute() && is_same_file(path, &program))
        .unwrap_or(program))
}

/// Links the program under its other names.
fn install(directory: Option<&Path>, names: &[&str], output: Output) -> Result<()> {
    let program = own_path()?;
    let directory = directory.or(program.parent()).unwrap_or(Path::new("."));
    let links: Vec<_> = names.iter().map(|name| directory.join(name)).collect();
    let missing: Vec<_> = links.iter().filter(|link| !is_same_file(link, &program)).collect();
    // A link to another copy of this program may be replaced, but nothing else.
    let is_own = |link: &Path| fs::read_link(link).is_ok_and(|target| target.ends_with("kubectl-kv"));
    if let Some(taken) = missing.iter().find(|link| link.symlink_metadata().is_ok() && !is_own(link)) {
        let message = format!("{} is another program; remove it, or choose another --dir", taken.display());
        return Err(Error::conflict(message));
    }
    for link in missing {
        // The link is usually absent. If it cannot be removed, creating it fails below.
        let _ = fs::remove_file(link);
        let remedy = "pass --dir with a directory on PATH that you may write to";
        let failed = |error| Error::usage(format!("cannot create {}: {error}; {remedy}", link.display()));
        std::os::unix::fs::symlink(&program, link).map_err(failed)?;
    }
    let links: Vec<_> = links.iter().map(|link| link.display().to_string()).collect();
    let text = format!(
        "Linked {}.\n`kubectl kv` now completes wherever kubectl does. For kvctl, add this to ~/.bashrc (or use zsh or fish):\n\
         \n  source <(kvctl completion bash)",
        links.join(" and ")
    );
    output.result(&json!({"links": links}), text)
}
