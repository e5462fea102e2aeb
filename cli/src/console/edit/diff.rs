//! Shows the changed lines of a value, and marks the changed part of a replaced line.

use maud::{Markup, html};
use similar::{ChangeTag, DiffOp, TextDiff};

use super::draft::DIFF_TIMEOUT;
use crate::output::escape_lines;

const CONTEXT_LINES: usize = 3;

pub fn render(old: &str, new: &str) -> Markup {
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(old, new);
    let number = |index: Option<usize>| index.map(|index| (index + 1).to_string()).unwrap_or_default();
    let rows = |operation: &DiffOp| {
        let changes: Vec<_> = diff.iter_changes(operation).collect();
        // A replacement lists its old lines, and then its new ones.
        let (removed, added) = (operation.old_range().len(), operation.new_range().len());
        let counterpart = |position: usize| changes.get((position + removed) % changes.len()).filter(|_| removed == added);
        html! { @for (position, change) in changes.iter().enumerate() {
            @let (class, sign, other) = match change.tag() {
                ChangeTag::Equal => ("same", "", None),
                ChangeTag::Delete => ("removed", "−", counterpart(position)),
                ChangeTag::Insert => ("added", "+", counterpart(position)),
            };
            @let line = change.value().trim_end_matches('\n');
            @let [before, changed, after] = split_changed(line, other.map_or(line, |other| other.value().trim_end_matches('\n')));
            tr class=(class) {
                td.line { (number(change.old_index())) }
                td.line { (number(change.new_index())) }
                td.sign { (sign) }
                td.text {
                    (escape_lines(before)) @if !changed.is_empty() { mark { (escape_lines(changed)) } } (escape_lines(after))
                    @if change.missing_newline() && old.ends_with('\n') != new.ends_with('\n') { span.tag { "no final newline" } }
                }
            }
        } }
    };
    html! { .diff tabindex="0" role="group" aria-label="Changes" { table {
        @for group in diff.grouped_ops(CONTEXT_LINES) { tbody { @for operation in &group { (rows(operation)) } } }
    } } }
}

/// Splits a line into the start that it shares with `other`, the part that differs, and the shared end.
fn split_changed<'a>(line: &'a str, other: &str) -> [&'a str; 3] {
    fn shared(a: impl Iterator<Item = char>, b: impl Iterator<Item = char>) -> usize {
        a.zip(b).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum()
    }
    let start = shared(line.chars(), other.chars());
    let ((before, rest), (_, other)) = (line.split_at(start), other.split_at(start));
    let (changed, after) = rest.split_at(rest.len() - shared(rest.chars().rev(), other.chars().rev()));
    [before, changed, after]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_part_of_a_line_is_marked() {
        let html = render("same\né=4;é\n", "same\né=16;é\n").0;
        assert!(
            html.contains("é=<mark>4</mark>;é") && html.contains("é=<mark>16</mark>;é"),
            "{html}"
        );
        assert_eq!(split_changed("aaa", "aa"), ["aa", "a", ""]);
    }
}
