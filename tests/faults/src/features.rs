//! Parses `tests/features.md` and finds the rows that tests cover. The assertions are in `tests/features.rs`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    fs, io,
    path::Path,
};

use anyhow::{Context, Result, bail, ensure};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureRow {
    pub description: String,
    /// `works`, `planned` or `partly: what is missing`.
    pub state: String,
    /// Markdown links to the documentation.
    pub pages: String,
}

impl FeatureRow {
    pub fn works(&self) -> bool {
        self.state == "works"
    }
}

/// Parses the numbered rows of the page.
///
/// # Errors
/// Fails on a duplicate number or a wrong number of cells.
pub fn parse_rows(page: &str) -> Result<BTreeMap<u32, FeatureRow>> {
    let mut rows = BTreeMap::new();
    for line in page.lines() {
        let mut cells = line.trim_matches('|').split('|').map(str::trim);
        let Some(number) = cells.next().and_then(|cell| cell.parse::<u32>().ok()) else {
            continue;
        };
        let cells: Vec<String> = cells.map(str::to_owned).collect();
        let cells: Result<[String; 3], _> = cells.try_into();
        // A `|` inside a cell also yields too many cells.
        let Ok([description, state, pages]) = cells else {
            bail!("tests/features.md: row {number} has the wrong number of cells: {cells:?}");
        };
        let duplicate = rows.insert(number, FeatureRow { description, state, pages }).is_some();
        ensure!(!duplicate, "tests/features.md has row {number} twice");
    }
    Ok(rows)
}

/// Yields the comma-separated numbers that follow `covers row` or `covers rows`.
pub fn covered_rows(text: &str) -> impl Iterator<Item = u32> {
    text.split("covers row").skip(1).flat_map(|rest| {
        let rest = rest.strip_prefix('s').unwrap_or(rest);
        let list = rest.split(|letter: char| !letter.is_ascii_digit() && !", ".contains(letter)).next();
        list.unwrap_or_default().split(',').filter_map(|number| number.trim().parse().ok())
    })
}

/// Returns the rows that the sources and scripts under `directory` cover. Markdown files are skipped.
pub fn covered_in_tree(directory: &Path) -> io::Result<BTreeSet<u32>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with('.') || name == "target" || name.ends_with(".md") {
            continue;
        }
        if path.is_dir() {
            found.extend(covered_in_tree(&path)?);
        } else if let Ok(text) = fs::read_to_string(&path) {
            found.extend(covered_rows(&text));
        }
    }
    Ok(found)
}

/// Returns the number of working and tested features, followed by one line for each other row.
pub fn report(root: &Path) -> Result<String> {
    let page = fs::read_to_string(root.join("tests/features.md")).context("tests/features.md cannot be read")?;
    let (rows, covered) = (parse_rows(&page)?, covered_in_tree(root)?);
    let is_tested = |number: &u32, row: &FeatureRow| row.works() && covered.contains(number);
    let tested = rows.iter().filter(|(number, row)| is_tested(number, row)).count();
    let mut report = format!("{tested} / {} features work and are tested\n", rows.len());
    for (number, FeatureRow { description, state, .. }) in rows.iter().filter(|(number, row)| !is_tested(number, row)) {
        let state = if state == "works" { "not covered by a test" } else { state };
        // Writing to a `String` cannot fail.
        let _ = writeln!(report, "{number:>4}  {description} ({state})");
    }
    Ok(report)
}
