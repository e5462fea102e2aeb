//! Runs checks on the unmodified code, and then on each mutant.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

use super::mutant::{Check, Mutant};

/// Generous, because builds are slow on a busy machine.
const BUILD_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The copy of the repository in which mutants are applied and built.
pub struct Sandbox {
    pub root: PathBuf,
    /// cargo's target directory, shared by all mutants.
    pub target: PathBuf,
}

#[derive(Debug, PartialEq, Eq)]
pub enum CheckOutcome {
    /// All of the `tests` that ran passed.
    Passed { tests: u64 },
    /// The check failed. `by` names the first failed test, or describes the failure.
    Failed { by: String },
}

struct CommandResult {
    success: bool,
    timed_out: bool,
    output: String,
}

impl Sandbox {
    /// Runs a check on the unmodified code and returns the number of tests. Fails unless the check passes and runs at least one test.
    pub fn baseline(&self, check: &Check) -> Result<u64> {
        self.build(check).context("building the unmodified code")?;
        match self.check(check)? {
            CheckOutcome::Passed { tests: 0 } => bail!("`{}` runs no test, so it can catch nothing", check.check.join(" ")),
            CheckOutcome::Passed { tests } => Ok(tests),
            CheckOutcome::Failed { by } => bail!("`{}` fails on the unmodified code: {by}", check.check.join(" ")),
        }
    }

    /// Applies a mutant, runs its check and restores the file.
    ///
    /// # Errors
    /// Fails if the mutant does not compile, which does not count as catching it.
    pub fn mutate(&self, mutant: &Mutant) -> Result<CheckOutcome> {
        let path = self.root.join(&mutant.file);
        let original = fs::read_to_string(&path)?;
        fs::write(&path, mutant.apply(&original)?)?;
        let outcome = self.build(&mutant.check).and_then(|()| self.check(&mutant.check));
        fs::write(&path, original).with_context(|| format!("cannot restore {}", path.display()))?;
        outcome.with_context(|| mutant.name.clone())
    }

    fn build(&self, check: &Check) -> Result<()> {
        let mut commands = check.prepare.clone();
        let program = check.check.iter().take_while(|word| *word != "--").cloned();
        commands.extend((!check.is_pytest()).then(|| program.chain(["--no-run".to_owned()]).collect()));
        for command in commands {
            let result = self.run(&command, check, BUILD_TIMEOUT)?;
            if !result.success {
                bail!("`{}` fails:\n{}", command.join(" "), tail(&result.output));
            }
        }
        Ok(())
    }

    fn check(&self, check: &Check) -> Result<CheckOutcome> {
        let result = self.run(&check.check, check, Duration::from_secs(check.minutes * 60))?;
        if result.timed_out {
            return Ok(CheckOutcome::Failed {
                by: format!("a timeout after {} min", check.minutes),
            });
        }
        if result.success {
            return Ok(CheckOutcome::Passed {
                tests: tests_run(&result.output),
            });
        }
        Ok(CheckOutcome::Failed {
            by: first_failure(&result.output).unwrap_or_else(|| tail(&result.output)),
        })
    }

    fn run(&self, command: &[String], check: &Check, timeout: Duration) -> Result<CommandResult> {
        let (program, arguments) = command.split_first().context("the command is empty")?;
        fs::create_dir_all(&self.target)?;
        let log = self.target.join("output.log");
        let file = File::create(&log)?;
        let mut child = Command::new(program)
            .args(arguments)
            .envs(&check.environment)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_TERM_COLOR", "never")
            .env("CARGO_INCREMENTAL", "1")
            .env_remove("RUST_BACKTRACE")
            .current_dir(&self.root)
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            // Use a new process group, so that a hung command can be killed with all its children.
            .process_group(0)
            .spawn()
            .with_context(|| program.clone())?;
        let deadline = Instant::now() + timeout;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break Some(status);
            }
            if Instant::now() > deadline {
                Command::new("sh")
                    .args(["-c", &format!("kill -s KILL -- -{}", child.id())])
                    .status()?;
                child.wait()?;
                break None;
            }
            thread::sleep(POLL_INTERVAL);
        };
        let mut output = Vec::new();
        File::open(&log)?.read_to_end(&mut output)?;
        Ok(CommandResult {
            success: status.is_some_and(|status| status.success()),
            timed_out: status.is_none(),
            output: String::from_utf8_lossy(&output).into_owned(),
        })
    }
}

pub fn distinct_checks(mutants: &[Mutant]) -> BTreeSet<&Check> {
    mutants.iter().map(|mutant| &mutant.check).collect()
}

/// Returns the directory for the copy and its builds, under the current target directory.
pub fn work_dir(root: &Path) -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    target.join("mutations")
}

fn tests_run(output: &str) -> u64 {
    output
        .lines()
        .filter_map(|line| {
            let count = line.strip_prefix("running ").or_else(|| Some(line.split_once(" passed")?.0))?;
            count.split_whitespace().next()?.parse::<u64>().ok()
        })
        .sum()
}

fn first_failure(output: &str) -> Option<String> {
    let mut names = BTreeSet::new();
    for line in output.lines() {
        // With --quiet a failed test has no result line, only a heading above its output.
        let plain = line.strip_prefix("test ").and_then(|line| line.strip_suffix(" ... FAILED"));
        let heading = line.strip_prefix("---- ").and_then(|line| line.strip_suffix(" stdout ----"));
        names.extend(plain.or(heading).or(line.strip_prefix("FAILED ")).map(str::to_owned));
    }
    let more = names.len().saturating_sub(1);
    let first = names.into_iter().next()?;
    Some(if more > 0 { format!("{first} and {more} more") } else { first })
}

fn tail(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    lines.get(lines.len().saturating_sub(25)..).unwrap_or_default().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(words: &[&str]) -> Check {
        Check {
            check: words.iter().map(|word| (*word).to_owned()).collect(),
            prepare: Vec::new(),
            environment: std::collections::BTreeMap::new(),
            minutes: 1,
        }
    }

    #[test]
    fn parses_test_count_and_first_failure() {
        let output = "running 2 tests\ntest a::b ... ok\ntest a::d ... FAILED\ntest a::c ... FAILED\n\nrunning 0 tests\n";
        assert_eq!(tests_run(output), 2);
        assert_eq!(tests_run("test result: ok. 2 passed; 0 failed\n3 passed, 9 deselected in 1s"), 3);
        assert_eq!(first_failure(output).unwrap(), "a::c and 1 more");
        assert_eq!(first_failure("---- x::y stdout ----\nthread panicked").unwrap(), "x::y");
        assert_eq!(first_failure("error: could not compile"), None);
    }

    #[test]
    fn hung_command_is_killed_with_its_children() {
        let target = std::env::temp_dir().join(format!("mutations-{}", std::process::id()));
        let sandbox = Sandbox {
            root: std::env::temp_dir(),
            target: target.clone(),
        };
        let command = ["sh", "-c", "sleep 600 & echo $!; wait"].map(str::to_owned);
        let result = sandbox.run(&command, &check(&[]), Duration::from_millis(500)).unwrap();
        fs::remove_dir_all(&target).unwrap();
        assert!(result.timed_out && !result.success);
        let has_exited = || {
            let state = fs::read_to_string(format!("/proc/{}/stat", result.output.trim())).unwrap_or_default();
            state.is_empty() || state.contains(") Z ")
        };
        let deadline = Instant::now() + Duration::from_secs(20);
        while !has_exited() {
            assert!(Instant::now() < deadline, "the child is still running");
            thread::sleep(POLL_INTERVAL);
        }
    }
}
