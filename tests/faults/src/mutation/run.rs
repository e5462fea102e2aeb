//! Builds the mutants, and looks for a test that fails with each and passes without it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;

use super::{
    command::{self, Finished},
    copy,
    mutant::{Mutant, Tests},
    outcome::{self, Outcome},
    switch,
};

const BUILD_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// A test that failed by an assertion.
pub struct Failure {
    pub test: String,
    pub message: String,
}

/// Runs the `selected` mutants in a copy of `root` under `directory`, and reports for each what caught it, or why nothing did.
///
/// The build has the switches of `all` mutants, so that another selection needs no new build.
pub fn run(
    root: &Path,
    directory: &Path,
    all: &[Mutant],
    selected: &[&Mutant],
    report: impl Fn(&Mutant, Result<Failure>) + Sync,
) -> Result<()> {
    let mut sandbox = Sandbox {
        tree: directory.join("tree"),
        target: directory.join("target"),
        active: directory.join("active"),
        binaries: BTreeMap::new(),
    };
    // An interrupted run may have left a switch on.
    if sandbox.active.exists() {
        fs::remove_dir_all(&sandbox.active)?;
    }
    fs::create_dir_all(&sandbox.active)?;
    let mut switched = BTreeMap::new();
    let mut separate = Vec::new();
    for file in all.iter().map(|mutant| &mutant.file).collect::<BTreeSet<_>>() {
        let mutants: Vec<_> = all.iter().filter(|mutant| mutant.file == *file).collect();
        let source = fs::read_to_string(root.join(file))?;
        let (text, others) = switch::insert(&source, &mutants, &sandbox.active)?;
        switched.insert(file.clone(), text);
        for mutant in others
            .into_iter()
            .filter(|other| selected.iter().any(|mutant| mutant.name == other.name))
        {
            separate.push((mutant, mutant.apply(&source)?));
        }
    }
    copy::sync_tree(root, &sandbox.tree, &switched)?;
    sandbox.build(selected)?;

    // Other tests start programs without the environment. Their switch is a file, so they run one at a time.
    let shared = selected
        .iter()
        .filter(|mutant| separate.iter().all(|(other, _)| other.name != mutant.name));
    let (units, others): (Vec<&Mutant>, Vec<_>) = shared.partition(|mutant| matches!(mutant.check.check, Tests::Library(..)));
    let next = AtomicUsize::new(0);
    let next_unit = || units.get(next.fetch_add(1, Ordering::Relaxed));
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(mutant) = next_unit() {
                    report(mutant, sandbox.confirm(mutant, sandbox.find_failure(mutant)));
                }
            });
        }
        for mutant in others {
            let file = sandbox.active.join(&mutant.name);
            fs::write(&file, "")?;
            let failure = sandbox.find_failure(mutant);
            fs::remove_file(&file)?;
            report(mutant, sandbox.confirm(mutant, failure));
        }
        anyhow::Ok(())
    })?;

    let mut failures = Vec::new();
    for (mutant, mutated) in &separate {
        let path = sandbox.tree.join(&mutant.file);
        let original = fs::read(&path)?;
        fs::write(&path, mutated)?;
        failures.push(sandbox.build(&[mutant]).and_then(|()| sandbox.find_failure(mutant)));
        fs::write(&path, original)?;
    }
    for ((mutant, _), failure) in separate.iter().zip(failures) {
        sandbox.build(&[mutant])?;
        report(mutant, sandbox.confirm(mutant, failure));
    }
    Ok(())
}

struct Sandbox {
    tree: PathBuf,
    /// cargo's target directory.
    target: PathBuf,
    /// The directory of the files that turn switches on.
    active: PathBuf,
    /// Test binaries and their working directories, by the name in [`Tests`].
    binaries: BTreeMap<String, (PathBuf, PathBuf)>,
}

impl Sandbox {
    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.tree).env("CARGO_TARGET_DIR", &self.target);
        command
            .env("CARGO_TERM_COLOR", "never")
            .env("CARGO_INCREMENTAL", "1")
            .env_remove("RUST_BACKTRACE");
        command
    }

    fn output(&self, program: impl AsRef<OsStr>, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Result<String> {
        let Finished { status, output } = command::run(self.command(&program).args(arguments), BUILD_TIMEOUT)?;
        if !status.is_some_and(|status| status.success()) {
            let errors: Vec<_> = output
                .lines()
                .filter(|line| !line.starts_with('{') && !line.contains("warning: "))
                .collect();
            bail!(
                "{} failed in {}:\n{}",
                program.as_ref().display(),
                self.tree.display(),
                errors.join("\n")
            );
        }
        Ok(output)
    }

    fn build(&mut self, mutants: &[&Mutant]) -> Result<()> {
        let targets = mutants.iter().filter_map(|mutant| match &mutant.check.check {
            Tests::Library(..) => Some("--lib".to_owned()),
            Tests::Binary(name, _) => Some(format!("--test={name}")),
            Tests::Python(_) => None,
        });
        let targets: BTreeSet<_> = targets.collect();
        if !targets.is_empty() {
            let arguments = ["test", "--no-run", "--message-format=json-render-diagnostics,json-diagnostic-short"];
            let output = self.output("dev/cargo", arguments.into_iter().chain(targets.iter().map(String::as_str)))?;
            self.binaries.extend(output.lines().filter_map(test_binary));
        }
        for command in mutants.iter().flat_map(|mutant| &mutant.check.prepare).collect::<BTreeSet<_>>() {
            let (program, arguments) = command.split_first().context("prepare: a command is empty")?;
            self.output(program, arguments)?;
        }
        Ok(())
    }

    fn binary(&self, name: &str) -> Result<&(PathBuf, PathBuf)> {
        self.binaries.get(name).with_context(|| format!("check: {name} has no test binary"))
    }

    /// Runs tests of the mutant's check, with the switch named `active` on.
    fn test(&self, mutant: &Mutant, tests: &[impl AsRef<OsStr>], active: &str) -> Result<Finished> {
        let mut command;
        if let Tests::Library(name, _) | Tests::Binary(name, _) = &mutant.check.check {
            let (program, directory) = self.binary(name)?;
            command = self.command(program);
            command.current_dir(directory).args(["--exact", "--include-ignored"]);
        } else {
            command = self.command("dev/pytest");
            command.args(["--exitfirst", "--tb=short", "--show-capture=no"]);
        }
        // Each wait of a fleet test gets a third of the check's timeout, because a killed test leaves its control plane running.
        command.env("KVFLEET_TIMEOUT_SECONDS", (mutant.check.minutes * 60 / 3).to_string());
        command.args(tests).envs(&mutant.check.environment).env(switch::VARIABLE, active);
        command::run(&mut command, Duration::from_secs(mutant.check.minutes * 60))
    }

    /// Runs the tests of the check until one fails by an assertion. Each Rust test gets a process, so that one that hangs hides no other.
    fn find_failure(&self, mutant: &Mutant) -> Result<Failure> {
        let runs = match &mutant.check.check {
            Tests::Python(arguments) => vec![arguments.clone()],
            Tests::Library(name, filters) | Tests::Binary(name, filters) => {
                let list = self.output(&self.binary(name)?.0, filters.iter().map(String::as_str).chain(["--list"]))?;
                list.lines()
                    .filter_map(|line| Some(vec![line.strip_suffix(": test")?.to_owned()]))
                    .collect()
            }
        };
        ensure!(!runs.is_empty(), "check: no test matches");
        let mut error = anyhow!("its tests pass, so nothing shows that {}", mutant.proves);
        for arguments in runs {
            let finished = self.test(mutant, &arguments, &mutant.name)?;
            let test = outcome::failed_python_test(&finished.output).map_or_else(|| arguments.join(" "), str::to_owned);
            match Outcome::of(&finished, mutant.fails_with.as_deref()) {
                Outcome::Passed => {}
                Outcome::Failed(message) => return Ok(Failure { test, message }),
                Outcome::Inconclusive(message) => error = anyhow!("no assertion failed in {test}: {message}"),
            }
        }
        Err(error)
    }

    /// Checks that the test that failed passes without the mutant.
    fn confirm(&self, mutant: &Mutant, failure: Result<Failure>) -> Result<Failure> {
        let failure = failure?;
        match Outcome::of(&self.test(mutant, &[&failure.test], "")?, None) {
            Outcome::Passed => Ok(failure),
            Outcome::Failed(message) | Outcome::Inconclusive(message) => bail!("{} also fails without the mutant: {message}", failure.test),
        }
    }
}

/// Reads an entry of [`Sandbox::binaries`] from a line of cargo's JSON output.
fn test_binary(line: &str) -> Option<(String, (PathBuf, PathBuf))> {
    let message: Value = serde_json::from_str(line).ok()?;
    let text = |pointer| message.pointer(pointer)?.as_str();
    let name = match text("/target/kind/0")? {
        "test" => text("/target/name")?,
        "lib" => text("/package_id")?.rsplit_once('#')?.1.split_once('@')?.0,
        _ => return None,
    };
    let directory = Path::new(text("/manifest_path")?).parent()?;
    Some((name.to_owned(), (text("/executable")?.into(), directory.into())))
}
