//! Writes results to stdout, and errors, notes, questions and progress to stderr.

mod limits;
mod text;

use std::{
    fmt::Display,
    io::{self, IsTerminal, Write},
    process::ExitCode,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

pub use self::limits::{amount, limits};
pub use self::text::{
    COLUMN_GAP, age, alternatives, bytes, count, escape, escape_json, escape_lines, is_invisible, key, key_for_stdout, names, quoted,
    shell_word, table, table_with_gap, whole_seconds,
};
use crate::error::{Error, ErrorKind, Result};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    #[default]
    Text,
    Json,
}

/// The output of a command. Only [`Output::raw`] lets a control character other than a line feed or a tab through.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    format: Format,
}

#[allow(clippy::unused_self, reason = "commands reach stdout only through their context")]
impl Output {
    pub fn new(format: Format) -> Self {
        Output { format }
    }

    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Whether stdout is a terminal.
    pub fn is_terminal(self) -> bool {
        io::stdout().is_terminal()
    }

    /// Writes exact bytes.
    pub fn raw(self, bytes: &[u8]) -> Result<()> {
        let mut stdout = io::stdout().lock();
        let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
        written.map_err(|error| Error::of_stdout(&error))
    }

    /// Writes text and a line feed. A key or a name in it must go through [`escape`], or it could start a line of its own.
    pub fn text(self, text: impl Display) -> Result<()> {
        self.raw(format!("{}\n", escape_lines(&text.to_string())).as_bytes())
    }

    /// Writes aligned columns.
    pub fn table(self, header: &[&str], rows: &[Vec<String>]) -> Result<()> {
        self.raw(table(header, rows).as_bytes())
    }

    /// Writes an indented JSON document.
    pub fn json(self, value: &impl Serialize) -> Result<()> {
        self.json_text(&serde_json::to_string_pretty(value).map_err(Error::other)?)
    }

    /// Writes one item of a stream as a line of JSON.
    pub fn json_line(self, value: &impl Serialize) -> Result<()> {
        self.json_text(&serde_json::to_string(value).map_err(Error::other)?)
    }

    /// Writes encoded JSON and a line feed.
    pub fn json_text(self, json: &str) -> Result<()> {
        self.raw(format!("{}\n", escape_json(json.trim_end())).as_bytes())
    }

    /// Writes a member's JSON response unparsed, so that its numbers keep their digits.
    pub fn json_response(self, body: &[u8]) -> Result<()> {
        // A JSON value is embedded as it was written. Its carriage returns are white space.
        self.json_text(&String::from_utf8_lossy(body).replace('\r', ""))
    }

    /// Writes `value` with `-o json`, and otherwise `text`.
    pub fn result(self, value: &impl Serialize, text: impl Display) -> Result<()> {
        if self.is_json() { self.json(value) } else { self.text(text) }
    }

    /// Writes a warning or a hint to stderr.
    pub fn note(self, text: impl Display) {
        // There is no other place to report a broken stderr.
        let _ = writeln!(io::stderr(), "{}", escape_lines(&text.to_string()));
    }

    /// Starts a progress bar that counts `unit`, or bytes if that is `None`. It is drawn only if stderr is a terminal.
    pub fn progress(self, total: Option<u64>, unit: Option<&str>) -> ProgressBar {
        let template = match (total, unit) {
            (Some(_), Some(unit)) => format!("{{bar:30}} {{human_pos}}/{{human_len}} {unit}, {{eta}} left {{wide_msg}}"),
            (Some(_), None) => "{bar:30} {binary_bytes}/{binary_total_bytes}, {eta} left {wide_msg}".to_owned(),
            (None, Some(unit)) => format!("{{spinner}} {{human_pos}} {unit}, {{elapsed}} {{wide_msg}}"),
            (None, None) => "{spinner} {binary_bytes}, {elapsed} {wide_msg}".to_owned(),
        };
        let style = ProgressStyle::with_template(&template).unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = total.map_or_else(ProgressBar::no_length, ProgressBar::new).with_style(style);
        if !bar.is_hidden() {
            // From here on only the ticker's thread draws, and a busy machine may start it late.
            bar.tick();
            bar.enable_steady_tick(Duration::from_millis(120));
        }
        bar
    }

    /// Writes an error to stderr, as a problem document with `-o json`, and returns its exit code.
    pub fn report(self, error: &Error) -> ExitCode {
        match error.kind {
            ErrorKind::ClosedPipe => {}
            _ if self.is_json() => self.note(escape_json(&crate::redact::tokens(&error.document().to_string()))),
            _ => self.note(crate::redact::tokens(&format!("error: {error}"))),
        }
        ExitCode::from(error.kind as u8)
    }
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Confirmation {
    /// Do not ask for confirmation. Required without a terminal
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// Whether the user has agreed in advance.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// Succeeds if the user agrees to `action`, such as `delete 3 keys of tenant acme`.
    pub fn ask(self, action: &str) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return Err(Error::usage(format!(
                "this would {action}; without a terminal, confirm it with --yes"
            )));
        }
        eprint!("This will {}. Continue? [y/N] ", escape_lines(action));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).map_err(Error::other)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Error::other("cancelled; nothing was changed")),
        }
    }
}
