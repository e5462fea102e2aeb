//! Lines of escaped text, each with a colour that only a terminal gets.

use std::fmt::Display;

use k8s_openapi::jiff::Timestamp;
use terminal::Style;

use super::summary::Health;
use crate::{
    error::Result,
    output::{self, Output},
};

/// The cell of a value that is not known.
pub const UNKNOWN: &str = "-";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Heading,
    Good,
    Warning,
    Bad,
}

impl Tone {
    pub fn of(health: Health) -> Self {
        match health {
            Health::Healthy => Tone::Good,
            Health::Unavailable | Health::Degraded => Tone::Bad,
            _ => Tone::Warning,
        }
    }

    fn style(self) -> Style {
        match self {
            Tone::Plain => Style::new(),
            Tone::Heading => Style::new().bold(),
            Tone::Good => Style::new().green(),
            Tone::Warning => Style::new().yellow(),
            Tone::Bad => Style::new().red(),
        }
    }
}

pub type Row = (Tone, Vec<String>);

#[derive(Clone, Debug, Default)]
pub struct Page {
    lines: Vec<(Tone, String)>,
}

impl Page {
    pub fn line(&mut self, tone: Tone, text: impl Display) {
        self.lines.push((tone, output::escape(&text.to_string()).into_owned()));
    }

    /// Adds aligned columns, without those whose cells are all empty. An empty `header` is omitted.
    pub fn table(&mut self, header: &[&str], rows: Vec<Row>) {
        self.table_with_gap(header, rows, output::COLUMN_GAP);
    }

    /// Like [`Page::table`], with `gap` spaces between columns.
    pub fn table_with_gap(&mut self, header: &[&str], rows: Vec<Row>, gap: usize) {
        let (tones, rows): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        let is_used = |column: usize| rows.iter().any(|row| row.get(column).is_some_and(|cell| !cell.is_empty()));
        let columns: Vec<_> = (0..rows.first().map_or(0, Vec::len)).filter(|column| is_used(*column)).collect();
        let header: Vec<_> = columns.iter().filter_map(|column| header.get(*column).copied()).collect();
        let used = |row: &Vec<String>| columns.iter().filter_map(|column| row.get(*column).cloned()).collect();
        let text = output::table_with_gap(&header, &rows.iter().map(used).collect::<Vec<_>>(), gap);
        let tones = (!header.is_empty()).then_some(Tone::Heading).into_iter().chain(tones);
        self.lines.extend(tones.zip(text.lines().map(str::to_owned)));
    }

    /// Adds a table after an empty line, unless it has no rows.
    pub fn section(&mut self, header: &[&str], rows: Vec<Row>) {
        if !rows.is_empty() {
            self.line(Tone::Plain, "");
            self.table(header, rows);
        }
    }

    pub fn print(&self, output: Output) -> Result<()> {
        let lines = self.lines.iter().map(|(tone, text)| paint(*tone, text, output) + "\n");
        output.raw(lines.collect::<String>().as_bytes())
    }

    /// Overwrites the terminal with as much of the page as fits.
    pub fn draw(&self, output: Output) -> Result<()> {
        let (height, width) = terminal::Term::stdout().size();
        // The last row is for the cursor.
        let rows = usize::from(height).saturating_sub(1);
        let shown = if self.lines.len() > rows {
            rows.saturating_sub(1)
        } else {
            self.lines.len()
        };
        let hidden = self.lines.len() - shown;
        let rest = (hidden > 0).then(|| (Tone::Plain, format!("… and {hidden} more lines; --once prints all")));
        let mut frame = String::from("\x1b[H");
        for (tone, text) in self.lines.iter().take(shown).chain(&rest) {
            frame += &paint(
                *tone,
                &terminal::truncate_str(text, usize::from(width).saturating_sub(1), "…"),
                output,
            );
            frame += "\x1b[K\n";
        }
        output.raw((frame + "\x1b[J").as_bytes())
    }
}

fn paint(tone: Tone, text: &str, output: Output) -> String {
    // The library also honours NO_COLOR.
    let has_colour = output.is_terminal() && terminal::colors_enabled();
    tone.style().force_styling(has_colour).apply_to(text).to_string()
}

pub fn or_unknown(value: Option<impl Display>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}

/// Formats the time since `time`. Clock skew cannot make it negative.
pub fn age(time: Timestamp) -> String {
    output::age(Timestamp::now().duration_since(time).try_into().unwrap_or_default())
}

/// Formats a time as `in 5m` or `5m ago`.
pub fn relative(time: Timestamp) -> String {
    match time.duration_since(Timestamp::now()).try_into() {
        Ok(remaining) => format!("in {}", output::age(remaining)),
        Err(_) => format!("{} ago", age(time)),
    }
}

/// Formats usage such as `1.50 MiB (3%)`.
pub fn share(used: Option<u64>, total: Option<u64>, format: impl Fn(u64) -> String) -> String {
    match (used, total.filter(|total| *total > 0)) {
        (Some(used), Some(total)) => format!("{} ({}%)", format(used), u128::from(used) * 100 / u128::from(total)),
        _ => or_unknown(used.map(format)),
    }
}

pub fn number(value: u64) -> String {
    indicatif::HumanCount(value).to_string()
}

pub fn rate(per_second: f64) -> String {
    match per_second {
        ..=0.0 => "0".to_owned(),
        ..0.1 => "<0.1".to_owned(),
        ..100.0 => format!("{per_second:.1}"),
        _ => number(per_second.round() as u64),
    }
}

pub fn latency(seconds: f64) -> String {
    match seconds {
        ..=0.0 => "0".to_owned(),
        ..0.01 => format!("{:.2}ms", seconds * 1e3),
        ..1.0 => format!("{:.0}ms", seconds * 1e3),
        _ => format!("{seconds:.1}s"),
    }
}

/// Formats microseconds like [`latency`].
pub fn micros(duration_us: u64) -> String {
    latency(duration_us as f64 / 1e6)
}

/// Formats cores as Kubernetes does, such as `250m`.
pub fn millicores(cores: f64) -> String {
    if cores > 0.0 && cores < 0.001 {
        return "<1m".to_owned();
    }
    format!("{:.0}m", cores * 1e3)
}

pub fn percent(fraction: f64) -> String {
    format!("{:.0}%", fraction * 100.0)
}
