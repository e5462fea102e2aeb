//! Explains a tab in the indentation of a YAML file, which the parser reports without a remedy, and often in an earlier line.

/// Returns the problem and its remedy, if a tab explains the syntax error in `line`. Lines count from 1.
///
/// The next line that is not blank is checked too, because a parser may report the value before the tab. The message does not quote the
/// line, which may hold a secret.
#[must_use]
pub fn explain_tab(text: &str, line: u64) -> Option<String> {
    // JSON is valid YAML, and may be indented with tabs.
    if text.trim_start().starts_with('{') {
        return None;
    }

    let from_error = (1..).zip(text.lines()).skip_while(|(number, _)| *number < line);
    let candidates = from_error.filter(|(number, content)| *number == line || !content.trim().is_empty());
    let (number, _) = candidates.take(2).find(|(_, content)| is_indented_with_tab(content))?;
    Some(format!(
        "line {number} is indented with a tab, which YAML does not allow; replace the tab with spaces"
    ))
}

fn is_indented_with_tab(line: &str) -> bool {
    line.trim_start_matches(' ').starts_with('\t')
}
