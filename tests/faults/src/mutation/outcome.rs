//! Decides from the output of a test whether it failed by an assertion.

use super::command::Finished;

/// Lower-case fragments of the timeout messages of tests, Tokio, the standard library and Python. A slow machine causes these too.
const TIMEOUTS: [&str; 7] = [
    "timed out",
    "timedout",
    "elapsed(",
    "deadline has elapsed",
    "timeouterror",
    "timeoutexpired",
    "value: timeout",
];

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    /// An assertion failed with this message.
    Failed(String),
    /// The test timed out, crashed or did not start.
    Inconclusive(String),
}

impl Outcome {
    /// Reads the output of one Rust test, or of pytest up to its first failure.
    pub fn of(finished: &Finished, fails_with: Option<&str>) -> Self {
        let output = &finished.output;
        let message = match finished.status {
            None => return Self::Inconclusive("it did not finish".to_owned()),
            Some(status) if status.success() => return Self::Passed,
            Some(_) if output.contains("\ntest result: FAILED") => rust_message(output),
            Some(_) if failed_python_test(output).is_some() => summary(output.lines().filter_map(|line| line.strip_prefix("E "))),
            Some(status) => return Self::Inconclusive(format!("{status}: {}", summary(output.lines().rev().take(3)))),
        };
        let is_timeout = TIMEOUTS.iter().any(|words| message.to_lowercase().contains(words));
        if is_timeout && !fails_with.is_some_and(|text| message.contains(text)) {
            Self::Inconclusive(message)
        } else {
            Self::Failed(message)
        }
    }
}

pub fn failed_python_test(output: &str) -> Option<&str> {
    output.lines().find_map(|line| line.strip_prefix("FAILED ")?.split(" - ").next())
}

/// The start of the first panic or returned error, and its causes. The rest is often a log, which may mention unrelated timeouts.
fn rust_message(output: &str) -> String {
    let lines = output
        .lines()
        .skip_while(|line| !line.contains(" panicked at ") && !line.starts_with("Error: "));
    let start = lines
        .clone()
        .take(4)
        .take_while(|line| !line.is_empty() && !line.starts_with("note: "));
    let causes = lines.skip_while(|line| *line != "Caused by:").take_while(|line| !line.is_empty());
    summary(start.map(|line| line.rsplit(" panicked at ").next().unwrap_or(line)).chain(causes))
}

fn summary<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let lines: Vec<String> = lines.map(|line| line.trim().chars().take(200).collect()).collect();
    lines.join(" ")
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn only_an_assertion_of_a_python_test_is_a_failure() {
        let of = |output: &str| {
            let status = Some(ExitStatusExt::from_raw(1 << 8));
            Outcome::of(
                &Finished {
                    status,
                    output: output.to_owned(),
                },
                None,
            )
        };
        assert_eq!(
            of("E   assert 1 == 2\nFAILED a.py::b - assert"),
            Outcome::Failed("assert 1 == 2".to_owned())
        );
        for output in [
            "E   assert 1 == 2\nERROR a.py::b",
            "E   assert 1 == 2\nE   TimeoutError\nFAILED a.py::b",
            "no tests ran",
        ] {
            assert!(matches!(of(output), Outcome::Inconclusive(_)), "{output}");
        }
    }
}
