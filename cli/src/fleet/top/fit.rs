//! Fits tables and notes into the width of the output.

use std::fmt::Display;

use terminal::measure_text_width;

use crate::{
    fleet::page::{Page, Row, Tone},
    output::{self, COLUMN_GAP, Output},
};

const PIPE_COLUMNS: usize = 80;
const MIN_NAME_COLUMNS: usize = 16;

/// A page whose lines have a maximum width.
pub struct FittedPage {
    pub page: Page,
    /// `None` for a pipe, which gets every column and whole names even if they do not fit.
    terminal_width: Option<usize>,
}

impl FittedPage {
    pub fn new(output: Output) -> Self {
        let width = || usize::from(terminal::Term::stdout().size().1).saturating_sub(1);
        FittedPage {
            page: Page::default(),
            terminal_width: output.is_terminal().then(width),
        }
    }

    fn width(&self) -> usize {
        self.terminal_width.unwrap_or(PIPE_COLUMNS)
    }

    /// Adds text, wrapped between words.
    pub fn line(&mut self, tone: Tone, text: impl Display) {
        let mut line = String::new();
        for word in output::escape(&text.to_string()).split_inclusive(' ') {
            if !line.is_empty() && measure_text_width(&line) + measure_text_width(word.trim_end()) > self.width() {
                self.page.line(tone, std::mem::take(&mut line).trim_end());
            }
            line += word;
        }
        self.page.line(tone, line);
    }

    /// Adds a table. As far as needed, it narrows the gaps, shortens the names in the first column, and hides `optional` columns in order.
    pub fn section(&mut self, header: &[&str], mut rows: Vec<Row>, optional: &[&str]) {
        if rows.is_empty() {
            return;
        }
        let mut hidden = Vec::new();
        if let Some(width) = self.terminal_width {
            let longest = column_width(header, &rows, 0);
            let available = |rows: &[Row]| (width + longest).saturating_sub(table_width(header, rows, 1));
            for title in optional {
                let column = header.iter().position(|one| one == title).unwrap_or(header.len());
                if available(&rows) < longest.min(MIN_NAME_COLUMNS) && column_width(header, &rows, column) > 0 {
                    rows.iter_mut()
                        .filter_map(|(_, cells)| cells.get_mut(column))
                        .for_each(String::clear);
                    hidden.push(*title);
                }
            }
            let limit = available(&rows).max(MIN_NAME_COLUMNS);
            for name in rows.iter_mut().filter_map(|(_, cells)| cells.first_mut()) {
                shorten(name, limit);
            }
        }
        let gap = (1..=COLUMN_GAP).rfind(|gap| table_width(header, &rows, *gap) <= self.width());
        self.page.line(Tone::Plain, "");
        self.page.table_with_gap(header, rows, gap.unwrap_or(1));
        if !hidden.is_empty() {
            self.line(Tone::Plain, format_args!("A wider terminal also shows {}.", hidden.join(", ")));
        }
    }
}

/// Returns 0 for a column of empty cells, which is not printed.
fn column_width(header: &[&str], rows: &[Row], column: usize) -> usize {
    let cells = rows.iter().filter_map(|(_, cells)| cells.get(column));
    match cells.map(|cell| measure_text_width(&output::escape(cell))).max() {
        None | Some(0) => 0,
        Some(width) => width.max(header.get(column).map_or(0, |title| title.len())),
    }
}

fn table_width(header: &[&str], rows: &[Row], gap: usize) -> usize {
    let widths = (0..header.len()).map(|column| column_width(header, rows, column));
    widths
        .filter(|width| *width > 0)
        .map(|width| width + gap)
        .sum::<usize>()
        .saturating_sub(gap)
}

/// Removes the middle, because the names of members differ at the end.
fn shorten(name: &mut String, limit: usize) {
    let length = name.chars().count();
    if length > limit {
        let start = name.chars().take((limit - 1) / 2);
        let end = name.chars().skip(length - limit / 2);
        *name = start.chain(['…']).chain(end).collect();
    }
}
