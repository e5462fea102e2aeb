//! Renders the Markdown tables of all benchmarks.

/// The cells of one row, in the order of the columns.
pub type Row = Vec<String>;

/// Returns the table after an empty line, or an empty string if there are no rows.
pub fn render(columns: &[&str], rows: impl IntoIterator<Item = Row>) -> String {
    let rows: String = rows.into_iter().map(|row| format!("| {} |\n", row.join(" | "))).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("\n| {} |\n|{}\n{rows}", columns.join(" | "), "---|".repeat(columns.len()))
}
