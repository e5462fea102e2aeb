//! The forms of the edit dialogs. A submit button's value is the next action.

use kvfleet_client::data::Record;
use maud::{Html, html};
use similar::{ChangeTag, DiffOp, TextDiff};

use super::draft::{DIFF_TIMEOUT, Draft, Encoding, Stored};
use crate::{
    console::view::{Icon, Tone, callout, escaped, json, marked, message, units},
    error::{Error, Result},
    output::{bytes, count, escape_lines, whole_seconds},
};

pub const LISTED_KEYS: u32 = 5;

fn form(title: &str, subject: Option<&str>, body: &Html, buttons: &Html) -> Html {
    html! {
        form autocomplete="off" {
            header {
                h2 #dialog-title { (title) }
                @if let Some(subject) = subject { p.mono.exact { (marked(subject)) } }
            }
            .dialog-body { (body) }
            p.form-error role="alert" {}
            footer { button.button type="button" data-close { "Cancel" } (buttons) }
        }
    }
}

/// The HTML parser drops a line feed at the start of a `textarea`, so one is added.
fn draft_fields(draft: &Draft) -> Html {
    html! {
        input type="hidden" name="revision" value=(draft.revision);
        input type="hidden" name="encoding" value=(draft.encoding.name());
        textarea.editor name="text" aria-label="Value" spellcheck="false" autofocus { "\n" (draft.text) }
    }
}

pub fn create(folder: &str) -> Html {
    let body = html! {
        label.field { "Key" input.mono name="key" value=(folder) required spellcheck="false" autofocus; }
        .field-row {
            label.field {
                "Type"
                select name="kind" {
                    option value="text" { "Text" }
                    option value="json" { "JSON" }
                    option value="hex" { "Bytes, as hex" }
                }
            }
            label.field { "TTL" input name="ttl" placeholder="Optional, such as 90s or 7d"; }
        }
        label.field { "Value" textarea.editor.short name="value" spellcheck="false" {} }
    };
    form(
        "New key",
        None,
        &body,
        &html! { button.button.primary value="create" { "Create key" } },
    )
}

pub fn edit(key: &str, draft: &Draft) -> Html {
    let body = html! {
        @if draft.encoding == Encoding::Json { .editor-tools {
            span.tag.primary { "JSON" }
            span.hint { "Formatting changes only white space." }
            button.button value="format" { "Format" }
            button.button value="compact" { "Compact" }
        } }
        (draft_fields(draft))
        p.hint {
            @if draft.encoding == Encoding::Hex { "The value is binary, and is edited as hex. " }
            "Saving keeps the expiry, metadata, media type and line endings."
        }
    };
    let buttons = html! { button.button.primary value="review" { "Review changes" } };
    form("Edit value", Some(key), &body, &buttons)
}

pub fn review(key: &str, draft: &Draft, current: &Stored) -> Result<Html> {
    let value = draft.to_bytes(&current.value)?;
    let is_conflict = !draft.is_based_on(current);
    if value == current.value && !is_conflict {
        return Err(Error::usage("the value is unchanged"));
    }
    let expects_json = current.requires_json() || draft.encoding == Encoding::Json;
    let syntax_error = match expects_json.then(|| json::validate(&Encoding::Text.encode(&value))) {
        Some(Err(error)) if current.requires_json() => return Err(error),
        result => result.and_then(Result::err),
    };
    let revision = current.revision.to_string();
    let has_warning = is_conflict || syntax_error.is_some();
    let body = html! {
        @if let Some(error) = &syntax_error {
            (callout(Tone::Warning, "The stored value is JSON, but your draft is not", &message(&error.message)))
        }
        @if is_conflict {
            (callout(Tone::Warning, "The key changed while you were editing", &html! {
                "Nothing was saved. Your draft of revision " (draft.revision) " is compared with revision " (revision)
                " below. Saving replaces that revision."
            }))
        }
        div hidden { (draft_fields(draft)) input type="hidden" name="overwrites" value=(revision); }
        (render_diff(&draft.encoding.encode(&current.value), &draft.encoding.encode(&value)))
        p.hint { "Revision " (revision) " has " (bytes(current.value.len() as u64)) ". The new value has " (bytes(value.len() as u64)) "." }
    };
    let buttons = html! {
        button.button value="resume" autofocus[has_warning] { "Back to draft" }
        @if is_conflict {
            button.button.danger value="save" { "Overwrite revision " (revision) }
        } @else if has_warning {
            button.button.danger value="save" { "Save anyway" }
        } @else {
            button.button.primary value="save" autofocus { "Save" }
        }
    };
    Ok(form("Review changes", Some(key), &body, &buttons))
}

pub fn ttl(key: &str, current: &Stored) -> Html {
    let body = html! {
        input type="hidden" name="revision" value=(current.revision);
        p { @match &current.expires_at {
            Some(time) => { "The key expires " strong { (units::time_of(time)) } ", at " time { (whole_seconds(time)) } "." },
            None => "The key does not expire.",
        } }
        label.field { "New TTL" input name="ttl" placeholder="Such as 90s, 12h or 7d" spellcheck="false" autofocus; }
        p.hint { "The TTL counts from now. The value and the metadata stay as they are." }
    };
    // Enter submits the first button.
    let buttons = html! {
        button.button.primary value="set-ttl" { "Set TTL" }
        @if current.expires_at.is_some() { button.button.aside value="remove-ttl" { "Remove TTL" } }
    };
    form("Edit TTL", Some(key), &body, &buttons)
}

pub fn delete(key: &str, current: &Stored) -> Html {
    let body = html! {
        input type="hidden" name="revision" value=(current.revision);
        p { "This deletes revision " (current.revision) " of the key, with its value of " (bytes(current.size)) "." }
    };
    let buttons = html! { button.button.danger value="delete" { (Icon::Trash) "Delete key" } };
    form("Delete this key?", Some(key), &body, &buttons)
}

pub fn delete_range(tenant: &str, prefix: &str, total: u64, first: &[Record]) -> Html {
    let body = html! {
        p { "This deletes " strong { (count(total, "key")) } " of " (tenant) ", and any that are written with this prefix before you confirm." }
        @if !first.is_empty() {
            ul.deleted-keys.mono {
                @for record in first { li.exact { (marked(&record.key)) } }
                @if total > first.len() as u64 { li.muted { "and " (count(total - first.len() as u64, "other key")) } }
            }
        }
        label.field {
            span { "Type " code.exact { (marked(prefix)) } " to confirm" }
            input.mono name="confirmation" data-expect=(escaped(prefix)) spellcheck="false" autofocus;
        }
    };
    let buttons = html! { button.button.danger value="delete-range" disabled { (Icon::Trash) "Delete keys" } };
    form("Delete all keys with this prefix?", Some(prefix), &body, &buttons)
}

const CONTEXT_LINES: usize = 3;

/// Shows the changed lines of a value, and marks the changed part of a replaced line.
fn render_diff(old: &str, new: &str) -> Html {
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(old, new);
    let number = |index: Option<usize>| index.map(|index| (index + 1).to_string()).unwrap_or_default();
    let rows = |operation: &DiffOp| {
        let changes: Vec<_> = diff.iter_changes(operation).collect();
        // A replacement lists its old lines, and then its new ones.
        let removed = operation.old_range().len();
        let added = operation.new_range().len();
        let counterpart = |position: usize| {
            if removed == added {
                changes.get((position + removed) % changes.len())
            } else {
                None
            }
        };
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
    let (before, rest) = line.split_at(start);
    let (_, other) = other.split_at(start);
    let (changed, after) = rest.split_at(rest.len() - shared(rest.chars().rev(), other.chars().rev()));
    [before, changed, after]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_part_of_a_line_is_marked() {
        let html = render_diff("same\né=4;é\n", "same\né=16;é\n").into_string();
        assert!(
            html.contains("é=<mark>4</mark>;é") && html.contains("é=<mark>16</mark>;é"),
            "{html}"
        );
        assert_eq!(split_changed("aaa", "aa"), ["aa", "a", ""]);
    }
}
